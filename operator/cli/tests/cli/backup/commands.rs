//! `zab backup create`, `list` and `prune`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::setup::{Store, count, standalone, text};
use crate::command::quoted_command;

#[test]
fn backups_are_created_listed_and_pruned() {
    let (server, store) = (standalone(""), Store::new());
    assert!(store.run(&["backup", "list"]).failure(3).contains("does not exist"));
    server.run(&["create", "/first"]).success();
    let first = store.backup(&server);
    server.run(&["create", "/second"]).success();
    let file = store.path("result").display().to_string();
    let options = ["--label", "name=orders\u{1b}[2J", "--result-file", &file];
    assert!(store.create(&server, &options).success().starts_with("Stored backup "));
    let second: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();

    let [archive] = &store.list()[..] else { panic!("one server has one archive") };
    assert_eq!(archive["backups"], json!([first, second]));
    assert_eq!(archive["labels"], json!({"name": "orders\u{1b}[2J"}));
    let listing = store.run(&["backup", "list"]).success();
    assert!(listing.contains(r"name=orders\u001b[2J") && listing.contains(text(&first, "id")));
    assert_eq!(store.restored(&["--backup", text(&first, "id")]), ["/first"]);

    let prune = |option| store.run(&["backup", "prune", "--keep-last=1", option]);
    let preview = prune("--dry-run").success();
    assert!(preview.starts_with("Would delete 1 backup") && preview.contains(text(&first, "id")));
    prune("--json").failure(9);
    assert_eq!(count(&store.list()[0], "backups"), 2);
    prune("--yes").success();
    assert_eq!(store.list()[0]["backups"], json!([second]));
    assert!(!std::path::Path::new(text(&first, "location")).exists());
    assert_eq!(store.restored(&["--to", "latest"]), ["/first", "/second"]);
}

#[test]
fn failed_backup_has_an_exit_code_and_leaves_nothing() {
    let (mut server, store) = (standalone(""), Store::new());
    let chroot = format!("{}/app", server.address);
    let error = store.create(&server, &["--server", &chroot]).failure(2);
    assert!(error.contains("chroot"), "{error}");
    server.run(&["create", "/app", "exported"]).success();
    let export = [quoted_command(&error), vec!["--server", &chroot]].concat();
    assert!(server.run(&export).success().contains("exported"));
    store.create(&server, &["--ensemble-id", "../other"]).failure(2);

    std::fs::write(&store.url, "").unwrap();
    assert!(store.create(&server, &[]).failure(6).contains(&store.url));
    std::fs::remove_file(&store.url).unwrap();

    let file = store.path("result").display().to_string();
    server.write("password", "wrong-password");
    let error = store.create(&server, &["--result-file", &file]).failure(5);
    assert!(!error.contains("wrong-password"));
    let result: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert_eq!(result["exitCode"], 5);

    server.stop();
    assert!(store.create(&server, &[]).failure(6).contains(&server.address));
    std::fs::create_dir_all(&store.url).unwrap();
    assert!(store.list().is_empty());
    assert!(store.run(&["backup", "list"]).stderr.contains("has no backups"));
}

#[test]
fn prune_removes_only_old_leftovers_of_interrupted_uploads() {
    let (server, store) = (standalone(""), Store::new());
    let backups = format!("{}/{}/backups", store.url, text(&store.backup(&server), "ensemble"));
    let [old, running] = ["20200101T000000Z-00000001", "20200101T000000Z-00000002"].map(|id| {
        std::fs::create_dir(format!("{backups}/{id}")).expect("the store is writable");
        std::path::PathBuf::from(format!("{backups}/{id}/snapshot.1.gz.00000000.partial"))
    });
    std::fs::File::create(&old).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    std::fs::File::create(&running).unwrap();
    assert_eq!(store.run(&["backup", "prune", "-y", "--json"]).json()[0]["leftovers"], 1);
    assert!(!old.exists() && running.exists());
    assert_eq!(count(&store.list()[0], "backups"), 1);
}

/// Plays a proxy, a source of credentials and an empty bucket. Returns its URL and its requests.
fn recording_service() -> (String, std::sync::mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("the port is bound"));
    let (sender, requests) = std::sync::mpsc::channel();
    let serve = move |mut socket: std::net::TcpStream| {
        let (mut input, mut head) = (BufReader::new(socket.try_clone()?), String::new());
        while input.read_line(&mut head)? > 2 {}
        let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        input.read_exact(&mut vec![0; length.unwrap_or(0)])?;
        let body = match head.starts_with("GET /identity") {
            true => {
                r#"{"AccessKeyId": "temporary", "SecretAccessKey": "s", "Token": "t",
                    "Expiration": "2999-01-01T00:00:00Z"}"#
            }
            false => "<ListBucketResult/>",
        };
        let _ = sender.send(head);
        write!(socket, "HTTP/1.1 200 OK\r\nETag: 1\r\nConnection: close\r\n\r\n{body}")
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|it| drop(serve(it))));
    (url, requests)
}

#[test]
fn proxy_encryption_and_checksum_apply_with_a_workload_identity() {
    let (server, mut store, (url, requests)) = (standalone(""), Store::new(), recording_service());
    let endpoint = url.replace("127.0.0.1", "localhost");
    store.url = "s3://bucket".to_owned();
    store.environment = vec![
        ("ZABCLI_STORE_IDENTITY", "true".to_owned()),
        ("AWS_ENDPOINT_URL", endpoint.clone()),
        ("AWS_METADATA_ENDPOINT", url.clone()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{url}/identity")),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", server.write("token", "token")),
        ("HTTP_PROXY", url),
        ("NO_PROXY", "example.invalid, 127.0.0.0/8,".to_owned()),
        ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms".to_owned()),
        ("AWS_SSE_KMS_KEY_ID", "the-key".to_owned()),
        ("AWS_CHECKSUM_ALGORITHM", "crc64nvme".to_owned()),
    ];
    store.backup(&server);
    let last = requests.try_iter().last().unwrap();
    // Only a proxy gets the whole URL.
    assert!(last.starts_with(&format!("PUT {endpoint}/bucket/")), "{last}");
    for part in ["Credential=temporary/", "aws-kms-key-id: the-key", "x-amz-checksum-crc64nvme: "] {
        assert!(last.contains(part), "{last}");
    }
}
