//! A headless Chromium, driven by the DevTools protocol over a socket pair.
//!
//! It needs no port and no driver, and Chromium exits when the test's end of the socket closes.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::local::process::command;
use e2e::scratch::{Scratch, last_lines};
use e2e::wait::poll_for;
use serde_json::{Value, json};

/// The longest wait for the browser. Its first start on a busy machine is slow.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// The later flags keep the browser from contacting any host but loopback.
const FLAGS: &[&str] = &[
    "--headless",
    "--remote-debugging-pipe",
    "--hide-scrollbars",
    "--disable-gpu",
    "--disable-quic",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

/// A browser with one tab.
pub(crate) struct Browser {
    process: Child,
    socket: BufReader<UnixStream>,
    session: Option<Value>,
    last_id: u64,
    /// The uncaught exceptions and policy violations of all pages so far.
    pub(crate) problems: Vec<Value>,
    scratch: Scratch,
}

impl Browser {
    /// Starts the program in `CHROMIUM`, or else `chromium`.
    pub(crate) fn start() -> Result<Self> {
        let scratch = Scratch::new("chromium")?;
        let (socket, other_end) = UnixStream::pair()?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let log = File::create(scratch.path().join("browser.log"))?;
        let mut shell = command("sh");
        // Chromium reads commands from descriptor 3 and answers on descriptor 4.
        shell.args(["-c", r#"exec "${CHROMIUM:-chromium}" "$@" 3<&0 4<&0 </dev/null"#, "sh"]);
        shell.args(FLAGS).arg(format!("--user-data-dir={}", scratch.path().display()));
        // Chromium refuses to run as root with its sandbox.
        shell.args(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
        shell.stdin(OwnedFd::from(other_end)).stdout(log.try_clone()?).stderr(log);
        let process = shell.spawn()?;
        // The command holds the other end, which would hide the browser's exit.
        drop(shell);
        let (socket, problems) = (BufReader::new(socket), Vec::new());
        let mut browser = Self { process, socket, session: None, last_id: 0, problems, scratch };
        let tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": tab["targetId"], "flatten": true });
        browser.session = Some(browser.call("Target.attachToTarget", attach)?["sessionId"].take());
        browser.call("Runtime.enable", json!({}))?;
        browser.call("Log.enable", json!({}))?;
        Ok(browser)
    }

    pub(crate) fn open(&mut self, url: &str) -> Result<()> {
        let result = self.call("Page.navigate", json!({ "url": url }))?;
        ensure!(result["errorText"].is_null(), "failed to open {url}: {result}");
        Ok(())
    }

    /// Returns the value of a JavaScript expression.
    pub(crate) fn evaluate(&mut self, expression: &str) -> Result<Value> {
        let parameters = json!({ "expression": expression, "returnByValue": true });
        let mut result = self.call("Runtime.evaluate", parameters)?;
        ensure!(result["exceptionDetails"].is_null(), "{expression}: {result}");
        Ok(result["result"]["value"].take())
    }

    /// Waits until the visible text of an element contains `expected`. Any whitespace equals a
    /// space.
    pub(crate) fn wait_for_text(&mut self, selector: &str, expected: &str) -> Result<()> {
        let read = format!("document.querySelector({selector:?})?.innerText.replace(/\\s+/g, ' ')");
        poll_for(TIMEOUT, &format!("{expected:?} in {selector}"), || {
            let text = self.evaluate(&read)?;
            let is_there = text.as_str().is_some_and(|text| text.contains(expected));
            ensure!(is_there, "the text is {text}; problems: {:?}", self.problems);
            Ok(Some(()))
        })
    }

    /// Waits until a JavaScript expression is true.
    pub(crate) fn wait_until(&mut self, expression: &str) -> Result<()> {
        poll_for(TIMEOUT, expression, || {
            let value = self.evaluate(expression)?;
            ensure!(value == true, "it is {value}; problems: {:?}", self.problems);
            Ok(Some(()))
        })
    }

    /// Waits for a visible and enabled element that contains `text`, and clicks it.
    pub(crate) fn click(&mut self, selector: &str, text: &str) -> Result<()> {
        self.wait_until(&format!(
            "[...document.querySelectorAll({selector:?})]\
             .filter(it => it.innerText.includes({text:?}) && it.checkVisibility() && !it.disabled)\
             .some(it => (it.click(), true))"
        ))
    }

    /// Replaces the text of a field, as typing does.
    pub(crate) fn fill(&mut self, selector: &str, text: &str) -> Result<()> {
        self.wait_until(&format!(
            "[document.querySelector({selector:?})]\
             .some(it => it && (it.focus(), it.select(), it === document.activeElement))"
        ))?;
        self.call("Input.insertText", json!({ "text": text })).map(drop)
    }

    /// Presses a key, such as `ArrowDown`.
    pub(crate) fn press(&mut self, key: &str) -> Result<()> {
        // The browser itself acts on Escape only if the event has its code.
        let code = if key == "Escape" { 27 } else { 0 };
        let event = json!({ "type": "keyDown", "key": key, "windowsVirtualKeyCode": code });
        self.call("Input.dispatchKeyEvent", event).map(drop)
    }

    pub(crate) fn save_downloads_in(&mut self, directory: &Path) -> Result<()> {
        let behavior = json!({ "behavior": "allow", "downloadPath": directory });
        self.call("Browser.setDownloadBehavior", behavior).map(drop)
    }

    /// Sets the size of the screen in CSS pixels, and the color scheme: `light` or `dark`.
    pub(crate) fn emulate(&mut self, (width, height): (u32, u32), scheme: &str) -> Result<()> {
        let screen =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", screen)?;
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.call("Emulation.setEmulatedMedia", features).map(drop)
    }

    /// Writes the screen to `file` as PNG.
    pub(crate) fn screenshot(&mut self, file: &Path) -> Result<()> {
        let image = self.call("Page.captureScreenshot", json!({}))?;
        let image = image["data"].as_str().context("the screenshot has no data")?;
        let mut decoder = command("base64");
        let mut decoder =
            decoder.arg("-d").stdin(Stdio::piped()).stdout(File::create(file)?).spawn()?;
        decoder.stdin.take().context("no pipe")?.write_all(image.as_bytes())?;
        ensure!(decoder.wait()?.success(), "base64 failed to decode the screenshot");
        Ok(())
    }

    fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        self.exchange(&request).with_context(|| {
            let log = fs::read_to_string(self.scratch.path().join("browser.log"));
            let log = last_lines(&log.unwrap_or_default(), 10);
            format!("{method} failed in Chromium (Debian package chromium), which logged:\n{log}")
        })
    }

    fn exchange(&mut self, request: &Value) -> Result<Value> {
        self.socket.get_mut().write_all(format!("{request}\0").as_bytes())?;
        loop {
            let mut bytes = Vec::new();
            self.socket.read_until(0, &mut bytes)?;
            ensure!(bytes.pop() == Some(0), "the browser exited");
            let mut message: Value = serde_json::from_slice(&bytes)?;
            if message["id"] == request["id"] {
                ensure!(message["error"].is_null(), "{message}");
                return Ok(message["result"].take());
            }
            let is_violation = message["params"]["entry"]["source"] == "security";
            if is_violation || message["method"] == "Runtime.exceptionThrown" {
                self.problems.push(message);
            }
        }
    }
}

impl Drop for Browser {
    /// Lets the browser end its helper processes, which write to the scratch directory.
    fn drop(&mut self) {
        self.session = None;
        if self.call("Browser.close", json!({})).is_ok() {
            // The socket closes when the browser exits.
            let _ = std::io::copy(&mut self.socket, &mut std::io::sink());
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
