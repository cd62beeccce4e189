//! The packages of `make dist`, the commands of the Kubernetes quick start, and the Dockerfiles.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::lab::{self, in_namespace};
use e2e::kubernetes::registry::{self, Registry};
use e2e::repository;
use e2e::scratch::{Scratch, free_port};

use crate::common::{ARCHITECTURE, MINUTE, POLICY_DELAY};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const QUICK_START: &str = "docs/quickstart-kubernetes.md";
/// The registry that the documents name.
const EXAMPLE_REGISTRY: &str = "registry.example.com/team";
/// Gives each `docker build` the Debian packages that were downloaded outside the lab's network.
const OFFLINE_DOCKER: &str = "cache=${XDG_CACHE_HOME:-$HOME/.cache}/zab-release\n\
    docker() { command docker \"$@\" --volume \"$cache:$HOME/.cache/zab-release:ro\"; }";
/// The sections of the quick start that lead to a znode.
const STEPS: [&str; 6] = [
    "Get the packages",
    "Push the images",
    "Install the operator",
    "Create an ensemble",
    "Install the zab command",
    "Write and read a znode",
];

/// Returns the `sh` blocks between a heading of a document and the next heading.
fn commands_under(document: &str, heading: &str) -> String {
    let text = fs::read_to_string(repository().join(document)).unwrap();
    let section = text.split(&format!("# {heading}\n")).nth(1);
    let section = section.unwrap_or_else(|| panic!("{document} has no heading {heading:?}"));
    let blocks = section.split("\n##").next().unwrap().split("\n```sh\n").skip(1);
    let commands: String = blocks.map(|block| block.split_once("```").unwrap().0).collect();
    assert!(!commands.is_empty(), "{document} has no commands under {heading:?}");
    commands
}

fn steps() -> String {
    STEPS.map(|heading| commands_under(QUICK_START, heading)).concat()
}

/// Runs `script` with bash in `directory`, and stops at the first command that fails.
fn bash(directory: &Path, script: &str) -> Result<String> {
    // Build scripts watch the variables that `cargo test` sets, and would be run again.
    let script = format!(
        "unset ${{!CARGO_PKG_@}} ${{!CARGO_MANIFEST_@}}\ncd '{}'\nset -x\n{script}",
        directory.display()
    );
    run(90 * MINUTE, "bash", &["-euo", "pipefail", "-c", &script])
}

/// Returns Cargo's target directory for images. `ZAB_IMAGE_TARGET` names that of `lab images`, so
/// that its build is reused.
fn image_target() -> PathBuf {
    let target = std::env::var_os("ZAB_IMAGE_TARGET").map(PathBuf::from);
    target.unwrap_or_else(|| repository().join("target/images"))
}

/// A user with a home directory, a kubeconfig and a registry of their own.
struct User {
    home: PathBuf,
    registry: String,
}

impl User {
    fn new(home: &Path) -> Result<Self> {
        registry::allow_plain_http(home)?;
        // Nodes cache images by name, so each run pushes to a new repository.
        let registry = format!("{}/{}", registry::ADDRESS, std::process::id());
        Ok(Self { home: home.to_owned(), registry })
    }

    /// Runs a `make dist` command of the quick start, with `dist` in the user's home.
    fn build(&self, command: &str) -> Result<String> {
        let command = command.replace(EXAMPLE_REGISTRY, &self.registry);
        let script = format!(
            "CARGO_NET_OFFLINE=true CARGO_TARGET_DIR='{}' {command} DIST='{}/dist' \
             ARCHITECTURES={ARCHITECTURE} PROFILE=\"${{ZAB_IMAGE_PROFILE:-}}\"",
            image_target().display(),
            self.home.display(),
        );
        bash(&repository(), &script)
    }

    /// Runs `commands` in the user's home, outside the repository.
    fn run(&self, kubectl: &Kubectl, commands: &str) -> Result<String> {
        let script = format!(
            "cp \"$KUBECONFIG\" kubeconfig\nexport HOME=$PWD KUBECONFIG=$PWD/kubeconfig\n\
             kubectl config set-context --current --namespace={}\n{}",
            kubectl.namespace(),
            commands.replace("amd64", ARCHITECTURE),
        );
        bash(&self.home, &script)
    }
}

