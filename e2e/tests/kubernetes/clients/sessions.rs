//! Sessions of real client libraries, with one pod for each library.
//!
//! A program takes the arguments `INTERVAL_MS NAME=TIMEOUT_MS=CONNECT_STRING...`. Each of its
//! sessions creates an ephemeral znode, and then repeats a round: it sets a watch on the znode,
//! sleeps for the interval, writes the znode and waits for the watch event. A new session replaces
//! one that has expired.
//!
//! A session prints `session NAME UNIX_MS STATE`. The state is `CONNECTED`, `SUSPENDED`, `LOST`,
//! `WROTE` at the end of a round, or `FAILED` after a failed request.

use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use e2e::commands::Kubectl;
use e2e::repository;
use serde_json::{Value, json};

use crate::libraries::{Library, add_sidecar};

/// How long the sessions get to recover. It outlasts the DNS caches of the cluster and of Java.
const RECOVERY_MAX: Duration = Duration::from_secs(70);

/// Sessions with the same settings.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// The name of the address, such as `secret`.
    pub address: &'static str,
    pub connect_string: String,
    pub timeout_s: u64,
}

impl Group {
    /// Returns a group for each of `timeouts_s`.
    pub(crate) fn all(
        address: &'static str,
        connect_string: &str,
        timeouts_s: &[u64],
    ) -> Vec<Self> {
        let group = |&timeout_s| Self { address, connect_string: connect_string.into(), timeout_s };
        timeouts_s.iter().map(group).collect()
    }

    fn session(&self, number: usize) -> String {
        format!("{}-{}s-{number}", self.address, self.timeout_s)
    }
}

/// What the sessions do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    Idle,
    Writing,
}

impl Activity {
    fn interval_ms(self) -> u128 {
        match self {
            // No test lasts an hour.
            Self::Idle => 3_600_000,
            Self::Writing => 1000,
        }
    }
}

/// The sessions of a test.
#[derive(Clone, Copy)]
pub(crate) struct Sessions<'a> {
    pub kubectl: &'a Kubectl,
    /// The start of the pods' names.
    pub name: &'a str,
    /// The node of the pods.
    pub zone: &'a str,
    pub libraries: &'a [Library],
    pub groups: &'a [Group],
    /// The number of sessions of each library in each group.
    pub count: usize,
    pub activity: Activity,
    /// The Secret of the `zab proxy` in each pod, if the pods have one.
    pub sidecar: Option<&'a str>,
}

/// What happened to one session in a period.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub library: Library,
    pub group: Group,
    pub was_disconnected: bool,
    pub failed_requests: usize,
    pub has_expired: bool,
    /// Whether the client has no connection at the end, or has stopped writing.
    pub is_stuck: bool,
    /// The longest delay of a round.
    pub pause_ms: u128,
}

impl Sessions<'_> {
    /// Starts the pods, and waits for the sessions.
    pub(crate) fn open(&self) -> Result<Vec<Outcome>> {
        self.open_with(|_| {})
    }

    /// Like [`Self::open`], with an `edit` of each pod's spec.
    pub(crate) fn open_with(&self, edit: impl Fn(&mut Value)) -> Result<Vec<Outcome>> {
        let mut arguments = vec![self.activity.interval_ms().to_string()];
        arguments.extend(self.sessions().map(|(group, name)| {
            format!("{name}={}={}", group.timeout_s * 1000, group.connect_string)
        }));
        for library in self.libraries {
            let mut spec = library.pod(&arguments)?;
            edit(&mut spec);
            spec["nodeName"] = json!(self.zone);
            if let Some(secret) = self.sidecar {
                add_sidecar(self.kubectl, &mut spec, secret)?;
            }
            let metadata = json!({ "name": self.pod(*library), "labels": { "app": self.name } });
            let pod =
                json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec });
            self.kubectl.apply(&pod.to_string())?;
        }
        let wait = ["wait", "pod", &self.selector(), "--for=condition=Ready", "--timeout=120s"];
        self.kubectl.run_for(Duration::from_secs(130), &wait)?;
        self.outcomes(0)
    }

    /// Waits until all sessions work, or have had their time. Returns what has happened to them
    /// since `start_ms`. The pods' logs are kept in `target/check/sessions`.
    pub(crate) fn outcomes(&self, start_ms: u128) -> Result<Vec<Outcome>> {
        let logs = repository().join("target/check/sessions");
        std::fs::create_dir_all(&logs)?;
        let period_ms = [start_ms, now_ms()];
        let deadline = Instant::now() + RECOVERY_MAX;
        loop {
            sleep(Duration::from_secs(2));
            let mut all = Vec::new();
            for &library in self.libraries {
                let log = self.kubectl.run(&["logs", &self.pod(library), "--all-containers"])?;
                std::fs::write(logs.join(self.pod(library)), &log)?;
                let lines: Vec<Line<'_>> = log.lines().filter_map(Line::parse).collect();
                all.extend(self.sessions().map(|(group, name)| {
                    let own = Vec::from_iter(lines.iter().filter(|line| line.session == name));
                    self.outcome(library, group, &own, period_ms)
                }));
            }
            if all.iter().all(|it| !it.is_stuck) || Instant::now() > deadline {
                return Ok(all);
            }
        }
    }

    /// Deletes the pods.
    pub(crate) fn close(&self) -> Result<()> {
        self.kubectl.run(&["delete", "pod", &self.selector()]).map(drop)
    }

    fn outcome(
        &self,
        library: Library,
        group: &Group,
        lines: &[&Line<'_>],
        [start_ms, end_ms]: [u128; 2],
    ) -> Outcome {
        let times = |state| lines.iter().filter(move |it| it.state == state).map(|it| it.at_ms);
        let rounds = times("WROTE").zip(times("WROTE").skip(1)).filter(|(_, to)| *to >= start_ms);
        let longest_ms = rounds.map(|(from, to)| to.saturating_sub(from)).max().unwrap_or(0);
        let last = lines.iter().rfind(|it| it.state != "FAILED");
        Outcome {
            library,
            group: group.clone(),
            was_disconnected: times("SUSPENDED").any(|at_ms| at_ms >= start_ms),
            failed_requests: times("FAILED").filter(|at_ms| *at_ms >= start_ms).count(),
            has_expired: times("LOST").any(|at_ms| at_ms >= start_ms),
            is_stuck: !last.is_some_and(|last| match self.activity {
                Activity::Idle => last.state == "CONNECTED",
                Activity::Writing => last.state == "WROTE" && last.at_ms > end_ms,
            }),
            pause_ms: longest_ms.saturating_sub(self.activity.interval_ms()),
        }
    }

    /// Returns the group and the name of each session of one library.
    fn sessions(&self) -> impl Iterator<Item = (&Group, String)> {
        let groups = self.groups.iter();
        groups.flat_map(|group| (0..self.count).map(move |number| (group, group.session(number))))
    }

    fn pod(&self, library: Library) -> String {
        format!("{}-{library:?}", self.name).to_lowercase()
    }

    fn selector(&self) -> String {
        format!("--selector=app={}", self.name)
    }
}

/// A line that a session has printed.
struct Line<'a> {
    session: &'a str,
    at_ms: u128,
    state: &'a str,
}

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.strip_prefix("session ")?.split(' ');
        Some(Self {
            session: words.next()?,
            at_ms: words.next()?.parse().ok()?,
            state: words.next()?,
        })
    }
}

/// Returns the Unix time. All machines of the lab share one clock.
pub(crate) fn now_ms() -> u128 {
    UNIX_EPOCH.elapsed().unwrap().as_millis()
}
