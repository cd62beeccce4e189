//! Builds the HTTP responses of the AdminServer.

use std::io;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};

use super::json::JsonWriter;
use super::output::{Disconnected, Output};

/// A command that was refused or has failed.
pub(super) struct Failure {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl Failure {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(super) async fn into_response(self, command: &str) -> Response {
        let (Self { status, message }, command) = (self, command.to_owned());
        let mut response =
            json(async move |json| json.finish(&command, Some(&message)).await).await;
        *response.status_mut() = status;
        response
    }
}

/// Returns the document that `write` produces in a task of its own. A document of one chunk gets a
/// `Content-Length`. A longer one is streamed, and is aborted if `write` fails.
pub(super) async fn json(
    write: impl AsyncFnOnce(JsonWriter) -> Result<(), Disconnected> + 'static,
) -> Response {
    let (output, mut chunks) = Output::new();
    let disconnected = output.disconnected();
    let writer = tokio::task::spawn_local(async move {
        tokio::select! {
            written = write(JsonWriter::new(output)) => written,
            () = disconnected => Err(Disconnected),
        }
    });
    let is_complete = async { matches!(writer.await, Ok(Ok(()))) };
    let first = chunks.recv().await.unwrap_or_default();
    let body = match chunks.recv().await {
        Some(second) => {
            let rest = stream::poll_fn(move |context| chunks.poll_recv(context));
            let aborted = stream::once(is_complete).filter_map(async |is_complete| {
                (!is_complete).then(|| Err(io::Error::from(io::ErrorKind::Interrupted)))
            });
            Body::from_stream(stream::iter([first, second]).chain(rest).map(Ok).chain(aborted))
        }
        None if is_complete.await => Body::from(first),
        None => {
            let text = "other clients are still reading their lists; retry later\n";
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        }
    };
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}
