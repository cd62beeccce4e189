//! One reconcile of the users of one ensemble: revoke, provide the chroots, write the credentials,
//! report.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use kube::{Api, ResourceExt};
use planner::crd::spec::{Auth, ClientTlsMode};
use planner::crd::{ZabCluster, ZabUser};
use planner::events::EventType;
use planner::model::connection::Endpoint;
use planner::names::{self, FIELD_MANAGER};
use planner::users::account::Account;
use planner::users::acl::{self, is_within};
use planner::users::certificate::{self, CertificateRequest};
use planner::users::reasons::{AccessEvent, Problem, UserReason};
use planner::users::status::{self, Credentials};
use planner::users::tree::{self, Step};
use serde_json::json;
use tracing::{info, warn};

use super::credentials::{Interruption, UserCredentials};
use super::kept::{Failure, KeptPasswords};
use super::observe::{self, User};
use super::primary::Writer;
use super::servers::{self, Servers};
use super::znodes::{Znodes, describe};
use crate::api_server::{RequestError, with_timeout};
use crate::events::EventTarget;
use crate::inventory_cache::Key;
use crate::reconcile_limiter::backoff;
use crate::secondary::{self, manages};
use crate::session;
use crate::write_window::WriteWindow;

/// How often the Secrets of users are read. The operator may not watch Secrets.
const POLL: Duration = Duration::from_secs(30);
/// The delay after a reconcile that did not finish. It doubles up to [`POLL`].
const RETRY: Duration = Duration::from_secs(1);
/// The longest delay for an ensemble without users, for which a retry is rarely of use.
const RETRY_WITHOUT_USERS_MAX: Duration = Duration::from_secs(300);
/// How long a user waits for another attempt if only an administrator can remove the obstacle.
const RETRY_BLOCKED_S: i64 = 300;

/// The dependencies and the in-memory state that all reconciles of users share.
pub type Context = secondary::Context<Memory>;

/// What the process remembers about an ensemble.
#[derive(Clone, Default)]
pub struct Memory {
    /// The number of changes to users that the watch has reported.
    changes: u64,
    /// The inputs of the last reconcile that left nothing to do.
    settled: Option<Settled>,
    /// The number of consecutive reconciles that did not finish.
    retries: u32,
}

/// Inputs that need no session with the ensemble. Opening a session is a write.
#[derive(Clone)]
struct Settled {
    inputs: String,
    /// The time at which a credential changes or expires.
    until_s: Option<i64>,
}

impl Context {
    /// Notes that a user of the ensemble `key` was created, changed or deleted.
    pub fn note_change(&self, key: &Key) {
        self.update(key, |memory| memory.changes += 1);
    }

    async fn is_protected(&self, user: &ZabUser) -> Option<bool> {
        let is_set = user.spec.deletion_protection;
        Box::pin(self.deletion_policy.is_enforced(self.client(), user, is_set)).await
    }

    fn retry(&self, key: &Key, delay_max: Duration) -> Duration {
        self.update(key, |memory| {
            memory.settled = None;
            memory.retries = memory.retries.saturating_add(1);
            backoff(RETRY, memory.retries - 1, delay_max)
        })
    }
}

/// Returns a hash of everything that a reconcile depends on, except the tree. A new epoch stands
/// for the events that change the tree behind the operator's back, such as a recovery.
fn inputs(cluster: &ZabCluster, changes: u64, users: &[User]) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let revisions: Vec<_> = status.members.iter().map(|member| &member.revision).collect();
    let versions: Vec<_> = users.iter().map(|user| &user.versions).collect();
    let endpoint = (Endpoint::new(cluster, &status), status.other_manager());
    let resource = (cluster.uid(), cluster.metadata.generation, endpoint);
    names::hash32(&(resource, &status.membership, revisions, changes, versions))
}

/// Reconciles the users of `watched`, the watch's copy of a `ZabCluster`. Returns the delay until
/// the next reconcile, or `None` to wait for a change.
pub async fn reconcile(context: &Context, watched: &ZabCluster) -> Option<Duration> {
    let key = (watched.namespace().unwrap_or_default(), watched.name_any());
    let memory = context.update(&key, |memory| memory.clone());
    let has_no_users = |it: &Settled| it.inputs == inputs(watched, memory.changes, &[]);
    if memory.settled.as_ref().is_some_and(has_no_users) || !manages(&context.operator, watched) {
        return None;
    }
    let result = tokio::select! {
        result = reconcile_key(context, &key, &memory) => result,
        () = context.guard.lost() => return None,
    };
    result.unwrap_or_else(|error| {
        warn!(%error, "failed to read the users of the ensemble");
        Some(context.retry(&key, POLL))
    })
}

