//! Tests what one user can learn about the znodes of another.

use client::{Acl, CreateMode, Error, Watch};
use jute::ErrorCode;
use jute::event::AddWatchMode;
use testkit::wait::block_on;

use super::{OPEN, as_superuser, connect, create, with_superuser};
use crate::server::Server;

const PRIVATE: &str = "addauth digest owner:password
create /open
create /open/public
create /team x auth::cdrwa
create /team/heron
create /team/heron/egret
get -w /team/heron/egret
create /gone x auth::cdrwa
create /gone/heron
deleteall /gone
create /gone
";

#[test]
fn clients_are_shown_only_to_those_who_may_see_clients_and_paths() {
    let enforced = format!("{OPEN}\nenforce.auth.enabled=true\nenforce.auth.schemes=digest");
    for settings in ["", "4lw.commands.whitelist=srvr,cons", &enforced] {
        let server = Server::start(&with_superuser(settings));
        for command in [&["top"][..], &["history", "/"]] {
            assert!(server.run(command).failure(5).contains("only the superuser may see clients"));
        }
        as_superuser(&server, &["history", "/"]).success();
    }
}

#[test]
fn caller_sees_only_the_paths_that_it_may_list() {
    let server = Server::start(&with_superuser(OPEN));
    server.shell(PRIVATE).success();
    as_superuser(&server, &["create", "-p", "/zookeeper/users/heron"]).success();
    let history = server.run(&["history", "-r", "/"]).success();
    assert!(history.contains("/open/public") && !history.contains("heron"), "{history}");
    assert!(server.run(&["history", "/team/heron/egret", "--json"]).json().is_empty());
    let mut owner = server.command(&["history", "-r", "/", "--user=owner", "--digest"]);
    let history = crate::command::run(owner.env("ZABCLI_PASSWORD", "password"), b"").success();
    assert!(history.contains("/team/heron/egret"), "{history}");
    assert!(as_superuser(&server, &["history", "-r", "/"]).success().contains("/gone/heron"));

    let address = server.address.parse().unwrap();
    block_on(async {
        let owner = connect(&server.address, "owner").await;
        create(&owner, "/team/heron/lock", CreateMode::Ephemeral).await;
        owner.exists("/gone/heron", Watch::No).await.unwrap();
        let report = testkit::raw_client::http_get(address, api::top::TOP_PATH).unwrap();
        assert!(report.contains("/team/*") && !report.contains("/team/heron"), "{report}");
        assert!(!report.contains(r#""exists","path":"/gone/heron""#), "{report}");
    });
}

/// The test of the isolation that `docs/guarantees.md` promises.
#[test]
fn other_user_learns_only_that_a_path_exists_and_aggregate_counts() {
    let server = Server::start("");
    server.shell(PRIVATE).success();
    block_on(async {
        let config = client::Config::new(&server.address);
        let (other, mut events) = client::Client::connect(config).await.unwrap();
        other.add_auth("digest", b"other:password").await.unwrap();
        other.add_watch("/", AddWatchMode::PersistentRecursive).await.unwrap();
        let results = [
            other.get_data("/team", Watch::No).await.map(drop),
            other.exists("/team", Watch::No).await.map(drop),
            other.get_children("/team", Watch::No).await.map(drop),
            other.get_acl("/team").await.map(drop),
            other.set_data("/team", b"", -1).await.map(drop),
            other.set_acl("/team", &[Acl::OPEN], -1).await.map(drop),
            other.create("/team/a", b"", &[Acl::OPEN], CreateMode::Persistent).await.map(drop),
            other.delete("/team/heron", -1).await,
        ];
        for result in results {
            assert!(matches!(result, Err(Error::Zookeeper(ErrorCode::NoAuth))), "{result:?}");
        }
        let script = "addauth digest owner:password\ncreate /team/b x auth::cdrwa\nset /open x\n";
        server.shell(script).success();
        loop {
            let event = format!("{:?}", events.recv().await.unwrap());
            assert!(!event.contains("/team"), "{event}");
            if event.contains("/open") {
                break;
            }
        }
    });
}
