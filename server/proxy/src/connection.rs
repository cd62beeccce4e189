//! Runs the [`Relay`] of one client on real sockets.

use std::future::poll_fn;
use std::io;
use std::mem::{MaybeUninit, replace};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use relay::{Action, Close, Relay};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep, timeout};

use crate::socket::Socket;
use crate::state::Proxy;

/// The most bytes that one read takes. The buffer is on the stack, so all connections share it.
const READ_BYTES: usize = 32 << 10;

/// The time that both sides have to read their last bytes, as on a server.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Yields a connection to a server, and the random bytes for its login.
type Dial = Pin<Box<dyn Future<Output = io::Result<(Socket, [u8; 16])>> + Send>>;

enum Server {
    None,
    Dialing(Dial),
    Connected(Socket),
}

struct Connection {
    proxy: Arc<Proxy>,
    number: u64,
    relay: Relay,
    client: Socket,
    /// The port on which the proxy listens.
    own_port: u16,
    server: Server,
    /// The address and the connection of a silent server, during [`Action::SetAside`].
    silent: Option<(String, Socket)>,
    /// The server that was dialed last.
    address: String,
    /// The servers that the current search has tried.
    tried: Vec<String>,
    /// The nearer server for which the next dial is.
    nearer: Option<String>,
    timer: Pin<Box<Sleep>>,
}

/// Serves a client until its connection ends.
pub(crate) async fn serve(proxy: Arc<Proxy>, number: u64, client: TcpStream) {
    // This fails only for a socket that is already closed, which the first read reports.
    let _ = client.set_nodelay(true);
    let mut connection = Connection {
        relay: Relay::new(proxy.now_ms(), proxy.settings),
        proxy,
        number,
        own_port: client.local_addr().map_or(0, |it| it.port()),
        client: Socket(Box::new(client)),
        server: Server::None,
        silent: None,
        address: String::new(),
        tried: Vec::new(),
        nearer: None,
        timer: Box::pin(sleep(Duration::ZERO)),
    };
    let close = poll_fn(|context| connection.poll(context)).await;
    let Connection { proxy, relay, client, server, address, .. } = connection;
    proxy.owners.lock().on_closed(proxy.now_ms(), number, &relay, close.reason);
    proxy.stats.lock().on_closed(proxy.now_ms(), relay.session_id(), &address, &close);
    let server = async {
        let Server::Connected(server) = server else { return Ok(()) };
        server.finish(relay.server_output()).await
    };
    let both = async { tokio::join!(client.finish(relay.client_output()), server) };
    // Neither side can be told about a failure any more.
    let _ = timeout(CLOSE_TIMEOUT, both).await;
}

