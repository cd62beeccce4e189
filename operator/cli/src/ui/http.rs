//! Serves the page's files, and its calls at `POST /call`.
//!
//! The response to a call has one JSON object per line: any number with `part`, and then one with
//! `result` or `error`.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;

use axum::body::{Body, to_bytes};
use axum::http::{HeaderValue, Method, Request, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use super::access::{self, Access, Refusal, TOKEN_HEADER};
use super::calls::{Action, Backend, Call};
use crate::exit::Code;

/// Fits the largest unpacked value in Base64.
const BODY_BYTES_MAX: usize = 32 << 20;

/// Allows only the page's own files. Trusted Types also make the browser refuse to parse a string
/// as markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Returns the content type and the text of a file.
fn file(path: &str) -> Option<(&'static str, &'static str)> {
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    const ICON: &str = include_str!("../../../../server/src/monitoring/status_page/icon.svg");
    Some(match path {
        "/" => ("text/html; charset=utf-8", include_str!("page/index.html")),
        "/page.css" => ("text/css; charset=utf-8", include_str!("page/page.css")),
        "/icon.svg" => ("image/svg+xml", ICON),
        "/acl.js" => (SCRIPT, include_str!("page/acl.js")),
        "/calls.js" => (SCRIPT, include_str!("page/calls.js")),
        "/details.js" => (SCRIPT, include_str!("page/details.js")),
        "/dialogs.js" => (SCRIPT, include_str!("page/dialogs.js")),
        "/dom.js" => (SCRIPT, include_str!("page/dom.js")),
        "/encodings.js" => (SCRIPT, include_str!("page/encodings.js")),
        "/main.js" => (SCRIPT, include_str!("page/main.js")),
        "/model.js" => (SCRIPT, include_str!("page/model.js")),
        "/names.js" => (SCRIPT, include_str!("page/names.js")),
        "/owners.js" => (SCRIPT, include_str!("page/owners.js")),
        "/subtree.js" => (SCRIPT, include_str!("page/subtree.js")),
        "/tree.js" => (SCRIPT, include_str!("page/tree.js")),
        "/value.js" => (SCRIPT, include_str!("page/value.js")),
        "/value_card.js" => (SCRIPT, include_str!("page/value_card.js")),
        "/xml.js" => (SCRIPT, include_str!("page/xml.js")),
        _ => return None,
    })
}

/// Accepts connections, and never returns.
pub(super) async fn serve(mut listener: TcpListener, access: Rc<Access>, backend: Rc<Backend>) {
    loop {
        let (socket, peer) = axum::serve::Listener::accept(&mut listener).await;
        // Otherwise the last chunk of a response can wait for the acknowledgement of the first.
        let _ = socket.set_nodelay(true);
        let (access, backend) = (Rc::clone(&access), Rc::clone(&backend));
        let service = hyper::service::service_fn(move |request| {
            let (access, backend) = (Rc::clone(&access), Rc::clone(&backend));
            async move {
                let mut response = route(request, peer, &access, backend).await.into_response();
                for (name, value) in [
                    (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
                    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
                    (header::CACHE_CONTROL, "no-store"),
                ] {
                    response.headers_mut().insert(name, HeaderValue::from_static(value));
                }
                Ok::<_, Infallible>(response)
            }
        });
        spawn_local(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn route(
    request: Request<Incoming>,
    peer: SocketAddr,
    access: &Access,
    backend: Rc<Backend>,
) -> Result<Response, Refusal> {
    access::check_site(request.headers())?;
    if request.method() != Method::POST || request.uri().path() != "/call" {
        let (kind, text) =
            file(request.uri().path()).ok_or((StatusCode::NOT_FOUND, "not found"))?;
        return Ok(([(header::CONTENT_TYPE, kind)], text).into_response());
    }
    access.check_token(request.headers(), peer)?;
    let body = to_bytes(Body::new(request.into_body()), BODY_BYTES_MAX).await;
    let too_large = "the page sends at most 25 MB. Use `zab set --file` for a larger value";
    let body = body.map_err(|_| (StatusCode::PAYLOAD_TOO_LARGE, too_large))?;
    let call: Call =
        serde_json::from_slice(&body).map_err(|_| (StatusCode::BAD_REQUEST, "unknown call"))?;
    if matches!(call.action, Action::Write(_)) && !access.may_write {
        return Err((StatusCode::FORBIDDEN, "the page is read-only. Start `zab ui` with --write"));
    }
    let (sender, mut receiver) = mpsc::unbounded_channel();
    spawn_local(async move { answer(call, &backend, &sender).await });
    let lines = futures::stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|it| it.map(|it| Ok::<_, Infallible>(format!("{it}\n"))))
    });
    // A page that came with the launch token learns the lasting one here.
    let headers = [("content-type", "application/jsonl"), (TOKEN_HEADER, access.token.as_str())];
    Ok((headers, Body::from_stream(lines)).into_response())
}

/// A read ends when the page cancels it. A write continues, so that a closed tab leaves no subtree
/// half deleted.
async fn answer(call: Call, backend: &Backend, sender: &mpsc::UnboundedSender<Value>) {
    let report = |part: Value| _ = sender.send(json!({"part": part}));
    let result = match call.action {
        Action::Write(write) => backend.write(&call.path, write).await,
        Action::Read(read) => tokio::select! {
            result = backend.read(&call.path, read, report) => result,
            () = sender.closed() => return,
        },
    };
    let _ = sender.send(match result {
        Ok(result) => Value::from_iter([("result", result)]),
        Err(error) => json!({"error": format!("{error:#}"), "exitCode": Code::of(&error) as u8}),
    });
}