/// Runs the commands of the quick start with the lab's registry, the host's architecture and
/// another place for `dist`. Then it publishes the same packages and installs their chart.
#[test]
fn quick_start_leads_from_the_packages_to_a_znode() {
    lab::uninstall_operator().unwrap();
    lab::apply_crds().unwrap();
    let scratch = Scratch::new("quick-start").unwrap();
    let _registry = Registry::start(scratch.path()).unwrap();
    let user = User::new(scratch.path()).unwrap();
    let steps = steps();
    let (make, steps) = steps.split_once('\n').unwrap();
    eprintln!("{}", user.build(make).unwrap());
    in_namespace("quick-start", |kubectl| {
        let outcome = check_steps(&user, kubectl, steps);
        // Later tests install with Helm, which refuses to replace the objects of install.yaml.
        let clean_up = commands_under(QUICK_START, "Clean up");
        let cleaned = user.run(kubectl, &format!("cd dist\n{clean_up}"));
        outcome.and(cleaned)?;
        let crd = kubectl.get(&["customresourcedefinition", "zabclusters.zab.dev"])?;
        ensure!(crd["metadata"]["deletionTimestamp"].is_null(), "uninstalling deletes the CRDs");
        check_repeated_deletion(&user, kubectl)?;
        check_archives(&user)?;
        check_publishing(&user)?;
        check_signatures(&user)?;
        check_sboms(&user.home.join("dist"))?;
        check_compatible_user(&user.home)?;
        check_chart(&user, kubectl)
    })
    .unwrap();
}

fn check_steps(user: &User, kubectl: &Kubectl, steps: &str) -> Result<()> {
    let private = user.home.join(".local/share");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&private)?;
    // `status` also fails when a server answers slowly, as it may on an overloaded machine.
    let wait = "timeout 300 sh -c 'until kubectl zab status; do sleep 1; done'";
    let printed = user.run(kubectl, &steps.replace("kubectl zab status", wait))?;
    eprintln!("{printed}");
    // The plugin and the command in the image each read the value. A pipe gets no line break.
    ensure!(printed.ends_with("\nhellohello"), "{printed}");
    let images: Vec<_> = lab::pods(kubectl)?.into_iter().map(|pod| pod.image).collect();
    ensure!(images == vec![format!("{}/zab-server:{VERSION}", user.registry); 3], "{images:?}");
    let wait = ["wait", "zab/example", "--for=condition=ZoneFailureTolerant", "--timeout=60s"];
    kubectl.run_for(std::time::Duration::from_secs(70), &wait)?;
    let mode = fs::metadata(private)?.permissions().mode() & 0o777;
    ensure!(mode == 0o700, "unpacking changed the mode of ~/.local/share to {mode:o}");
    for file in [
        "bin/kubectl_complete-zab",
        "share/bash-completion/completions/zab",
        "share/zsh/site-functions/_zab",
        "share/fish/vendor_completions.d/zab.fish",
        "share/doc/zab/LICENSE",
    ] {
        ensure!(fs::metadata(user.home.join(".local").join(file))?.len() > 0, "{file} is empty");
    }
    let notices = fs::read_to_string(user.home.join(".local/share/doc/zab/THIRD-PARTY-LICENSES"))?;
    ensure!(notices.contains("Tokio Contributors"), "the libraries' licenses are missing");
    Ok(())
}

/// Deletes all of `install.yaml` twice, while the operator's namespace has an ensemble's volume.
fn check_repeated_deletion(user: &User, kubectl: &Kubectl) -> Result<()> {
    let system = Kubectl::new("zab-system");
    system.apply(
        "apiVersion: v1\nkind: PersistentVolumeClaim\n\
         metadata: {name: data-kept-0, labels: {zab.dev/ensemble: kept}}\n\
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
    )?;
    for _ in 0..2 {
        std::thread::sleep(POLICY_DELAY);
        let printed = user.run(kubectl, "! kubectl delete --filename dist/install.yaml 2>&1")?;
        ensure!(printed.contains("it has the PVC data-kept-0"), "{printed}");
        ensure!(printed.matches("the CRD is kept").count() == lab::CRDS.len(), "{printed}");
    }
    system.run(&["delete", "pvc/data-kept-0"])?;
    std::thread::sleep(POLICY_DELAY);
    system.run(&["delete", "namespace/zab-system", "--dry-run=server"]).map(drop)
}

