//! Connects the HTTP endpoints and the four-letter words to the running server.

use std::rc::Rc;
use std::slice;
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::AsyncWriteExt as _;

use crate::config::{Config, PortSource};
use crate::listening::Listener;
use crate::monitor::Monitor;
use crate::status::ServerStatus;
use crate::{four_letter, http};

/// The listen backlog of the HTTP port. It has few clients.
const HTTP_BACKLOG: u32 = 128;

pub(crate) async fn serve_http(
    config: &Config,
    status: impl Fn() -> ServerStatus + 'static,
) -> anyhow::Result<()> {
    let Some(port) = &config.process.http else { return Ok(()) };
    let listener = match Listener::bind(slice::from_ref(&port.address), HTTP_BACKLOG).await {
        Ok(listener) => listener,
        // Several servers on one host share the default port.
        Err(error) if port.source == PortSource::Default => {
            tracing::warn!(
                %error,
                "failed to bind the default metricsProvider.httpPort, so /metrics and the other \
                 HTTP endpoints are disabled; set it to a free port, or to 0 to disable them"
            );
            return Ok(());
        }
        Err(error) => return Err(error).context("metricsProvider.httpPort"),
    };
    let timeout = Duration::from_millis(config.process.liveness_timeout_ms);
    tokio::task::spawn_local(async move {
        if let Err(error) = http::serve(listener, timeout, status).await {
            tracing::error!(
                %error,
                "the HTTP server failed, so /metrics and the other endpoints are unavailable"
            );
        }
    });
    Ok(())
}

pub(crate) fn four_letter_handler(
    config: Rc<Config>,
    monitor: Rc<Monitor>,
) -> crate::clients::listener::FourLetterHandler {
    crate::clients::listener::FourLetterHandler {
        recognises: |first| four_letter::recognise(first).is_some(),
        serve: Rc::new(move |mut stream, first| {
            let word = first.first_chunk().copied().and_then(four_letter::recognise);
            let response = word.map(|word| four_letter::respond(word, &config, &monitor.status()));
            Box::pin(async move {
                let send = async {
                    stream.write_all(response.unwrap_or_default().as_bytes()).await?;
                    stream.shutdown().await
                };
                let _ = tokio::time::timeout(Duration::from_secs(10), send).await;
            })
        }),
    }
}
