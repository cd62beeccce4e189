//! Tests who may run the protected commands, and that no response shows a secret.

use client::{Acl, Id, permission};
use e2e::local::clients::Clients;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::Server;
use e2e::local::tree_dump::{OWNER, creator_only};

use super::fixture::{AS_SUPERUSER, get, get_as, send, standalone};

const SNAPSHOT: &str = "snapshot?streaming=false";
/// Lets the ACL of `/` give access to both commands, without a rate limit.
const ENABLED: &str =
    "admin.snapshot.enabled=true\nadmin.restore.enabled=true\nadmin.rateLimiterIntervalInMS=0\n";

/// Gives all permissions on `/` to [`OWNER`] and to `network`, and none to other clients.
fn protect_root(clients: &Clients, server: &Server, network: &str) {
    let (client, _events) = clients.connect(&server.client_address().to_string()).unwrap();
    clients.wait(client.add_auth("digest", OWNER.as_bytes())).unwrap();
    let network = Acl { perms: permission::ALL, id: Id { scheme: "ip", id: network.into() } };
    clients.wait(client.set_acl("/", &[creator_only(), network], -1)).unwrap();
}

#[test]
fn credentials_for_a_protected_root_are_checked_like_in_apache_zookeeper() {
    let clients = Clients::new().unwrap();
    let both = [Java, Zab].map(|kind| standalone("admin-access", kind, ENABLED));
    for (network, credentials, expected) in [
        ("10.1.2.3", "digest owner:secret", 200),
        ("10.1.2.3", "digest super:secret", 200),
        ("10.1.2.3", "digest owner:wrong", 403),
        ("10.1.2.3", "digest", 401),
        ("10.1.2.3", "digest owner:secret more", 401),
        ("10.1.2.3", "Bearer abc", 401),
        ("10.1.2.3", "ip", 403),
        ("127.0.0.0/8", "ip", 200),
    ] {
        let [java, zab] = both.each_ref().map(|server| {
            protect_root(&clients, server, network);
            get_as(server, &format!("Authorization: {credentials}\r\n"), SNAPSHOT)
        });
        assert_eq!((zab.status, zab.text()), (expected, java.text()), "{credentials}");
        assert_eq!(java.status, expected, "{credentials}");
    }
}

#[test]
fn open_root_and_forwarded_address_give_no_access() {
    let zab = standalone("admin-open", Zab, ENABLED);
    let address = zab.admin_address().unwrap();
    let statuses = |headers| {
        let requests = ["GET /commands/snapshot", "POST /commands/restore"];
        requests.map(|request| send(address, request, headers, &[]).status)
    };
    assert_eq!(statuses(""), [401, 401]);
    assert_eq!(statuses("Authorization: digest any:one\r\n"), [403, 403]);
    assert_eq!(statuses("Authorization: ip\r\n"), [403, 403]);
    protect_root(&Clients::new().unwrap(), &zab, "10.1.2.3");
    assert_eq!(statuses("Authorization: ip\r\nX-Forwarded-For: 10.1.2.3\r\n"), [403, 403]);
}

#[test]
fn command_outside_the_whitelist_needs_credentials() {
    let server = &standalone("admin-whitelist", Zab, "4lw.commands.whitelist=wchp\n");
    for command in ["connections", "dump", "watches", "crst", "orst", "srst", "stmk?traceMask=1"] {
        assert_eq!(get(server, command).status, 401, "{command}");
    }
    assert_eq!(get(server, "gtmk").json()["tracemask"], 306);
    for command in ["connections", "dump", "watches", "crst", "orst", "srst", "stmk?traceMask=1"] {
        assert_eq!(get_as(server, AS_SUPERUSER, command).status, 200, "{command}");
    }
    for command in ["watches_by_path", "watch_summary", "stats", "monitor", "configuration"] {
        assert_eq!(get(server, command).status, 200, "{command}");
    }
}

#[test]
fn secrets_appear_in_no_response() {
    let lines = "# the password was swordfish\nplugin.password=swordfish\nplugin.color=green\n";
    let zab = standalone("admin-secrets", Zab, lines);
    let commands = ["conf", "envi", "icfg", "sysp"].map(|it| get(&zab, it).text().to_owned());
    let words = ["conf", "envi"].map(|word| zab.four_letter_word(word).unwrap());
    for text in commands.iter().chain(&words) {
        assert!(!text.contains("swordfish") && !text.contains("lK75jTN"), "{text}");
    }
    assert!(commands[2].contains("plugin.color=green\\n"), "{}", commands[2]);
    assert!(commands[3].contains("\"zookeeper.plugin.color\" : \"green\""), "{}", commands[3]);
}
