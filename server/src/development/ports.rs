//! Chooses the loopback ports of `--dev`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result};
use socket2::{Domain, Socket, Type};

/// The addresses of one server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addresses {
    pub(super) client: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) quorum: SocketAddr,
    pub(super) election: SocketAddr,
}

/// The ports of all servers.
#[derive(Debug, Default)]
pub(super) struct Ports {
    /// The addresses of each server, in the order of their ids.
    pub(super) servers: Vec<Addresses>,
    /// Sockets that are bound, but do not listen. While a server is down, they keep the kernel from
    /// giving its ports to a program that asks for a free one.
    reservations: Vec<Socket>,
}

impl Ports {
    /// Chooses the ports of `count` servers. The client ports start at `first`, unless that is 0.
    pub(super) fn reserve(first: u16, count: u16) -> Result<Self> {
        let mut ports = Self::default();
        let mut clients = Vec::new();
        // The client ports come first, so that none of them is picked as a free port.
        for index in 0..count {
            let port = if first == 0 { Some(0) } else { first.checked_add(index) };
            let port = port.with_context(|| {
                format!("--port {first} is too high, because {count} servers need {count} ports")
            })?;
            clients.push(ports.bind(port).with_context(|| {
                format!(
                    "failed to listen on 127.0.0.1:{port} (pass another --port, or --port 0 for \
                     free ports)"
                )
            })?);
        }
        for client in clients {
            let mut free = || ports.bind(0).context("failed to find a free port");
            let addresses = Addresses { client, http: free()?, quorum: free()?, election: free()? };
            ports.servers.push(addresses);
        }
        // Only Linux lets a server bind a reserved port. macOS hands out free ports in sequence, so
        // it does not reuse one soon.
        if !cfg!(target_os = "linux") {
            ports.reservations.clear();
        }
        Ok(ports)
    }

    fn bind(&mut self, port: u16) -> io::Result<SocketAddr> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
        let address = socket.local_addr()?.as_socket().expect("the socket is an IPv4 socket");
        self.reservations.push(socket);
        Ok(address)
    }
}