/// Runs the server and the command of each archive. Those that use the host's glibc must need no
/// newer one than the manual says, and must resolve a name that only a module of it knows.
fn check_archives(user: &User) -> Result<()> {
    let (home, port) = (user.home.display(), free_port());
    let printed = bash(&repository(), &format!("e2e/release/verify-lookup '{home}/dist' {port}"))?;
    ensure!(printed.contains("served a znode at zab.localhost"), "{printed}");
    ensure!(printed.contains(&format!("{ARCHITECTURE}-static: ")), "{printed}");
    Ok(())
}

/// Runs the release workflow's script that publishes.
fn check_publishing(user: &User) -> Result<()> {
    let script = format!(
        "export HOME='{}'\ne2e/release/publish ~/dist --plain-http\n\
         helm show chart oci://{}/charts/zab-operator --version {VERSION} --plain-http",
        user.home.display(),
        user.registry,
    );
    let printed = bash(&repository(), &script)?;
    ensure!(printed.contains(&format!("appVersion: {VERSION}")), "{printed}");
    Ok(())
}

/// Signs the published packages with a new key, and verifies them with the manual's commands. The
/// lab's network reaches no transparency log.
fn check_signatures(user: &User) -> Result<()> {
    let (home, tool) = (user.home.display(), repository().join("e2e/tool"));
    let start = format!(
        "cosign() {{ '{}' cosign \"$@\"; }}\nexport COSIGN_PASSWORD=\ncd '{home}'\n",
        tool.display()
    );
    let sign = format!(
        "{start}cosign generate-key-pair\ncosign generate-key-pair --output-key-prefix other\n\
         '{}' dist --key cosign.key --plain-http",
        repository().join("e2e/release/sign").display()
    );
    let subjects = bash(&repository(), &sign)?;
    for name in [
        "zab-server",
        "zab-operator",
        "zab-compatible",
        "charts/zab-operator",
        "charts/zab-ensemble",
    ] {
        ensure!(subjects.contains(&format!("  {}/{name}\n", user.registry)), "{subjects}");
    }
    let commands = commands_under("docs/releases.md", "Verify a release");
    let commands = &commands[commands.find("cosign verify").unwrap()..];
    let verify = |key: &str, commands: &str| {
        let (signer, registry) =
            (format!("--key '{home}/{key}.pub' --private-infrastructure"), &user.registry);
        bash(
            &repository(),
            &format!(
                "{start}cd dist\nsigner=({signer}) registry={registry} version={VERSION}\n{commands}"
            ),
        )
    };
    verify("cosign", commands)?;
    // The first command checks the files, and the last one the registry.
    for commands in [commands, &commands[commands.find("cosign verify ").unwrap()..]] {
        ensure!(verify("other", commands).is_err(), "another key was accepted: {commands}");
    }
    Ok(())
}

/// Docker starts the compatible image as root, and its entry point changes to the user `zookeeper`.
fn check_compatible_user(home: &Path) -> Result<()> {
    let script = format!(
        r#"image=dist/zab-compatible-image-{VERSION}.tar root=$(mktemp --directory --tmpdir=.)
           for layer in $(tar -xOf $image manifest.json | grep -o 'blobs/[^"]*' | tail -n +2); do
             tar -xf $image $layer && tar -xf $layer -C $root
           done
           chroot $root /usr/bin/id zookeeper"#
    );
    let printed = bash(home, &script)?;
    ensure!(printed.contains("uid=1000(zookeeper)"), "{printed}");
    Ok(())
}

/// Each archive and image has an SBOM, which lists what it contains and no library of the tests.
fn check_sboms(dist: &Path) -> Result<()> {
    for (package, listed, absent) in [
        (format!("zab-cli-{VERSION}"), "pkg:cargo/clap@", "pkg:cargo/zab-replica@"),
        (format!("zab-server-{VERSION}"), "pkg:cargo/mimalloc@", "pkg:cargo/proptest@"),
        (format!("zab-server-image-{VERSION}"), "/libc6-dev@", "/bash@"),
        (format!("zab-operator-image-{VERSION}"), "pkg:cargo/kube@", "pkg:cargo/zab-replica@"),
        (format!("zab-compatible-image-{VERSION}"), "pkg:deb/debian/bash@", "pkg:cargo/proptest@"),
        (
            format!("zab-compatible-image-{VERSION}-bitnami"),
            "pkg:cargo/ring@",
            "pkg:cargo/proptest@",
        ),
    ] {
        let sbom =
            fs::read_to_string(dist.join(format!("{package}-linux-{ARCHITECTURE}.spdx.json")))?;
        ensure!(sbom.contains(listed) && !sbom.contains(absent), "{package}: {listed}, {absent}");
    }
    Ok(())
}

