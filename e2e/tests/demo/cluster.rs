//! `make demo CONTEXT=name`, with a new lab as the cluster. The tests run in the order of their
//! names, because the first one needs a cluster without CRDs.

use std::path::PathBuf;

use e2e::commands::Kubectl;
use e2e::kubernetes::lab;
use e2e::kubernetes::registry::{self, Registry};
use e2e::repository;
use e2e::scratch::Scratch;

use crate::common::{assert_fails, bash, check_report, write_program};

/// The name of the lab in the user's kubeconfig. It has the characters that cloud providers use.
const CONTEXT: &str = "admin@arn:cluster/lab";

/// A user with Podman as `docker` and without Go, whose current context is another cluster.
struct User {
    scratch: Scratch,
    programs: PathBuf,
}

impl User {
    fn new() -> Self {
        let scratch = Scratch::new("demo-user").unwrap();
        let target = std::env::var_os("ZAB_IMAGE_TARGET").map(PathBuf::from);
        let target = target.unwrap_or_else(|| repository().join("target/images"));
        let programs = registry::docker(scratch.path(), &target).unwrap();
        write_program(&programs, "go", "echo 'the demo ran go' >&2; exit 1");
        registry::allow_plain_http(scratch.path()).unwrap();
        // Nothing listens on port 1, so a command that uses the current context fails.
        bash(&format!(
            "cp \"$KUBECONFIG\" '{home}/kubeconfig'\nexport KUBECONFIG='{home}/kubeconfig'\n\
             kubectl config rename-context zab-lab {CONTEXT}\n\
             kubectl config set-cluster production --server=https://127.0.0.1:1\n\
             kubectl config set-context production --cluster=production\n\
             kubectl config use-context production",
            home = scratch.path().display()
        ))
        .unwrap();
        Self { scratch, programs }
    }

    /// Returns the script that runs `make` with `arguments` as this user.
    fn make(&self, arguments: &str) -> String {
        format!(
            "PATH='{}':$PATH KUBECONFIG='{home}/kubeconfig' CONTEXT=production \
             HELM_KUBEAPISERVER=https://127.0.0.1:1 CARGO_NET_OFFLINE=true \
             CONTAINERS_REGISTRIES_CONF='{home}/.config/containers/registries.conf' \
             make {arguments} 2>&1",
            self.programs.display(),
            home = self.scratch.path().display()
        )
    }

    fn remove_demo(&self) -> String {
        bash(&self.make(&format!("demo-down CONTEXT={CONTEXT}"))).unwrap()
    }
}

/// Lists the cluster-wide objects that an installation could create or change, with their versions.
fn cluster_objects() -> String {
    bash(
        "kubectl get namespaces,customresourcedefinitions,clusterroles,clusterrolebindings,\
         validatingadmissionpolicies,validatingadmissionpolicybindings \
         --output=custom-columns=:kind,:metadata.name,:metadata.resourceVersion | tr -s ' '",
    )
    .unwrap()
}

#[test]
#[ignore = "needs a new lab; make test-long runs it"]
fn empty_cluster_gets_the_images_from_a_registry_and_is_left_as_it_was() {
    let user = User::new();
    let _registry = Registry::start(user.scratch.path()).unwrap();
    let demo = format!("demo CONTEXT={CONTEXT} REGISTRY={}/team", registry::ADDRESS);
    let before = cluster_objects();
    assert!(!before.contains("zab.dev"), "the lab is not new: {before}");

    assert_fails(&user.make("demo CONTEXT=other"), "kubectl has no context 'other'");
    assert_fails(&user.make("demo CONTEXT=production"), "does not respond");
    assert_fails(&user.make(&format!("demo CONTEXT={CONTEXT}")), "add REGISTRY=");
    assert_fails(&user.make(&format!("{demo} REGISTRY=team")), "REGISTRY is 'team'");
    bash("kubectl create namespace zab-demo").unwrap();
    assert_fails(&user.make(&demo), "a namespace zab-demo that this demo did not create");
    assert!(user.remove_demo().contains("has nothing that this demo created"));
    bash("kubectl delete namespace zab-demo").unwrap();

    let class = "apiVersion: storage.k8s.io/v1\nkind: StorageClass\n\
                 provisioner: k8s.io/minikube-hostpath\nmetadata:\n  name: minikube\n  \
                 annotations: {storageclass.kubernetes.io/is-default-class: 'true'}";
    Kubectl::new("default").apply(class).unwrap();
    assert_fails(&user.make(&demo), "only root can write to the volumes");
    bash("kubectl delete storageclass minikube").unwrap();

    let printed = bash(&user.make(&demo)).unwrap();
    check_report(&printed);
    assert_fails(&user.make(&demo.replacen("demo", "install", 1)), "still has the demo's CRDs");
    let nodes = lab::pods(&Kubectl::new("zab-demo")).unwrap().into_iter().filter_map(|it| it.node);
    assert_eq!(nodes.collect::<Vec<_>>(), ["zone-a", "zone-b", "zone-c"]);
    for command in printed.lines().filter(|line| line.starts_with("  kubectl ")) {
        bash(&command.replace(CONTEXT, "zab-lab")).unwrap();
    }

    // Deleting the CRDs would delete this ensemble.
    bash("kubectl --namespace default create --filename docs/examples/three-voters.yaml").unwrap();
    assert!(user.remove_demo().contains("are kept, because these use them now"));
    bash("kubectl --namespace default delete zab/example").unwrap();
    user.remove_demo();
    assert_eq!(cluster_objects(), before);
}