async fn reconcile_key(
    context: &Context,
    key: &Key,
    memory: &Memory,
) -> Result<Option<Duration>, RequestError> {
    let window = context.window();
    let client = context.client();
    let api: Api<ZabCluster> = Api::namespaced(client.clone(), &key.0);
    let cluster = with_timeout(api.get_opt(&key.1)).await?;
    let Some(cluster) = cluster.filter(|it| manages(&context.operator, it)) else {
        return Ok(None);
    };
    let resources = observe::resources(client, key).await?;
    let may_revoke = resources.is_some();
    let users = observe::users(client, key, resources.unwrap_or_default()).await?;
    let (mut inputs, now) = (inputs(&cluster, memory.changes, &users), Timestamp::now());
    if let Some(user) = users.iter().find(|it| it.resource.spec.deletion_protection == Some(true)) {
        inputs = names::hash32(&(inputs, context.is_protected(&user.resource).await));
    }
    let is_current = |settled: &Settled| {
        settled.inputs == inputs && settled.until_s.is_none_or(|it| now.as_second() < it)
    };
    let settled = match memory.settled.clone().filter(is_current) {
        Some(settled) => settled,
        None => {
            let mut pass = Pass {
                context,
                window,
                cluster: &cluster,
                kept: KeptPasswords::read(client, &cluster).await?,
                is_used: !users.is_empty() || cluster.spec.auth.is_some(),
                now,
                is_finished: true,
                until_s: None,
            };
            pass.run(&users, may_revoke).await;
            if !pass.is_finished {
                let delay_max = if users.is_empty() { RETRY_WITHOUT_USERS_MAX } else { POLL };
                return Ok(Some(context.retry(key, delay_max)));
            }
            Settled { inputs, until_s: pass.until_s }
        }
    };
    let left_s = settled.until_s.map(|until_s| until_s.saturating_sub(now.as_second()).max(1));
    let delay = left_s.map_or(POLL, |left_s| POLL.min(Duration::from_secs(left_s.unsigned_abs())));
    context.update(key, |memory| (memory.settled, memory.retries) = (Some(settled), 0));
    Ok((!users.is_empty()).then_some(delay))
}

/// If the `ZabCluster` `key` does not exist, reports that in the status of each of its users.
pub async fn report_missing_ensemble(context: &Context, key: &Key) {
    context.memories().remove(key);
    let window = context.window();
    let api: Api<ZabCluster> = Api::namespaced(context.client().clone(), &key.0);
    if !matches!(with_timeout(api.get_opt(&key.1)).await, Ok(None)) {
        return;
    }
    let message = format!("ZabCluster {} does not exist in this namespace.", key.1);
    let problem = Problem::new(UserReason::ClusterNotFound, message);
    for user in observe::resources(context.client(), key).await.iter().flatten().flatten() {
        report(context, window, user, None, Some(&problem)).await;
    }
}

/// A reconcile whose inputs have changed.
struct Pass<'a> {
    context: &'a Context,
    window: WriteWindow<'a>,
    cluster: &'a ZabCluster,
    kept: KeptPasswords<'a>,
    /// Whether the ensemble has a `ZabUser` or `spec.auth`. Otherwise the reconcile only undoes
    /// what an operator did earlier, which the tree alone remembers.
    is_used: bool,
    now: Timestamp,
    /// Whether nothing is left to do until an input changes or `until_s` is reached.
    is_finished: bool,
    until_s: Option<i64>,
}

/// The ensemble after its tree was brought up to date.
struct Ensemble<'a> {
    znodes: Znodes<'a>,
    servers: &'a Servers,
    /// The errors of the steps that failed, by the UID of the user that needs them.
    failures: BTreeMap<String, String>,
}

