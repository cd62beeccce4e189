//! One HTTP request on an open stream, such as a server's client port or a port-forward.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

/// The task that receives the body of a response. Dropping it closes the stream.
pub type Connection = JoinSet<hyper::Result<()>>;

/// Requests `target`, which is a path with its query. `login` is `user:password`.
///
/// # Errors
/// If `host` or `target` is malformed, or no response arrives.
pub async fn get(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    host: &str,
    target: &str,
    login: Option<&str>,
) -> Result<(Response<Incoming>, Connection), Box<dyn std::error::Error + Send + Sync>> {
    let mut request = Request::get(target).header(HOST, host);
    if let Some(login) = login {
        let mut basic = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(login)))?;
        basic.set_sensitive(true);
        request = request.header(AUTHORIZATION, basic);
    }
    let (mut sender, task) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let connection = Connection::from_iter([task]);
    let request = request.body(Empty::<Bytes>::new())?;
    Ok((sender.send_request(request).await?, connection))
}
