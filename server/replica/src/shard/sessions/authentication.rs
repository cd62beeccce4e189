//! Gives connections their identities: from a certificate, an `auth` request or a SASL exchange.
//! Also refuses connections that lack a required identity, and closes those of deleted users.

use bytes::Bytes;
use jute::request::{AuthPacket, SaslToken};
use jute::response::ReplyHeader;
use jute::{Decode, Encode, ErrorCode, OwnedId, Reader, moves};
use sasl::{Identity, Step, Verifier};
use tree::acl::{Superuser, authenticate_digest, is_superuser};
use tree::{Change, ChangeKind, DataTree, users};

use crate::cost::{BYTES_PER_COST_UNIT, COST_UNITS_PER_MS};
use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::auth::auth_settings::{AuthFailure, AuthSettings};
use crate::shard::auth::stored_users::{lists_certificate, stored_verifiers};
use crate::shard::connection::Connection;
use crate::shard::io::{ProtocolError, REQUEST_HEADER_BYTES};
use crate::shard::limits::IDENTITY_BYTES_MAX;
use crate::shard::state::ShardState;

/// The characters of an unknown scheme that are logged. A client can send a megabyte.
const SCHEME_CHARACTERS_MAX: usize = 32;

/// The cost of one SASL step besides its token. Kerberos derives several keys in it.
const SASL_STEP_COST: usize = COST_UNITS_PER_MS / 10;

/// The error that closes a connection that lacks a required identity.
const AUTH_REQUIRED: ErrorCode = ErrorCode::SessionClosedRequireSaslAuth;

/// Why a login is refused, as a sentence for the log.
struct Refusal(String);

impl Shard {
    /// Sets how clients authenticate. Call it before the first connection opens.
    pub fn set_auth(&mut self, settings: AuthSettings) {
        self.state.auth.configure(settings);
    }

    /// Gives a new connection the `x509` identity of its verified certificate.
    pub fn add_certificate(&mut self, id: ConnectionId, subject: &str) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let mut ids = Vec::new();
        // Many certificates have an empty subject, so it cannot name the superuser.
        if !subject.is_empty()
            && self.state.auth.settings().x509_superuser.as_deref() == Some(subject)
        {
            ids.push(identity("super", subject));
        }
        ids.push(identity("x509", subject));
        if let Err(Refusal(reason)) = self.state.grant(connection, ids) {
            self.state.record_failure(connection, reason);
            self.state.close(connection);
        }
    }

    /// Gives a new connection the identity of the stored user `name`, whose certificate has the
    /// digest `sha256`. The user may have been deleted since the handshake, so this checks again.
    pub fn add_user_certificate(
        &mut self,
        tree: &DataTree,
        id: ConnectionId,
        name: &str,
        sha256: &str,
    ) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let granted = match lists_certificate(tree, name, sha256) {
            true => self.state.grant(connection, vec![identity("user", name)]),
            false => {
                Err(Refusal(format!("the stored user {name:?} no longer lists the certificate")))
            }
        };
        if let Err(Refusal(reason)) = granted {
            self.state.record_failure(connection, reason);
            self.state.close(connection);
        }
    }

    /// Returns the failed authentications since the last call, for the log.
    pub fn take_auth_failures(&mut self) -> Vec<AuthFailure> {
        self.state.auth.take_failures()
    }

    /// Closes the connections of the stored users that `changes` delete. Their sessions survive,
    /// but cannot get the identity again.
    #[inline]
    pub(in crate::shard) fn close_deleted_users(&mut self, changes: &[Change]) {
        if !self.state.auth.has_stored_users() {
            return;
        }
        let deleted = changes.iter().filter(|change| change.kind == ChangeKind::Deleted);
        for name in deleted.filter_map(|change| users::name_at(&change.path)) {
            for connection in self.connections.values_mut() {
                if connection.auth.iter().any(|id| id.scheme == "user" && id.id == name) {
                    self.state.close(connection);
                }
            }
        }
    }
}

