//! Connects to known servers while DNS is down, as it may be during a node drain.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::transport::{Duplex, Tls, describe, open_at, resolve};

/// How long a lookup may take if the name has resolved before. A lost query would take 5 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(200);

/// How glibc and musl describe `EAI_AGAIN`. Rust passes on only the text.
const DNS_IS_DOWN: [&str; 2] = ["Temporary failure", "Try again"];

/// Opens sockets, and uses the last addresses of a name while DNS does not answer.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    known: Arc<Mutex<HashMap<String, Vec<SocketAddr>>>>,
}

impl Dialer {
    /// Like [`open_socket`](crate::open_socket).
    ///
    /// # Errors
    /// If the connection or the TLS handshake fails.
    pub async fn open(&self, server: &str, tls: Option<&Tls>) -> io::Result<Box<dyn Duplex>> {
        let name = server.to_owned();
        let addresses = self.addresses(server, async move { resolve(&name).await }).await?;
        let socket = open_at(&addresses, server, tls).await;
        socket.map_err(|error| io::Error::new(error.kind(), describe(&error)))
    }

    async fn addresses(
        &self,
        server: &str,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let last = self.known.lock().await.get(server).cloned();
        let (known, server) = (self.known.clone(), server.to_owned());
        // A late answer still serves the next attempt.
        let lookup = tokio::spawn(async move {
            let (answer, mut known) = (lookup.await, known.lock().await);
            match &answer {
                Ok(addresses) => known.insert(server, addresses.clone()),
                Err(error) if DNS_IS_DOWN.iter().any(|it| error.to_string().contains(it)) => {
                    return known.get(&server).cloned().map_or(answer, Ok);
                }
                // The name is gone, so another host may have its address.
                Err(_) => known.remove(&server),
            };
            answer
        });
        match last {
            Some(last) => timeout(LOOKUP_TIMEOUT, lookup).await.unwrap_or(Ok(Ok(last)))?,
            None => lookup.await?,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn last_address_outlives_an_outage_of_dns_but_not_its_name() {
        let (dialer, found) = (Dialer::default(), vec![SocketAddr::from(([127, 0, 0, 1], 1))]);
        let fail = |text| dialer.addresses("a:1", ready(Err(io::Error::other(text))));
        dialer.addresses("a:1", ready(Ok(found.clone()))).await.unwrap();
        assert_eq!(dialer.addresses("a:1", pending()).await.unwrap(), found);
        assert_eq!(fail("Temporary failure in name resolution").await.unwrap(), found);
        assert!(fail("Name or service not known").await.is_err());
        assert!(fail("Temporary failure in name resolution").await.is_err());
    }
}
