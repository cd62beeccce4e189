//! A container of a compatible image, whose `dataLogDir` is not on a volume.

use std::fs;
use std::path::Path;

use testkit::process;

use super::harness::{SERVER, Server, block_on, client_address, enter_network_namespace, quoted};

/// Starts a new container, which keeps only `data`.
fn new_container(home: &Path, image: &str, repair: &str) -> Server {
    let [data, log, conf] = ["data", "datalog", "conf"].map(|name| home.join(name));
    for directory in [&log, &conf] {
        fs::create_dir_all(directory).unwrap();
        fs::remove_dir_all(directory).unwrap();
    }
    let variables = [
        ("ZAB_COMPATIBLE_IMAGE", image),
        ("ALLOW_ANONYMOUS_LOGIN", "yes"),
        ("ZOO_DATA_DIR", data.to_str().unwrap()),
        ("ZOO_DATA_LOG_DIR", log.to_str().unwrap()),
        ("ZAB_PRE_ALLOC_SIZE", "64"),
        repair.split_once('=').unwrap_or(("ZAB_REPAIR", "")),
    ];
    let mut prepare = process::command(SERVER);
    assert!(
        prepare
            .arg("--prepare")
            .arg(conf.join("zoo.cfg"))
            .envs(variables)
            .status()
            .unwrap()
            .success()
    );
    // Only `zkServer.sh` reads this file.
    fs::write(conf.join("java.env"), "").unwrap();
    Server::start_in(Path::new(SERVER), &conf, &variables)
}

#[test]
#[ignore = "needs namespaces for the images' ports; the stage namespaces runs it"]
fn variable_from_the_message_accepts_only_that_loss_of_the_log() {
    if !enter_network_namespace("") {
        return;
    }
    for image in ["official", "bitnami"] {
        let (home, mut repair) = (tempfile::tempdir().unwrap(), String::new());
        let home = home.path();
        for _ in 0..3 {
            let mut server = new_container(home, image, &repair);
            server.wait_until_serving(&client_address(1));
            block_on(async {
                let config = client::Config::new(&client_address(1));
                let client = client::Client::connect(config).await.unwrap().0;
                client.set_data("/", b"lost", 0).await.unwrap();
            });
            drop(server);
            // Each loss ends at the same zxid, and the variable of the previous one is still set.
            let mut refused = new_container(home, image, &repair);
            assert_eq!(refused.wait_for_exit().code(), Some(3));
            let message = refused.log();
            let volume = format!("mount a volume at {},", home.join("datalog").display());
            assert!(message.contains(&volume) && !message.contains("resync"), "{message}");
            repair = quoted(&message, "ZAB_REPAIR=truncate-0:0-").to_owned();
        }
        new_container(home, image, &repair).wait_until_serving(&client_address(1));
    }
}