impl Pass<'_> {
    async fn run(&mut self, users: &[User], may_revoke: bool) {
        let connected = servers::connect(self.context.client(), self.cluster, self.is_used).await;
        let ensemble = match &connected {
            Ok(Some((session, servers))) => match servers::writer(session, self.cluster).await {
                Ok(writer) => self.update_tree(writer, servers, users, may_revoke).await,
                Err(problem) => Err(problem),
            },
            Ok(None) => return,
            Err(problem) => Err(problem.clone()),
        };
        if let Err(problem) = &ensemble {
            info!(reason = %problem.reason, problem.message, "the users were not checked");
            // The other causes end with a change of the ZabCluster or of a server.
            let needs_retry = match problem.reason {
                UserReason::Paused => false,
                UserReason::ServerTooOld => !users.is_empty(),
                _ => self.cluster.status.as_ref().is_some_and(|it| it.membership.is_some()),
            };
            self.is_finished &= !needs_retry;
        }
        for user in users {
            let until_s = self.until_s;
            let (credentials, problem) = match self.update_user(user, ensemble.as_ref()).await {
                // Each poll reads `spec.passwordSecret`, so its problems need no retry.
                Ok(credentials) => {
                    let problem = user.given.clone().and_then(Result::err);
                    (
                        credentials,
                        problem.or_else(|| self.certificate_problem(user, ensemble.as_ref().ok())),
                    )
                }
                Err(Interruption::Problem(problem)) => {
                    self.is_finished &= problem.reason != UserReason::StepFailed;
                    (None, Some(problem))
                }
                Err(Interruption::Blocked(problem)) => {
                    // The deadlines of a password that was not published do not apply.
                    let retry_s = self.now.as_second() + RETRY_BLOCKED_S;
                    self.until_s = until_s.into_iter().chain([retry_s]).min();
                    (None, Some(problem))
                }
                Err(Interruption::Retry) => {
                    self.is_finished = false;
                    continue;
                }
            };
            self.is_finished &=
                report(self.context, self.window, &user.resource, credentials, problem.as_ref())
                    .await;
        }
        // A site revokes only users of which it has a copy, so the copy must outlast the user.
        let may_drop = ensemble.is_ok() || self.cluster.spec.sites.is_none();
        if may_revoke && may_drop && !self.cluster.spec.maintenance.paused {
            self.keep_passwords(users).await;
        }
        if let Ok(Some((session, _))) = &connected {
            // The session expires if this fails.
            let _ = session::with_timeout(session.close()).await;
        }
    }

    /// Returns why the certificate of `user` does not work, if it has one.
    fn certificate_problem(&self, user: &User, ensemble: Option<&Ensemble<'_>>) -> Option<Problem> {
        user.resource.spec.certificate.as_ref()?;
        certificate::refusal(self.cluster).or_else(|| ensemble?.servers.certificate_refusal())
    }

    async fn keep_passwords(&mut self, users: &[User]) {
        match self.kept.write(self.window, users).await {
            Ok(()) => {}
            Err(Failure::Temporary) => self.is_finished = false,
            Err(Failure::Refused(message)) => {
                let note = format!(
                    "{message} The users get new passwords if they are deleted with the ZabCluster."
                );
                self.record(EventType::Warning, AccessEvent::PasswordsNotKept, note).await;
            }
        }
    }

    /// Removes the stored users that no resource explains, then executes the planner's steps.
    async fn update_tree<'a>(
        &mut self,
        writer: Writer<'a>,
        servers: &'a Servers,
        users: &[User],
        may_revoke: bool,
    ) -> Result<Ensemble<'a>, Problem> {
        let mut accounts: Vec<&Account> = users.iter().flat_map(|user| &user.account).collect();
        let is_auth_required = Auth::is_required(self.cluster.spec.auth.as_ref());
        let mut failures = BTreeMap::new();
        let result = async {
            let mut znodes = Znodes::read(writer, &accounts).await?;
            self.is_finished &= may_revoke || znodes.users.is_empty();
            if may_revoke {
                self.revoke(&mut znodes, users).await?;
            }
            let mut previous = None;
            while let Some(step) = tree::next_step(&accounts, is_auth_required, &znodes.tree) {
                let result = self.execute(&mut znodes, &step, previous.as_ref()).await;
                if let Err(error) = result {
                    // A chroot that cannot be created must not hold up the other users.
                    let Step::Create { path, .. } = &step else { return Err(error) };
                    let failed = accounts.extract_if(.., |it| is_within(&it.chroot, path));
                    failures.extend(failed.map(|it| (it.uid.clone(), format!("{error:#}"))));
                }
                previous = Some(step);
            }
            anyhow::Ok(znodes)
        };
        match result.await {
            Ok(znodes) => Ok(Ensemble { znodes, servers, failures }),
            Err(error) => {
                let message = format!("{error:#}");
                if is_auth_required || !users.is_empty() {
                    let note = format!("The operator cannot update users and ACLs: {message}.");
                    self.record(EventType::Warning, AccessEvent::AccessControlFailed, note).await;
                }
                Err(servers::unavailable(self.cluster, &message))
            }
        }
    }

    async fn revoke(&self, znodes: &mut Znodes<'_>, users: &[User]) -> anyhow::Result<()> {
        let standby = self.cluster.status.as_ref().and_then(|status| status.standby.as_ref());
        let promoted = standby.and_then(|it| it.promoted_zxid.as_ref()?.strip_prefix("0x"));
        let promoted_zxid = promoted.and_then(|digits| i64::from_str_radix(digits, 16).ok());
        let unexplained = znodes.users.iter().filter(|(name, stored)| {
            let Some(owner) = &stored.owner else { return self.is_used };
            // A ZabUser with the password of the source's user continues that user, so that
            // applications keep the certificates that the source of a standby has given them.
            let is_of_source = promoted_zxid.is_some_and(|zxid| stored.written_zxid <= zxid);
            let is_owner = |user: &User| {
                let mut given = user.given.iter().flatten();
                user.account.iter().filter(|it| it.username == **name).any(|it| {
                    it.uid == *owner
                        || self.kept.predecessor(it).is_some_and(|it| it.user == *owner)
                        || is_of_source && given.any(|password| stored.accepts(name, password))
                })
            };
            !users.iter().any(is_owner) && !self.kept.is_foreign(owner)
        });
        for name in Vec::from_iter(unexplained.map(|(name, _)| name.clone())) {
            self.check_window()?;
            if znodes.revoke_user(&name).await.map_err(describe)? {
                let note = format!(
                    "Revoked the credentials of the user {name:?}, whose ZabUser no longer exists. \
                     Its data is kept."
                );
                self.record(EventType::Normal, AccessEvent::UserRevoked, note).await;
            }
        }
        Ok(())
    }

    async fn execute(
        &self,
        znodes: &mut Znodes<'_>,
        step: &Step,
        previous: Option<&Step>,
    ) -> anyhow::Result<()> {
        self.check_window()?;
        let path = step.path().unwrap_or(acl::USERS);
        ensure!(previous != Some(step), "the change to {path} had no effect");
        let written = znodes.execute(step).await;
        written.map_err(describe).with_context(|| format!("failed to write {path}"))?;
        let note = match step {
            Step::SetAcl { acl, .. } => {
                format!("Changed the ACL of {path} to {}.", acl::describe(acl))
            }
            Step::SetAclOfSubtree { acl, .. } => format!(
                "Changed the ACL of every znode at and below {path} to {}.",
                acl::describe(acl)
            ),
            Step::Record(_) | Step::Create { .. } => return Ok(()),
        };
        self.record(EventType::Normal, AccessEvent::AclChanged, note).await;
        Ok(())
    }

    fn check_window(&self) -> anyhow::Result<()> {
        let stale = "the observed state is too old and must be read again";
        self.window.is_open().then_some(()).context(stale)
    }

    async fn record(&self, type_: EventType, reason: AccessEvent, note: String) {
        // A warning recurs in every reconcile, but a write to the tree is reported only once.
        let target = match type_ {
            EventType::Warning => EventTarget::new(self.cluster, &()),
            EventType::Normal => EventTarget::without_version(self.cluster),
        };
        self.context.recorder.record(&target, &status::event(type_, reason, note)).await;
    }

    /// Updates the credentials of `user`. Returns `None` if the recorded ones still apply.
    async fn update_user(
        &mut self,
        user: &User,
        ensemble: Result<&Ensemble<'_>, &Problem>,
    ) -> Result<Option<Credentials>, Interruption> {
        let (account, now_s) = (user.account.as_ref().map_err(Clone::clone)?, self.now.as_second());
        let (metadata, kept) = (&self.cluster.spec.common_metadata, self.kept.predecessor(account));
        let mut credentials = UserCredentials::choose(user, metadata, kept, now_s)?;
        let Some(chosen) = credentials.chosen.clone() else { return Ok(None) };
        let namespace = self.cluster.namespace().unwrap_or_default();
        let api = Api::namespaced(self.context.client().clone(), &namespace);
        let endpoint =
            Endpoint::new(self.cluster, &self.cluster.status.clone().unwrap_or_default());
        let request = CertificateRequest::read(&user.resource, self.cluster);
        let renewal_s = credentials.renewal_time_s(request.as_ref());
        let deadlines =
            [chosen.rotation_time_s(account), Some(chosen.overlap_end_s(account)), renewal_s];
        let future = deadlines.into_iter().flatten().filter(|time_s| *time_s > now_s);
        self.until_s = future.chain(self.until_s).min();
        let ensemble = match ensemble {
            Ok(ensemble) => ensemble,
            Err(problem) => {
                // Applications need a new CA even while the ensemble is unreachable.
                // The status of a recreated `ZabCluster` has none yet, and must not turn TLS off.
                let is_known = endpoint.ca_bundle.is_some()
                    || self.cluster.spec.client_tls() == ClientTlsMode::Disabled;
                // After a restore, the Secret has the addresses before the status does.
                let has_addresses = self.cluster.status.iter().any(|it| !it.connections.is_empty());
                if is_known && has_addresses && problem.reason != UserReason::Paused {
                    credentials.refresh(self.window, &api, &endpoint).await?;
                }
                let stays_ready =
                    !matches!(problem.reason, UserReason::ServerTooOld | UserReason::OtherSite)
                        && credentials.current.as_ref() == Some(&chosen)
                        && renewal_s.is_none_or(|time_s| now_s < time_s)
                        && status::is_up_to_date(&user.resource, self.now);
                return if stays_ready { Ok(None) } else { Err(problem.clone().into()) };
            }
        };
        if let Some(problem) = tree::refusal(account, &ensemble.znodes.tree) {
            credentials.refresh(self.window, &api, &endpoint).await?;
            return Err(Interruption::Blocked(problem));
        }
        let owner = ensemble.znodes.users.get(&account.username).and_then(|it| it.owner.as_ref());
        let is_foreign = owner.is_some_and(|it| *it != account.uid && self.kept.is_foreign(it));
        if is_foreign && user.given.is_none() {
            let message = "This user has a password from another site or an earlier namespace. Set \
                           spec.passwordSecret to keep or to replace that password.";
            return Err(Interruption::Blocked(Problem::new(UserReason::OtherSite, message)));
        }
        if let Some(message) = ensemble.failures.get(&account.uid) {
            let message = format!("The chroot is missing: {message}.");
            return Err(Problem::new(UserReason::StepFailed, message).into());
        }
        // A client that presents a certificate to an older server cannot use its password either.
        if request.is_none() || ensemble.servers.certificate_refusal().is_none() {
            credentials.choose_certificate(request.as_ref(), self.now)?;
            let renewal_s = credentials.renewal_time_s(request.as_ref());
            self.until_s = renewal_s.into_iter().chain(self.until_s).min();
        }
        let servers = (&ensemble.znodes, ensemble.servers);
        let stored = credentials.store(self.window, servers, &chosen, now_s).await?;
        credentials.publish(self.window, &api, &endpoint, &chosen).await?;
        let copy = credentials.copy(self.cluster.uid().unwrap_or_default(), chosen);
        self.kept.copies.insert(account.username.clone(), copy);
        self.until_s = stored.previous_expiry_time_s.into_iter().chain(self.until_s).min();
        Ok(Some(stored))
    }
}

/// Records the events, then writes the status of `user` if it changed. Returns whether the status
/// is current.
async fn report(
    context: &Context,
    window: WriteWindow<'_>,
    user: &ZabUser,
    credentials: Option<Credentials>,
    problem: Option<&Problem>,
) -> bool {
    let before = status::recorded(user);
    let is_protected = context.is_protected(user).await;
    let after = status::status(user, credentials, problem, is_protected, Timestamp::now());
    if before == after {
        return true;
    }
    let (author, events) =
        ((FIELD_MANAGER, user.resource_version()), status::events(&before, &after));
    let written = window.report(&context.recorder, user, author, &events, json!(after)).await;
    if let Some(Err(error)) = &written {
        warn!(%error, name = user.name_any(), "failed to write the status of a ZabUser");
    }
    matches!(written, Some(Ok(())))
}
