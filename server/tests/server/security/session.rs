//! The requests of these tests, on a raw client so that they see each response, event and close.

use jute::data::{Acl, Id, permission};
use jute::event::WatcherEvent;
use jute::request::{
    AuthPacket, CreateRequest, DeleteRequest, GivenAcl, PathRequest, ReadRequest, SaslToken,
    SetAclRequest, SetDataRequest, xid,
};
use jute::response::GetAclResponse;
use jute::{Decode as _, Encode, ErrorCode, OpCode};
use sasl::{DigestClient, Login, Service};
use testkit::raw_client::{RawClient, SessionState};

use crate::server::{SUPERUSER, Server, dial};

pub(crate) type Outcome<T = ()> = Result<T, ErrorCode>;

/// Returns an entry that grants all permissions.
pub(crate) fn all_for<'a>(scheme: &'a str, id: &'a str) -> Acl<'a> {
    Acl { perms: permission::ALL, id: Id { scheme, id: id.into() } }
}

/// One connection with its session.
pub(crate) struct Session {
    client: RawClient,
    events: Vec<String>,
}

impl Session {
    pub(crate) fn anonymous(server: &Server) -> Self {
        let mut client = RawClient::new(dial(server.client_port).unwrap());
        // The session sends no pings, so it asks for the longest timeout.
        let wanted = SessionState { read_only: true, ..SessionState::new(i32::MAX) };
        client.handshake(&wanted).unwrap().expect("the server accepts the session");
        Self { client, events: Vec::new() }
    }

    /// Opens a session, and sends `addauth digest` with `credentials`.
    pub(crate) fn with_digest(server: &Server, credentials: &str) -> Self {
        let mut session = Self::anonymous(server);
        session.add_auth("digest", credentials).unwrap();
        session
    }

    pub(crate) fn superuser(server: &Server) -> Self {
        Self::with_digest(server, SUPERUSER)
    }

    /// Opens a session, and authenticates it with DIGEST-MD5.
    pub(crate) fn with_sasl(server: &Server, name: &str, password: &str) -> Outcome<Self> {
        let mut session = Self::anonymous(server);
        let mut client = DigestClient::new(Service::CLIENT, &Login::new(name, password), [1; 16]);
        let response = client.respond(&session.sasl_step(&[])?).unwrap();
        client.verify(&session.sasl_step(&response)?).unwrap();
        Ok(session)
    }

    fn sasl_step(&mut self, token: &[u8]) -> Outcome<Vec<u8>> {
        let body = self.call(OpCode::Sasl, &SaslToken { token: Some(token) })?;
        Ok(SaslToken::decode_all(&body).unwrap().token.unwrap().to_vec())
    }

    /// Sends a request, and returns the body of its response.
    pub(crate) fn call(&mut self, op: OpCode, request: &impl Encode) -> Outcome<Vec<u8>> {
        self.client.send(op, request).map_err(|_| ErrorCode::ConnectionLoss)?;
        loop {
            let reply = self.client.receive_reply().unwrap().ok_or(ErrorCode::ConnectionLoss)?;
            match (reply.xid, reply.err) {
                (xid::NOTIFICATION, _) => {
                    self.events
                        .push(WatcherEvent::decode_all(&reply.body).unwrap().path.to_string());
                }
                // The server sends heartbeats while it keeps a client waiting.
                (xid::PING, 0) => {}
                (_, 0) => return Ok(reply.body.to_vec()),
                (_, err) => return Err(ErrorCode::from_code(err).unwrap()),
            }
        }
    }

    /// Waits until the server has applied all committed writes.
    pub(crate) fn sync(&mut self) -> Outcome {
        self.call(OpCode::Sync, &PathRequest { path: "/".into() }).map(drop)
    }

    /// Returns the paths of the events for all earlier writes.
    pub(crate) fn take_events(&mut self) -> Vec<String> {
        self.sync().unwrap();
        std::mem::take(&mut self.events)
    }

    pub(crate) fn add_auth(&mut self, scheme: &str, credentials: &str) -> Outcome {
        let auth = Some(credentials.as_bytes());
        self.call(OpCode::Auth, &AuthPacket { auth_type: 0, scheme: scheme.into(), auth }).map(drop)
    }

    pub(crate) fn create(&mut self, path: &str, acl: &[Acl<'_>]) -> Outcome {
        let acl = Some(acl.iter().map(GivenAcl::from).collect());
        let request = CreateRequest { path: path.into(), data: None, acl, flags: 0 };
        self.call(OpCode::Create, &request).map(drop)
    }

    pub(crate) fn delete(&mut self, path: &str) -> Outcome {
        self.call(OpCode::Delete, &DeleteRequest { path: path.into(), version: -1 }).map(drop)
    }

    pub(crate) fn get_data(&mut self, path: &str) -> Outcome {
        self.call(OpCode::GetData, &ReadRequest { path: path.into(), watch: false }).map(drop)
    }

    pub(crate) fn set_data(&mut self, path: &str, data: &str) -> Outcome {
        let request =
            SetDataRequest { path: path.into(), data: Some(data.as_bytes()), version: -1 };
        self.call(OpCode::SetData, &request).map(drop)
    }

    /// Returns the `scheme:id` of each entry.
    pub(crate) fn get_acl(&mut self, path: &str) -> Outcome<Vec<String>> {
        let body = self.call(OpCode::GetAcl, &PathRequest { path: path.into() })?;
        let acl = GetAclResponse::decode_all(&body).unwrap().acl;
        Ok(acl.iter().map(|entry| format!("{}:{}", entry.id.scheme, entry.id.id)).collect())
    }

    pub(crate) fn set_acl(&mut self, path: &str, acl: &[Acl<'_>]) -> Outcome {
        let acl = Some(acl.iter().map(GivenAcl::from).collect());
        self.call(OpCode::SetAcl, &SetAclRequest { path: path.into(), acl, version: -1 }).map(drop)
    }

    /// Creates a stored user, or replaces its password.
    pub(crate) fn store_user(&mut self, name: &str, password: &str) {
        let path = &format!("/zookeeper/users/{name}");
        for path in ["/zookeeper/users", path] {
            let created = self.create(path, &[Acl::OPEN]);
            assert!(matches!(created, Ok(()) | Err(ErrorCode::NodeExists)), "{created:?}");
        }
        self.set_data(path, &sasl::Verifier::new(name, password).to_line()).unwrap();
    }
}