impl Connection {
    /// Reports one event at a time to the relay, until none is ready. Tokio's budget for a task
    /// makes a busy connection yield to the others.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Close> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let buffer = &mut ReadBuf::uninit(&mut space);
        loop {
            if let Some(close) = self.execute_actions() {
                return Poll::Ready(close);
            }
            let now_ms = self.proxy.now_ms();
            // Requests come before responses, so that a stream of events cannot hold back a ping.
            let has_progressed = self.write(context, now_ms)
                || self.read_client(context, now_ms, buffer)
                || self.read_server(context, now_ms, buffer)
                || self.read_silent_server(context, now_ms, buffer)
                || self.check_timer(context, now_ms);
            if !has_progressed {
                return Poll::Pending;
            }
        }
    }

    fn execute_actions(&mut self) -> Option<Close> {
        loop {
            let action = self.relay.next_action()?;
            if matches!(action, Action::Dial { .. } | Action::Moved { .. })
                && let Err(close) =
                    self.proxy.owners.lock().check(self.proxy.now_ms(), self.number, &self.relay)
            {
                self.server = Server::None;
                return Some(close);
            }
            match action {
                Action::Dial { is_first } => self.dial(is_first),
                Action::HangUp { avoid_ms } => {
                    self.server = Server::None;
                    self.proxy.avoid(&self.address, avoid_ms);
                }
                Action::SetAside { avoid_ms } => {
                    if let Server::Connected(socket) = replace(&mut self.server, Server::None) {
                        self.silent = Some((self.address.clone(), socket));
                    }
                    self.proxy.avoid(&self.address, avoid_ms);
                }
                Action::Return => {
                    let (address, socket) = self.silent.take().expect("a server was set aside");
                    (self.address, self.server) = (address, Server::Connected(socket));
                    self.tried = vec![self.address.clone()];
                }
                Action::Moved { took_ms, is_after_crash } => {
                    self.silent = None;
                    let session = self.relay.session_id();
                    self.proxy.stats.lock().on_moved(
                        session,
                        &self.address,
                        took_ms,
                        is_after_crash,
                    );
                }
                Action::Close(close) => return Some(close),
            }
        }
    }

    fn dial(&mut self, is_first: bool) {
        if is_first {
            // The server that has just given up the session comes after all others.
            self.tried = Vec::from_iter(self.tried.pop());
        }
        let (upstream, dialer) = (self.proxy.upstream(), self.proxy.dialer.clone());
        let silent = self.silent.as_ref().filter(|_| self.relay.wants_silent_server_input());
        let silent = silent.map(|(address, _)| address);
        let address = if let Some(nearer) = self.nearer.take() {
            self.tried.push(nearer.clone());
            nearer
        } else {
            let prefers_near = self.relay.prefers_near_servers();
            self.proxy.choose(&upstream, &mut self.tried, is_first, silent, prefers_near)
        };
        self.address.clone_from(&address);
        self.server = Server::Dialing(Box::pin(async move {
            let mut random = [0; 16];
            getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
            Ok((Socket(dialer.open(&address, upstream.tls.as_ref()).await?), random))
        }));
    }

    fn write(&mut self, context: &mut Context<'_>, now_ms: u64) -> bool {
        // After a failed write, reading finds the server's last messages and then the error.
        if let Server::Connected(server) = &mut self.server
            && let Poll::Ready(Ok(bytes)) = server.poll_write(context, self.relay.server_output())
        {
            self.relay.on_server_written(bytes);
            return true;
        }
        match self.client.poll_write(context, self.relay.client_output()) {
            Poll::Ready(Ok(bytes)) => self.relay.on_client_written(now_ms, bytes),
            Poll::Ready(Err(_)) => self.relay.on_client_closed(now_ms),
            Poll::Pending => return false,
        }
        true
    }

    fn read_client(
        &mut self,
        context: &mut Context<'_>,
        now_ms: u64,
        buffer: &mut ReadBuf<'_>,
    ) -> bool {
        if !self.relay.wants_client_input() {
            return false;
        }
        match self.client.poll_read(context, buffer) {
            Poll::Ready(Ok(())) => self.relay.on_client_input(now_ms, buffer.filled()),
            Poll::Ready(Err(_)) => self.relay.on_client_closed(now_ms),
            Poll::Pending => return false,
        }
        true
    }

    fn read_server(
        &mut self,
        context: &mut Context<'_>,
        now_ms: u64,
        buffer: &mut ReadBuf<'_>,
    ) -> bool {
        let polled = match &mut self.server {
            Server::Dialing(dial) => dial.as_mut().poll(context).map_ok(Some),
            Server::Connected(server) if self.relay.wants_server_input() => {
                server.poll_read(context, buffer).map_ok(|()| None)
            }
            Server::Connected(_) | Server::None => Poll::Pending,
        };
        match polled {
            Poll::Ready(Ok(Some((socket, random)))) => {
                self.server = Server::Connected(socket);
                self.relay.on_server_connected(now_ms, &self.proxy.upstream().credentials, random);
            }
            Poll::Ready(Ok(None)) => {
                let was_granted = self.relay.is_granted();
                self.relay.on_server_input(now_ms, buffer.filled());
                if let Some(members) = self.relay.take_members() {
                    self.proxy.learn(members, &self.address, self.own_port);
                }
                if self.relay.is_granted() && !was_granted {
                    self.proxy.owners.lock().on_granted(self.number, &self.relay);
                }
                // A server reports its progress a few times a second, so this needs no timer.
                let find = || self.proxy.servers.lock().nearer(now_ms, &self.address);
                self.nearer = self.relay.move_nearer(now_ms, find);
            }
            Poll::Ready(Err(error)) => {
                tracing::debug!(server = self.address, %error, "server connection ended");
                self.server = Server::None;
                self.relay.on_server_closed(now_ms, &error.to_string());
            }
            Poll::Pending => return false,
        }
        true
    }

    fn read_silent_server(
        &mut self,
        context: &mut Context<'_>,
        now_ms: u64,
        buffer: &mut ReadBuf<'_>,
    ) -> bool {
        let silent = self.silent.as_mut().filter(|_| self.relay.wants_silent_server_input());
        match silent.map_or(Poll::Pending, |(_, socket)| socket.poll_read(context, buffer)) {
            Poll::Ready(Ok(())) => self.relay.on_silent_server_input(now_ms, buffer.filled()),
            Poll::Ready(Err(_)) => self.relay.on_silent_server_closed(),
            Poll::Pending => return false,
        }
        true
    }

    /// Each request postpones the relay's deadline, so the timer follows only when it has fired.
    fn check_timer(&mut self, context: &mut Context<'_>, now_ms: u64) -> bool {
        let wake_at_ms = self.relay.wake_at_ms();
        let deadline = self.proxy.started + Duration::from_millis(wake_at_ms);
        if deadline < self.timer.deadline()
            || (deadline > self.timer.deadline() && self.timer.is_elapsed())
        {
            self.timer.as_mut().reset(deadline);
        }
        let has_fired = self.timer.as_mut().poll(context).is_ready();
        if has_fired {
            self.relay.on_timer(now_ms);
        }
        has_fired
    }
}
