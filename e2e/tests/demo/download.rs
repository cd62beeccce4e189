//! How the lab gets Kubernetes without micromamba.

use std::fs;

use e2e::scratch::Scratch;

use crate::common::{assert_fails, bash};

/// Loads the functions of the lab that download.
const LIBRARIES: &str = "for name in common packages conda build; do . e2e/lab/lib/$name.sh; done";

#[test]
fn each_package_that_micromamba_installs_has_a_pinned_hash() {
    let pinned = fs::read_to_string(e2e::repository().join("e2e/lab/conda-packages.txt")).unwrap();
    let packages = bash(&format!("{LIBRARIES}\necho \"${{prebuilt_packages[*]}}\"")).unwrap();
    assert!(packages.contains("kubernetes-server="), "{packages}");
    for package in packages.split_whitespace() {
        let path = format!(" linux-64/{}-", package.replace('=', "-"));
        assert!(pinned.contains(&path), "conda-packages.txt lacks {package}");
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs curl, unzip, zstd and bzip2; make test-long runs it"]
fn package_with_another_hash_is_not_unpacked() {
    let scratch = Scratch::new("wrong-hash").unwrap();
    let directory = scratch.path().display();
    let script = format!(
        "ZAB_LAB_CONDA_FORGE='file://{directory}'\n{LIBRARIES}\ncd '{directory}'\n\
         mkdir bin linux-64 && touch bin/coredns\n\
         tar -cjf $(grep -o 'linux-64/coredns.*' \"$lab_dir/conda-packages.txt\") bin\n\
         download_from_conda prefix"
    );
    assert_fails(&script, "does not have the pinned SHA-256");
    assert!(!scratch.path().join("prefix/bin").exists());
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "downloads 180 MB; make test-long runs it"]
fn components_are_downloaded_without_micromamba() {
    let scratch = Scratch::new("download").unwrap();
    let directory = scratch.path().display();
    let printed = bash(&format!(
        "mkdir '{directory}/bin'\n\
         for path in ${{PATH//:/ }}; do ln -s \"$path\"/* '{directory}/bin' 2> /dev/null || true; done\n\
         rm -f '{directory}/bin/micromamba'\n\
         cd \"$(PATH='{directory}/bin' ZAB_LAB_CACHE='{directory}/cache' e2e/lab/lab components)\"\n\
         test ! -e kube\n\
         ./kubelet --version; ./kube-apiserver --version; ./helm version; ./etcd --version; ./coredns -version"
    ))
    .unwrap();
    for expected in ["Kubernetes v1.", "Version:\"v3.", "etcd Version: 3.", "CoreDNS-1."] {
        assert!(printed.contains(expected), "{printed}");
    }
}
