//! Tests the operator's requests against an API server that rejects them, hangs or responds late.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::version::Info;
use kube::{Client, Config};
use planner::model::ensemble::Member;
use planner::model::quorum::ServerId;
use planner::observed::inventory::{Kind, ObjectKey, Readiness, parse};
use planner::outcome::{FailureKind, Outcome};
use planner::plan::step::Step;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use zab_operator::collect::collect;
use zab_operator::execute::{Writer, execute};
use zab_operator::kubernetes::api_server;
use zab_operator::lease::Guard;
use zab_operator::metrics::Metrics;

use crate::reconcile::fake_api_server::guard;

/// A fake API server that logs all requests, and applies `behavior` to those whose path contains
/// `pattern`. Its Lease can always be acquired.
#[derive(Clone)]
struct Fake {
    pattern: &'static str,
    behavior: Behavior,
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
    /// The bodies of the requests that [`Behavior::AcceptAfter`] accepts.
    bodies: Arc<Mutex<Vec<Value>>>,
}

#[derive(Clone, Copy)]
enum Behavior {
    /// Reject with 429 and `Retry-After: 0`.
    TooMany,
    /// Reject with 403 and this message.
    Forbid(&'static str),
    /// Never respond.
    Hang,
    /// Advance the runtime's clock by this time, and never respond.
    HangFor(Duration),
    /// Advance the runtime's clock by this time, and accept.
    AcceptAfter(Duration),
}

impl Fake {
    async fn start(pattern: &'static str, behavior: Behavior) -> (Self, Client) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let fake = Self {
            pattern,
            behavior,
            url: url.clone(),
            requests: Arc::default(),
            bodies: Arc::default(),
        };
        let router = Router::new().fallback(respond).with_state(fake.clone());
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        let client = api_server::client(Config::new(url.parse().unwrap())).unwrap();
        (fake, client)
    }

    fn seen(&self, pattern: &str) -> usize {
        self.requests.lock().unwrap().iter().filter(|path| path.contains(pattern)).count()
    }
}

async fn respond(State(fake): State<Fake>, request: Request) -> Response {
    let (path, method) = (request.uri().path().to_owned(), request.method().to_string());
    fake.requests.lock().unwrap().push(format!("{method} {path}"));
    if path.contains(fake.pattern) {
        return match fake.behavior {
            Behavior::TooMany => {
                status(StatusCode::TOO_MANY_REQUESTS, "disruption budget exhausted")
            }
            Behavior::Forbid(message) => status(StatusCode::FORBIDDEN, message),
            Behavior::Hang => std::future::pending().await,
            Behavior::HangFor(delay) => {
                skip(delay).await;
                std::future::pending().await
            }
            Behavior::AcceptAfter(delay) => {
                let body = to_bytes(request.into_body(), 1 << 20).await.unwrap();
                fake.bodies.lock().unwrap().push(serde_json::from_slice(&body).unwrap());
                skip(delay).await;
                Response::new(Body::from(r#"{"kind": "Status", "status": "Success"}"#))
            }
        };
    }
    if path == "/version" {
        let version = serde_json::to_string(&Info::default()).unwrap();
        return Response::new(Body::from(version));
    }
    if method != "GET" && path.contains("leases") {
        let body = to_bytes(request.into_body(), 1 << 20).await.unwrap();
        let mut lease: Value = serde_json::from_slice(&body).unwrap();
        lease["metadata"]["resourceVersion"] = json!("1");
        return Response::new(Body::from(lease.to_string()));
    }
    status(StatusCode::NOT_FOUND, "not found")
}

/// Advances the runtime's clock. It must not stay paused: it would then jump to the next timeout
/// whenever all tasks wait for a socket.
async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

fn status(code: StatusCode, message: &str) -> Response {
    let reason = if code == StatusCode::NOT_FOUND { "NotFound" } else { "TooManyRequests" };
    let body = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "code": code.as_u16(), "message": message, "reason": reason,
    });
    let mut response = Response::new(Body::from(body.to_string()));
    *response.status_mut() = code;
    response.headers_mut().insert("retry-after", "0".parse().unwrap());
    response
}

/// Executes steps that were planned from observations of this `age`.
async fn execute_with_age(
    client: &Client,
    guard: &Guard,
    age: Duration,
    steps: Vec<Step>,
) -> Outcome {
    let observed_at = Instant::now().checked_sub(age).unwrap();
    let metrics = Metrics::new();
    execute(
        &Writer { client, guard, metrics: &metrics, name: "x", namespace: "ns", observed_at },
        steps,
    )
    .await
    .outcome
}

