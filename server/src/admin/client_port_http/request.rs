//! Reads the head of an HTTP request.

use std::io;
use std::time::Duration;

use base64::Engine as _;
use bytes::BytesMut;
use secrecy::SecretString;

use crate::clients::socket::Socket;

/// The time in which a client must send its request, as for the handshake of a session.
const TIMEOUT: Duration = Duration::from_secs(10);

const HEAD_BYTES_MAX: usize = 8 * 1024;
const HEADERS_MAX: usize = 64;

/// A `GET` request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) path: String,
    query: String,
    /// `user:password`, from Basic authentication.
    pub(super) credentials: Option<SecretString>,
}

impl Request {
    /// Reads the request that starts with `input`.
    pub(super) async fn read(socket: &mut Socket, mut input: BytesMut) -> io::Result<Self> {
        let read = async {
            loop {
                if let Some(request) = Self::parse(&input)? {
                    return Ok(request);
                }
                let length = input.len() + 1;
                socket.fill(&mut input, length).await?;
            }
        };
        tokio::time::timeout(TIMEOUT, read).await?
    }

    /// Returns `None` if the head is incomplete.
    fn parse(input: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Request::new(&mut headers);
        let input = &input[..input.len().min(HEAD_BYTES_MAX)];
        if head.parse(input).map_err(io::Error::other)?.is_partial() {
            return match input.len() {
                HEAD_BYTES_MAX => Err(io::Error::other("the request is larger than 8 KiB")),
                _ => Ok(None),
            };
        }
        let target = head.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let header = head.headers.iter().find(|it| it.name.eq_ignore_ascii_case("authorization"));
        let credentials = header.and_then(|header| basic_credentials(header.value));
        Ok(Some(Self { path: path.to_owned(), query: query.to_owned(), credentials }))
    }

    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        let mut parameters = form_urlencoded::parse(self.query.as_bytes());
        parameters.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }
}

fn basic_credentials(header: &[u8]) -> Option<SecretString> {
    let (scheme, encoded) = str::from_utf8(header).ok()?.split_once(' ')?;
    let decoded = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
    scheme.eq_ignore_ascii_case("basic").then(|| String::from_utf8_lossy(&decoded).as_ref().into())
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret as _;

    use super::*;

    #[test]
    fn request_is_parsed_only_when_its_head_is_complete() {
        let head = b"GET /a?b=0x1&c=d HTTP/1.1\r\nAUTHORIZATION: basic dTpwIHc=\r\n\r\n";
        assert!((0..head.len()).all(|length| Request::parse(&head[..length]).unwrap().is_none()));
        let request = Request::parse(head).unwrap().unwrap();
        assert_eq!((request.path.as_str(), request.parameter("c")), ("/a", Some("d".into())));
        assert_eq!(request.credentials.unwrap().expose_secret(), "u:p w");
    }

    #[test]
    fn oversized_or_malformed_head_is_refused() {
        assert!(Request::parse(format!("GET /{}", "a".repeat(HEAD_BYTES_MAX)).as_bytes()).is_err());
        assert!(Request::parse(b"GET \0").is_err());
    }
}
