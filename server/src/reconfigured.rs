//! Reacts to membership changes outside the protocol: moves the client port and rewrites the
//! configuration files.

use std::path::PathBuf;
use std::slice;

use membership::{HostPort, Members};
use tokio::sync::watch;
use tokio::task::{AbortHandle, spawn_blocking, spawn_local};
use zab::{Configurations, ServerId};

use crate::clients::listener::Acceptor;
use crate::config::dynamic_file;
use crate::core_sink::CoreSink;
use crate::listening::Listener;

/// The client port, which a reconfiguration can move.
pub struct ClientPort<C> {
    acceptor: Acceptor<C>,
    address: HostPort,
    backlog: u32,
    /// The task that accepts on the current listener.
    accepting: AbortHandle,
}

impl<C: CoreSink> ClientPort<C> {
    /// Starts accepting clients on `listener`, which is bound to `address`. Must run on a
    /// `LocalSet`.
    #[must_use]
    pub fn open(
        acceptor: Acceptor<C>,
        listener: Listener,
        address: HostPort,
        backlog: u32,
    ) -> Self {
        let accepting = spawn_local(acceptor.clone().run(listener)).abort_handle();
        Self { acceptor, address, backlog, accepting }
    }

    /// Moves to the client address in this server's `server.N` line. If that cannot be bound, the
    /// old address stays in use and the next membership change retries.
    async fn rebind(&mut self, members: &Members, id: ServerId) {
        let own = members.servers().get(&id).and_then(|member| member.client.as_ref());
        let Some(address) = own.filter(|address| **address != self.address) else { return };
        if address.port == self.address.port {
            // Close the old listener first. On the same port, a wildcard address conflicts with any
            // other.
            self.accepting.abort();
            tokio::task::yield_now().await;
        }
        match Listener::bind(slice::from_ref(address), self.backlog).await {
            Ok(listener) => {
                tracing::info!(from = %self.address, to = %address, "moved the client port");
                self.address = address.clone();
                self.accept(listener);
            }
            Err(error) => {
                tracing::error!(%error, "failed to move the client port; keeping the old address");
                if address.port == self.address.port {
                    let before = slice::from_ref(&self.address);
                    match Listener::bind(before, self.backlog).await {
                        Ok(listener) => self.accept(listener),
                        Err(error) => {
                            tracing::error!(%error, "failed to reopen the old client port; this server accepts no new \
                             clients")
                        }
                    }
                }
            }
        }
    }

    fn accept(&mut self, listener: Listener) {
        let accepting = spawn_local(self.acceptor.clone().run(listener));
        // Existing connections stay open.
        self.accepting.abort();
        self.accepting = accepting.abort_handle();
    }
}

/// Applies each membership change to the client port and the configuration files, until the server
/// stops.
pub async fn watch_configurations<C: CoreSink>(
    mut configured: watch::Receiver<Option<Configurations>>,
    id: ServerId,
    file: PathBuf,
    mut client_port: ClientPort<C>,
) {
    while configured.changed().await.is_ok() {
        let Some(configurations) = configured.borrow_and_update().clone() else { continue };
        let read = |text: &[u8]| Members::read(text).ok();
        let Some(current) = read(&configurations.current.text) else { continue };
        let next = configurations.next.and_then(|next| read(&next.text));
        tracing::info!(
            version = %current.version(),
            next = next.as_ref().map(|next| tracing::field::display(next.version())),
            "the ensemble membership changed"
        );
        client_port.rebind(&current, id).await;
        let path = file.clone();
        let written =
            spawn_blocking(move || dynamic_file::write(&path, id, &current, next.as_ref())).await;
        if let Ok(Err(error)) = written {
            let file = file.display();
            tracing::warn!(%error, "failed to write the new membership to {file}; the data directory has the current \
                 membership");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::LocalSet;

    use super::*;
    use crate::clients::listener::{AcceptGate, ConnectionSlots, ShardInbox};
    use crate::core_sink::CoreQueue;

    fn address(listener: &TcpListener) -> HostPort {
        HostPort { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() }
    }

    /// Sends `ruok` to `at` and returns the response, or `None` if the connection fails.
    async fn send_ruok(at: &HostPort) -> Option<String> {
        let mut stream = TcpStream::connect((at.host.as_str(), at.port)).await.ok()?;
        stream.write_all(b"ruok").await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(response)
    }

    /// Apache ZooKeeper has no client port at all in this case, until the next membership change.
    #[tokio::test(flavor = "current_thread")]
    async fn old_client_port_stays_open_while_the_new_one_is_in_use() {
        let (shard, _handovers) = unbounded_channel();
        let acceptor = Acceptor::<CoreQueue> {
            gate: AcceptGate::open(),
            slots: ConnectionSlots::new(0, 0),
            inboxes: Rc::new(vec![ShardInbox::Remote(shard)]),
            four_letter: crate::clients::listener::FourLetterHandler {
                recognises: |_| true,
                serve: Rc::new(|mut stream, _| {
                    Box::pin(async move { stream.write_all(b"imok").await.unwrap() })
                }),
            },
            rejected: Rc::default(),
        };
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (before, after) = (address(&open), address(&taken));
        let members = Members::read(format!("server.1=a:1:2;{after}").as_bytes()).unwrap();
        let test = async {
            let mut client_port = ClientPort::open(acceptor, open.into(), before.clone(), 8);
            client_port.rebind(&members, ServerId(1)).await;
            assert_eq!(send_ruok(&before).await.as_deref(), Some("imok"));
            drop(taken);
            client_port.rebind(&members, ServerId(1)).await;
            assert_eq!(send_ruok(&after).await.as_deref(), Some("imok"));
            assert_eq!(send_ruok(&before).await, None);
        };
        LocalSet::new().run_until(test).await;
    }
}
