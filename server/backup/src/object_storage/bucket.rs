//! A store below a prefix of a bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt as _};

use super::backend::{Backend, Chunks, Failure, ListedObject, Parts, Reply};

/// A shorter secret is a placeholder, and hiding it would garble ordinary words.
const SECRET_BYTES_MIN: usize = 6;

pub(super) struct Bucket {
    pub(super) client: Arc<dyn ObjectStore>,
    /// The client for a bucket that refuses writes without a checksum, as Object Lock does.
    pub(super) with_checksums: Option<Arc<dyn ObjectStore>>,
    /// Whether the bucket has refused a write, and then accepted it with a checksum.
    pub(super) needs_checksums: AtomicBool,
    pub(super) errors: ErrorFilter,
}

impl Bucket {
    /// Runs `write`, and repeats it with checksums if the bucket seems to need them.
    async fn write<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        write: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> object_store::Result<T> {
        let Some(with_checksums) = &self.with_checksums else {
            return write(Arc::clone(&self.client)).await;
        };
        if self.needs_checksums.load(Ordering::Relaxed) {
            return write(Arc::clone(with_checksums)).await;
        }
        let refusal = match write(Arc::clone(&self.client)).await {
            Ok(written) => return Ok(written),
            Err(refusal) => refusal,
        };
        let text = self.errors.describe(&refusal).to_lowercase();
        let is_explicit = text.contains("checksum") || text.contains("content-md5");
        if !is_explicit && !text.contains("400 bad request") {
            return Err(refusal);
        }
        let written = write(Arc::clone(with_checksums)).await;
        self.needs_checksums.store(written.is_ok(), Ordering::Relaxed);
        written.map_err(|error| if is_explicit { error } else { refusal })
    }
}

/// Turns the client's errors into messages without secrets.
#[derive(Clone)]
pub(super) struct ErrorFilter {
    pub(super) secrets: Arc<[String]>,
}

impl ErrorFilter {
    pub(super) fn describe(&self, error: &dyn std::error::Error) -> String {
        let mut text = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| cause.source()) {
            if let Some(error) = tls_error(cause) {
                text = format!("the TLS handshake failed: {}", tls::describe(error));
                break;
            }
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        for secret in self.secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
            text = text.replace(secret, "[hidden]");
        }
        // The JSON parser quotes an unexpected string, such as a key that was encoded twice.
        if let Some((start, rest)) = text.split_once("string \"")
            && let Some((_, end)) = rest.rsplit_once("\", expected")
        {
            text = format!("{start}string [hidden], expected{end}");
        }
        // The start repeats the URL and the client's retry settings.
        if let Some((_, cause)) = text.split_once(" - ").filter(|it| it.0.contains("performing")) {
            text = cause.to_owned();
        }
        // The rest of an XML response can repeat the request's headers, with the session token.
        if let Some((start, _)) = text.split_once('<') {
            let element = |name: &str| {
                let (_, rest) = text.split_once(&format!("<{name}>"))?;
                rest.split(['<', '\n']).next()
            };
            let parts = Vec::from_iter(["Code", "Message"].into_iter().filter_map(element));
            text = format!("{start}{}", parts.join(": "));
        }
        let text = text.replace("Server returned non-2xx status code:", "the store answered");
        text.trim_end_matches([' ', '\n', ':', '.']).to_owned()
    }

    fn failure(&self, error: &object_store::Error) -> Failure {
        let text = self.describe(error);
        // The client reports the status of a failed listing only in its text.
        let is_denied = ["401 Unauthorized", "403 Forbidden"].iter().any(|it| text.contains(it));
        match error {
            object_store::Error::NotFound { .. } => Failure::NotFound(text),
            _ if is_denied => Failure::Denied(text),
            _ => Failure::Other(text),
        }
    }

    fn reply<'a, T>(
        &'a self,
        request: impl Future<Output = object_store::Result<T>> + Send + 'a,
    ) -> Reply<'a, T> {
        request.map(|result| result.map_err(|error| self.failure(&error))).boxed()
    }
}

impl Backend for Bucket {
    fn directories<'a>(&'a self, prefix: &'a str) -> Reply<'a, Vec<String>> {
        self.errors.reply(async move {
            let listing = self.client.list_with_delimiter(Some(&Path::parse(prefix)?)).await?;
            let names = listing.common_prefixes.iter().filter_map(Path::filename);
            Ok(names.map(str::to_owned).collect())
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Reply<'a, Vec<ListedObject>> {
        self.errors.reply(async move {
            let objects = self.client.list(Some(&Path::parse(prefix)?));
            let entries = objects.map_ok(|object| ListedObject {
                key: object.location.into(),
                bytes: object.size,
                modified_ms: object.last_modified.timestamp_millis(),
            });
            entries.try_collect().await
        })
    }

    fn get<'a>(&'a self, key: &'a str) -> Reply<'a, Chunks> {
        self.errors.reply(async move {
            let chunks = self.client.get(&Path::parse(key)?).await?.into_stream();
            let errors = self.errors.clone();
            Ok(chunks.map_err(move |error| errors.failure(&error)).boxed())
        })
    }

    fn put<'a>(&'a self, key: &'a str, contents: Bytes) -> Reply<'a, ()> {
        self.errors.reply(async move {
            let (path, contents) = (&Path::parse(key)?, &contents);
            let put = |client: Arc<dyn ObjectStore>| async move {
                client.put(path, contents.clone().into()).await
            };
            self.write(put).await.map(drop)
        })
    }

    fn start_upload<'a>(&'a self, key: &'a str, first: Bytes) -> Reply<'a, Box<dyn Parts>> {
        self.errors.reply(async move {
            let (path, first) = (&Path::parse(key)?, &first);
            let start = |client: Arc<dyn ObjectStore>| async move {
                let mut upload = client.put_multipart(path).await?;
                if let Err(error) = upload.put_part(first.clone().into()).await {
                    let _ = upload.abort().await;
                    return Err(error);
                }
                Ok(upload)
            };
            let upload = self.write(start).await?;
            Ok(Box::new(Multipart { upload, errors: self.errors.clone() }) as Box<dyn Parts>)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Reply<'a, ()> {
        self.errors.reply(async move { self.client.delete(&Path::parse(key)?).await })
    }
}

struct Multipart {
    upload: Box<dyn MultipartUpload>,
    errors: ErrorFilter,
}

impl Parts for Multipart {
    fn append(&mut self, part: Bytes) -> Reply<'_, ()> {
        self.errors.reply(self.upload.put_part(part.into()))
    }

    fn complete(&mut self) -> Reply<'_, ()> {
        self.errors.reply(self.upload.complete().map(|result| result.map(drop)))
    }

    fn abort(&mut self) -> Reply<'_, ()> {
        self.errors.reply(self.upload.abort())
    }
}

/// Returns the TLS error in `error`. An I/O error does not report the one in it as its source.
fn tls_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    match error.downcast_ref::<std::io::Error>() {
        Some(outer) => tls_error(outer.get_ref()?),
        None => error.downcast_ref(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_has_the_code_and_the_message_but_no_secret() {
        let errors = ErrorFilter { secrets: ["the-key".to_owned()].into() };
        let response = "Error performing GET http://127.0.0.1/b in 1ms - Server returned non-2xx status code: 403 Forbidden: <?xml?><Error><Code>Refused</Code><Message>the-key is wrong.</Message><CanonicalRequest>x-amz-security-token:temporary</CanonicalRequest></Error>";
        let text = errors.describe(&std::io::Error::other(response));
        assert_eq!(text, "the store answered 403 Forbidden: Refused: [hidden] is wrong");
    }
}