impl ShardState {
    /// Handles an `auth` request. As in Apache ZooKeeper, it overtakes queued requests and affects
    /// the permissions of later ones. The response echoes the request's xid, because some clients
    /// send an ordinary xid.
    pub(in crate::shard) fn authenticate(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        frame: &Bytes,
    ) -> Result<(), ProtocolError> {
        connection.pending.overtake(frame);
        let packet = AuthPacket::decode(&mut Reader::new(&frame[REQUEST_HEADER_BYTES..]))?;
        let settings = self.auth.settings();
        let outcome = match (packet.scheme.or_empty(), packet.auth) {
            ("ensemble", name) if let Some(names) = &settings.ensemble_names => {
                let name = name.unwrap_or_default();
                let is_own = |own: &String| own.as_bytes() == name;
                if !(name.is_empty() || names.is_empty() || names.iter().any(is_own)) {
                    // Without a response, the client tries another server instead of giving up.
                    let reason = "it expects an ensemble that is not in ensembleAuthName";
                    self.record_failure(connection, reason.to_owned());
                    self.close(connection);
                    return Ok(());
                }
                Ok(())
            }
            ("digest", _) if settings.refuses_digest => {
                Err(Refusal("DigestAuthenticationProvider.enabled is false".to_owned()))
            }
            ("digest", Some(credentials)) => self.add_digest(tree, connection, credentials),
            ("digest", None) => Err(Refusal("the digest credentials are null".to_owned())),
            ("ip", Some(moves::REQUEST)) if connection.may_be_left => {
                self.close(connection);
                return Ok(());
            }
            ("ip", token @ Some(moves::REQUEST)) if connection.pending.is_empty() => {
                self.proxies.add(connection.id, tree.last_zxid(), &self.limits);
                self.reply(connection, xid, 0, Some(SaslToken { token }));
                return Ok(());
            }
            ("ip", token @ Some(moves::REQUEST_2)) if connection.pending.is_empty() => {
                self.reply(connection, xid, 0, Some(SaslToken { token }));
                self.start_reports(tree, connection);
                return Ok(());
            }
            // These identities come from the socket, so the request has no effect.
            ("ip", _) => Ok(()),
            ("x509", _) if connection.auth.iter().any(|id| id.scheme == "x509") => Ok(()),
            ("x509", _) => {
                Err(Refusal("the scheme x509 needs a TLS client certificate".to_owned()))
            }
            (scheme, _) => {
                // Swapped arguments put `user:password` here.
                let scheme = if scheme.contains(':') { "<hidden>" } else { scheme };
                let scheme: String = scheme.chars().take(SCHEME_CHARACTERS_MAX).collect();
                Err(Refusal(format!(
                    "addauth has the scheme {scheme:?}; expected digest, ip or x509"
                )))
            }
        };
        let err = if outcome.is_ok() { 0 } else { ErrorCode::AuthFailed.code() };
        self.reply(connection, xid, err, None);
        if let Err(Refusal(reason)) = outcome {
            self.record_failure(connection, reason);
            self.close(connection);
        }
        Ok(())
    }

    /// Adds the digest of `name:password`, and the stored user if that is its password. A wrong
    /// password is not an error, because any password is a valid digest.
    fn add_digest(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        credentials: &[u8],
    ) -> Result<(), Refusal> {
        let super_digest = self.auth.superuser().and_then(Superuser::digest);
        let mut ids =
            authenticate_digest(self.auth.settings().digest_algorithm, credentials, super_digest);
        let login = str::from_utf8(credentials).ok().and_then(|text| text.split_once(':'));
        if let Some((name, password)) = login
            && !is_superuser(&ids)
            && let Some(verifiers) = stored_verifiers(tree, name)
        {
            if verifiers.contains(&Verifier::new(name, password)) {
                ids.push(identity("user", name));
            } else {
                let reason = format!("the password of the stored user {name:?} is wrong");
                self.record_failure(connection, reason);
            }
        }
        self.grant(connection, ids)
    }

    /// Handles a `sasl` request. It waits for the queued requests, and later requests wait for it.
    /// A server without SASL answers at once instead, as Apache ZooKeeper does.
    pub(in crate::shard) fn receive_sasl(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        frame: Bytes,
    ) -> Result<(), ProtocolError> {
        sasl_token(&frame)?;
        if connection.pending.is_empty() || self.offered_sasl(tree).is_none() {
            connection.pending.overtake(&frame);
            self.answer_sasl(tree, connection, xid, &frame);
        } else {
            self.enqueue_alone(connection, frame);
        }
        Ok(())
    }

    /// Returns the SASL mechanisms, unless there are no credentials to check a client against.
    fn offered_sasl(&self, tree: &DataTree) -> Option<&sasl::Server> {
        let server = self.auth.settings().sasl.as_deref()?;
        (server.has_credentials() || tree.get(tree::path::USERS).is_some()).then_some(server)
    }