fn eviction() -> Step {
    let (_, mut pod) = parse::pod(Default::default());
    (pod.uid, pod.ready) = ("u".to_owned(), Readiness::Since(Default::default()));
    let member = Member::new(ServerId(1), "x-a-0".to_owned(), None);
    Step::Evict(Step::replace_idle(&member, &pod, "image 1 → 2").restart().unwrap().clone())
}

#[tokio::test]
async fn rejected_eviction_is_not_retried() {
    let (fake, client) = Fake::start("/eviction", Behavior::TooMany).await;
    let outcome =
        execute_with_age(&client, &guard(&client).await, Duration::ZERO, vec![eviction()]).await;
    let failed = &outcome.failed[0];
    assert_eq!(
        (failed.kind, failed.message.as_str()),
        (FailureKind::Transient, "disruption budget exhausted")
    );
    // This is longer than the library would wait before a retry.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(fake.seen("/eviction"), 1);
}

#[tokio::test]
async fn refusal_just_after_a_crd_or_a_quota_was_created_is_transient() {
    for (message, kind) in [
        (
            "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for \
             APIVersion zab.dev/v1 Kind ZabCluster",
            FailureKind::Transient,
        ),
        ("status unknown for quota: q, resources: services", FailureKind::Transient),
        ("denied by a policy", FailureKind::Refused),
    ] {
        let (_, client) = Fake::start("/eviction", Behavior::Forbid(message)).await;
        let guard = guard(&client).await;
        let outcome = execute_with_age(&client, &guard, Duration::ZERO, vec![eviction()]).await;
        assert_eq!(outcome.failed[0].kind, kind, "{message}");
    }
}

#[tokio::test]
async fn error_of_a_refused_step_has_the_response_as_its_source() {
    let (_, client) = Fake::start("/eviction", Behavior::Forbid("denied by a policy")).await;
    let writer = Writer {
        client: &client,
        guard: &guard(&client).await,
        metrics: &Metrics::new(),
        name: "x",
        namespace: "ns",
        observed_at: Instant::now(),
    };
    let error = execute(&writer, vec![eviction()]).await.error.unwrap();
    assert_eq!(error.to_string(), format!("failed to {}: denied by a policy", eviction()));
    let error = anyhow::Error::from(error);
    let request = error.chain().find_map(|cause| cause.downcast_ref::<api_server::RequestError>());
    assert!(request.unwrap().has_code(&[403]), "{error:?}");
}

#[tokio::test]
async fn unanswered_write_times_out_and_counts_as_failed() {
    let (fake, client) =
        Fake::start("/eviction", Behavior::HangFor(api_server::WRITE_TIMEOUT)).await;
    let outcome = execute_with_age(
        &client,
        &guard(&client).await,
        Duration::ZERO,
        vec![eviction(), eviction()],
    )
    .await;
    assert_eq!(outcome.done, vec![]);
    assert_eq!(outcome.failed[0].kind, FailureKind::Unavailable);
    assert_eq!(fake.seen("/eviction"), 1);
}

#[tokio::test]
async fn eviction_names_the_uid_of_the_pod() {
    let (fake, client) = Fake::start("/eviction", Behavior::AcceptAfter(Duration::ZERO)).await;
    let outcome =
        execute_with_age(&client, &guard(&client).await, Duration::ZERO, vec![eviction()]).await;
    assert_eq!(outcome.failed, vec![]);
    assert_eq!(fake.seen("POST /api/v1/namespaces/ns/pods/x-a-0/eviction"), 1);
    // Kubernetes' own type drops unknown keys, as the API server does.
    let body: Eviction = serde_json::from_value(fake.bodies.lock().unwrap()[0].clone()).unwrap();
    assert_eq!(body.metadata.name.as_deref(), Some("x-a-0"));
    assert_eq!(body.delete_options.unwrap().preconditions.unwrap().uid.as_deref(), Some("u"));
}

#[tokio::test]
async fn orphaning_keeps_the_pods_and_names_the_version_of_the_stateful_set() {
    let (fake, client) = Fake::start("/statefulsets", Behavior::AcceptAfter(Duration::ZERO)).await;
    let version = json!({ "uid": "u", "resourceVersion": "7" });
    let key = ObjectKey { kind: Kind::StatefulSet, name: "x-a".to_owned() };
    let steps = vec![Step::orphan(&key, &serde_json::from_value(version.clone()).unwrap())];
    let outcome = execute_with_age(&client, &guard(&client).await, Duration::ZERO, steps).await;
    assert_eq!(outcome.failed, vec![]);
    assert_eq!(fake.seen("DELETE /apis/apps/v1/namespaces/ns/statefulsets/x-a"), 1);
    let body = fake.bodies.lock().unwrap()[0].clone();
    assert_eq!((&body["propagationPolicy"], &body["preconditions"]), (&json!("Orphan"), &version));
}