/// Installs the packaged chart. The `ZabCluster` in its notes must ask for the cluster's zones and
/// be valid as printed.
fn check_chart(user: &User, kubectl: &Kubectl) -> Result<()> {
    let install = commands_under(QUICK_START, "With Helm");
    let printed = user.run(kubectl, &format!("cd dist\n{install}"));
    lab::uninstall_operator()?;
    let printed = printed?;
    let command = &printed[printed.find("kubectl apply --namespace").unwrap()..];
    let command = &command[..command.find("\nEOF\n").unwrap() + "\nEOF\n".len()];
    ensure!(command.contains("autoZones: true"), "{command}");
    let command = command.replace("kubectl apply", "kubectl apply --dry-run=server");
    user.run(kubectl, &command).map(drop)
}

#[test]
fn readme_files_use_only_the_tested_commands_of_the_quick_start() {
    let steps = steps()
        + &commands_under(QUICK_START, "With Helm")
        + &commands_under("docs/upgrading.md", "Upgrade the servers");
    let readme = commands_under("README.md", "Run it on Kubernetes");
    let packaged = commands_under("operator/packaging/README.md", "zab @VERSION@");
    for line in readme.lines().chain(packaged.lines()).filter(|line| !line.is_empty()) {
        assert!(steps.lines().any(|step| step == line), "{QUICK_START} lacks: {line}");
    }
}

#[test]
fn make_dist_rejects_bad_settings_and_keeps_other_files() {
    let scratch = Scratch::new("dist-settings").unwrap();
    let file = scratch.path().join("notes.txt");
    fs::write(&file, "keep").unwrap();
    let directory = scratch.path().display();
    for (setting, expected) in [
        ("REGISTRY=team", "REGISTRY is 'team'"),
        ("REGISTRY=https://example.com", "REGISTRY is 'https://example.com'"),
        ("VERSION=1.2.3+4", "VERSION is '1.2.3+4'"),
        ("PROFILE=dev", "PROFILE is 'dev'"),
        ("", "notes.txt is not from an earlier 'make dist'"),
    ] {
        let error = bash(&repository(), &format!("make dist DIST='{directory}' {setting}"));
        let error = error.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(fs::read_to_string(file).unwrap(), "keep");
}

#[test]
fn release_notes_exist_only_for_the_tag_of_the_version() {
    let notes = bash(&repository(), &format!("e2e/release/notes v{VERSION}")).unwrap();
    assert!(notes.contains("\n- ") && !notes.contains("\n## "), "{notes}");
    let error = bash(&repository(), "e2e/release/notes v0.0.1").unwrap_err().to_string();
    assert!(error.contains(&format!("expected the tag v{VERSION}")), "{error}");
}

#[test]
#[ignore = "builds the images in a container; make test-long runs it"]
fn dockerfiles_build_images_whose_binaries_run() {
    let scratch = Scratch::new("dockerfiles").unwrap();
    let programs = registry::docker(scratch.path(), &image_target()).unwrap();
    let build = commands_under("docs/releases.md", "Build the images with Docker");
    // A build step runs a binary of the image without a container runtime, and finds it on `PATH`.
    let script = format!(
        "export PATH='{}':$PATH\n{OFFLINE_DOCKER}\n{build}\n\
         version() {{ printf 'FROM %s\\nRUN [\"%s\", \"--version\"]\\n' \"$@\" | \
         docker build --file - '{}'; }}\n\
         version zab-server /zab-server\nversion zab-server zab\n\
         version zab-operator /zab-operator\n\
         printf 'FROM localhost/zab-compatible:{VERSION}\\nRUN %s && echo compatible $?\\n' \
         '/docker-entrypoint.sh zkServer.sh check' | docker build --file - '{}'",
        programs.display(),
        programs.display(),
        programs.display(),
    );
    let printed = bash(&repository(), &script).unwrap();
    for binary in ["zab-server", "zab", "zab-operator"] {
        assert!(printed.contains(&format!("\n{binary} {VERSION}")), "{printed}");
    }
    assert!(printed.contains("\ncompatible 0"), "{printed}");
}