    /// Runs one step of the connection's SASL exchange. A server without SASL sends a null token
    /// and no error, as Apache ZooKeeper does.
    pub(in crate::shard) fn answer_sasl(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        xid: i32,
        frame: &Bytes,
    ) {
        let (Some(server), Ok(token)) = (self.offered_sasl(tree), sasl_token(frame)) else {
            return self.reply(connection, xid, 0, Some(SaslToken { token: None }));
        };
        let mut exchange = connection.sasl.take().unwrap_or_default();
        let stored = |name: &str| stored_verifiers(tree, name).unwrap_or_default();
        let step = server.step(&mut exchange, token, &stored);
        self.slice_cost += SASL_STEP_COST + token.len() / BYTES_PER_COST_UNIT;
        let outcome = match step {
            Ok(Step::Continue(token)) => {
                connection.sasl = Some(exchange);
                Ok(Some(token))
            }
            Ok(Step::Done { token, identities }) => {
                self.grant(connection, self.sasl_ids(&identities)).map(|()| token)
            }
            Err(failure) => Err(Refusal(format!("SASL: {failure}"))),
        };
        match outcome {
            Ok(token) => {
                self.reply(connection, xid, 0, Some(SaslToken { token: token.as_deref() }))
            }
            Err(Refusal(reason)) => self.fail_sasl(connection, xid, reason),
        }
    }

    /// Only a `sasl` id can name a superuser. The name of a stored user grants nothing by itself.
    fn sasl_ids(&self, identities: &[Identity]) -> Vec<OwnedId> {
        let mut ids = Vec::new();
        for proven in identities {
            match proven {
                Identity::User(name) => ids.push(identity("user", name)),
                Identity::Sasl(name) => {
                    ids.push(identity("sasl", name));
                    if !name.is_empty() && self.auth.settings().sasl_superusers.contains(name) {
                        ids.push(Superuser::id());
                    }
                }
            }
        }
        ids
    }

    fn fail_sasl(&mut self, connection: &mut Connection, xid: i32, reason: String) {
        self.record_failure(connection, reason);
        let settings = self.auth.settings();
        let err = match (settings.requires_sasl(), settings.allow_sasl_failed_clients) {
            (true, _) => AUTH_REQUIRED.code(),
            (false, false) => ErrorCode::AuthFailed.code(),
            (false, true) => 0,
        };
        self.reply(connection, xid, err, Some(SaslToken { token: None }));
        if err != 0 {
            self.close(connection);
        }
    }

    /// Renews the session of a connection that lacks a required identity. Its `last_active` stays,
    /// so that failed logins keep the connection open only for the session timeout.
    #[cold]
    pub(in crate::shard) fn touch_without_login(&mut self, connection: &mut Connection) {
        self.outbox.touch_with_login_state(connection);
        if connection.exceeds(connection.last_active, self.now, 1, 1) {
            self.close(connection);
        }
    }

    /// Refuses a request of a connection that lacks a required identity, and closes the connection.
    #[cold]
    pub(in crate::shard) fn refuse_unauthenticated(
        &mut self,
        connection: &mut Connection,
        xid: i32,
    ) {
        let required = self.auth.settings().required_schemes.join(", ");
        let reason = format!("a request came before authentication; enforce.auth needs {required}");
        self.record_failure(connection, reason);
        self.reply(connection, xid, AUTH_REQUIRED.code(), None);
        self.close(connection);
    }

    /// Adds proven identities to a connection. Fails and adds none if it would have too many.
    fn grant(&mut self, connection: &mut Connection, ids: Vec<OwnedId>) -> Result<(), Refusal> {
        let was_admitted = connection.is_admitted;
        if !self.auth.grant(connection, ids) {
            self.counters.identities_refused += 1;
            return Err(Refusal(format!(
                "the connection's identities exceed {IDENTITY_BYTES_MAX} bytes"
            )));
        }
        if connection.is_admitted && !was_admitted {
            connection.last_active = self.now;
            self.outbox.touch_with_login_state(connection);
        }
        Ok(())
    }

    fn record_failure(&mut self, connection: &Connection, reason: String) {
        self.counters.auth_failed += 1;
        self.auth.record_failure(connection, reason);
    }

    /// Appends a response with the zxid 0, which Apache ZooKeeper uses for all authentication.
    fn reply(
        &mut self,
        connection: &mut Connection,
        xid: i32,
        err: i32,
        token: Option<SaslToken<'_>>,
    ) {
        connection.output.frame(|body| {
            ReplyHeader { xid, zxid: 0, err }.encode(body.out);
            if let Some(token) = token {
                token.encode(body.out);
            }
        });
        self.count_sent(connection, 1);
    }
}

fn identity(scheme: &str, id: &str) -> OwnedId {
    OwnedId { scheme: scheme.to_owned(), id: id.to_owned() }
}

/// Returns the token in the frame of a `sasl` request.
fn sasl_token(frame: &[u8]) -> Result<&[u8], ProtocolError> {
    let request = SaslToken::decode(&mut Reader::new(&frame[REQUEST_HEADER_BYTES..]))?;
    let null = || ProtocolError("SaslToken.token: expected a value, found null".to_owned());
    request.token.ok_or_else(null)
}