#[test]
#[ignore = "builds images; make test-long runs it"]
fn install_gives_an_operator_that_a_second_run_upgrades() {
    let user = User::new();
    let _registry = Registry::start(user.scratch.path()).unwrap();
    let settings = format!("CONTEXT={CONTEXT} REGISTRY={}/team PROFILE=lab", registry::ADDRESS);
    let install = || bash(&user.make(&format!("install {settings}"))).unwrap();
    let values = || bash("helm get values zab-operator --namespace zab-system").unwrap();
    assert_fails(&user.make("install"), "no cluster was named");
    install();
    lab::in_namespace("install", lab::deploy_three_zones).unwrap();
    bash("helm upgrade zab-operator charts/zab-operator -n zab-system --reuse-values --set site=a")
        .unwrap();
    let before = values();
    install();
    assert!(values() != before && values().contains("site: a"), "{}", values());
    lab::uninstall_operator().unwrap();
}

#[test]
#[ignore = "changes the lab's nodes; make test-long runs it"]
fn kind_cluster_without_zones_keeps_its_operator_and_its_ensemble() {
    let user = User::new();
    // kind needs a node image from the internet. This script loads an archive into the lab's nodes
    // as kind does, with `ctr images import`.
    let load = "[ \"$*\" != 'get nodes --name zab' ] || exec echo zone-a\n\
                [ \"$1 $2 $4 $5 $KIND_EXPERIMENTAL_PROVIDER\" = 'load image-archive --name zab docker' ] \
                && exec lab image import \"$3\"";
    lab::install_operator().unwrap();
    bash(
        r#"for node in zone-a zone-b zone-c; do
             kubectl patch node $node --patch "{\"spec\": {\"providerID\": \"kind://docker/zab/$node\"}}"
           done
           kubectl label node zone-c --overwrite topology.kubernetes.io/zone=zone-b
           kubectl --namespace default create --filename docs/examples/three-voters.yaml
           kubectl --namespace default wait zab/example --for=condition=Ready --timeout=3m"#,
    )
    .unwrap();
    write_program(&user.programs, "kind", "echo 'No kind nodes found' >&2");
    assert_fails(&user.make(&format!("demo CONTEXT={CONTEXT}")), "kind does not see the nodes");
    write_program(&user.programs, "kind", load);
    let state = || {
        let columns = ":metadata.uid,:status.containerStatuses[0].restartCount";
        let pods = format!(
            "for namespace in default zab-system; do \
             kubectl get pods --namespace $namespace --output='custom-columns={columns}'; done"
        );
        (cluster_objects(), bash(&pods).unwrap())
    };
    let before = state();

    let printed = bash(&user.make(&format!("demo CONTEXT={CONTEXT}"))).unwrap();
    check_report(&printed);
    for expected in ["load them into kind", "use the cluster's CRDs", "without zones"] {
        assert!(printed.contains(expected), "{expected}");
    }
    user.remove_demo();
    assert_eq!(state(), before);
}