#[tokio::test]
async fn write_outlasts_the_default_timeout_of_a_dead_webhook() {
    let (_fake, client) =
        Fake::start("/eviction", Behavior::AcceptAfter(Duration::from_secs(10))).await;
    let outcome =
        execute_with_age(&client, &guard(&client).await, Duration::ZERO, vec![eviction()]).await;
    assert_eq!(outcome, Outcome { done: vec![eviction()], failed: vec![] });
}

#[tokio::test]
async fn write_is_cancelled_when_its_observations_become_too_old() {
    let (fake, client) = Fake::start("/eviction", Behavior::Hang).await;
    let (guard, age) = (guard(&client).await, Duration::from_secs(13));
    let outcome = execute_with_age(&client, &guard, age, vec![eviction(), eviction()]).await;
    assert_eq!(outcome.done, vec![]);
    assert!(outcome.failed[0].message.contains("too old"), "{outcome:?}");
    assert_eq!(fake.seen("/eviction"), 1);
}

#[tokio::test]
async fn write_is_cancelled_when_the_lease_is_lost() {
    let (fake, client) = Fake::start("/eviction", Behavior::Hang).await;
    let guard = guard(&client).await;
    let lose_lease = async {
        let _limit = testkit::wait::limit("the eviction");
        while fake.seen("/eviction") == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        guard.give_up();
    };
    let write = execute_with_age(&client, &guard, Duration::ZERO, vec![eviction()]);
    let (outcome, ()) = tokio::join!(write, lose_lease);
    assert_eq!(outcome.failed[0].message, "cancelled: the lease was lost");
}

#[tokio::test]
async fn unanswered_read_does_not_affect_other_observations() {
    let (_fake, client) = Fake::start("/persistentvolumeclaims", Behavior::Hang).await;
    let cluster = serde_json::from_value(json!({
        "apiVersion": "zab.dev/v1", "kind": "ZabCluster", "spec": {},
        "metadata": { "name": "x", "namespace": "ns", "uid": "u", "generation": 1 },
    }))
    .unwrap();
    let settings = planner::model::desired::Settings {
        server_image_repository: "r".to_owned(),
        server_version: "1".to_owned(),
        site: String::new(),
        can_resize_pods: false,
        cluster_domain: None,
        is_domain_explicit: false,
    };
    let desired = planner::model::desired::Desired::read(&cluster, &settings);
    let inventory = collect(&client, &desired, Default::default()).await;
    assert!(inventory.group.volumes.unwrap_err().to_string().contains("did not respond"));
    assert_eq!(inventory.bootstrap, Ok(None));
}

/// Runs the operator's binary until it lists `ZabCluster`s, and returns that request. If it lists
/// none, the error is its log.
async fn first_list(arguments: &[&str]) -> Result<String, String> {
    let (fake, _) = Fake::start("/zabclusters", Behavior::Hang).await;
    let directory = tempfile::tempdir().unwrap();
    let kubeconfig = directory.path().join("kubeconfig");
    let config = json!({
        "current-context": "fake",
        "clusters": [{ "name": "fake", "cluster": { "server": fake.url } }],
        "contexts": [{ "name": "fake", "context": { "cluster": "fake" } }],
    });
    std::fs::write(&kubeconfig, config.to_string()).unwrap();
    let mut operator = Command::new(env!("CARGO_BIN_EXE_zab-operator"))
        .args(["run", "--metrics-address=127.0.0.1:0"])
        .args(arguments)
        .env_clear()
        .env("KUBECONFIG", &kubeconfig)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut is_starting = || operator.try_wait().unwrap().is_none() && Instant::now() < deadline;
    while fake.seen("/zabclusters") == 0 && is_starting() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    operator.kill().unwrap();
    let log = String::from_utf8(operator.wait_with_output().unwrap().stderr).unwrap();
    let requests = fake.requests.lock().unwrap();
    let list = requests.iter().find(|request| request.contains("/zabclusters"));
    list.cloned().ok_or(log)
}

#[tokio::test]
async fn only_watch_namespaces_limits_what_the_operator_watches() {
    let log = first_list(&["--watch-namespace=team-a"]).await.unwrap_err();
    assert!(log.contains("--watch-namespaces"), "{log}");
    let list = first_list(&["--watch-namespaces=team-a"]).await.unwrap();
    assert_eq!(list, "GET /apis/zab.dev/v1/namespaces/team-a/zabclusters");
    assert_eq!(first_list(&[]).await.unwrap(), "GET /apis/zab.dev/v1/zabclusters");
}
