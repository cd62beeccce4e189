//! The `long-lists` scenario: watch events on a znode with a large ACL.

use anyhow::Result;
use jute::OpCode;
use jute::data::permission;
use jute::request::{CreateRequest, GivenAcl, GivenId, SetDataRequest};

use crate::abuse::abusive_client::{AbusiveClient, request, watch_recursively};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::{Received, Tally};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "long-lists",
    summary: "5,000 pipelined writes to a znode with 2,500 ACL entries, under 50 recursive watches",
    description: "Every change requires an ACL check for every watcher, and the ACL can have \
                  thousands of entries.",
    length: Length::Long,
    run: |target| Box::pin(run(target)),
};

async fn run(target: Target) -> Result<Tally> {
    let watch = watch_recursively("/");
    for mut watcher in AbusiveClient::open_many(target.leader, 50).await? {
        watcher.call_ok(&watch).await?;
        tokio::spawn(async move { while watcher.receive().await != Received::Closed {} });
    }
    // The matching entry comes last, so each check scans the whole ACL.
    let others = (0..2_500).map(|number| format!("10.0.{}.{}", number / 250, number % 250));
    let addresses: Vec<_> = others.chain(["127.0.0.0/8".to_owned()]).collect();
    let ids = addresses.iter().map(|it| GivenId { scheme: "ip".into(), id: it.as_str().into() });
    let acl = Some(ids.map(|id| GivenAcl { perms: permission::ALL, id }).collect());
    let create = CreateRequest { path: "/hostile".into(), data: Some(b""), acl, flags: 0 };
    let mut writer = AbusiveClient::open(target.leader).await?;
    writer.call_ok(&request(OpCode::Create, &create)).await?;
    let record = SetDataRequest { path: "/hostile".into(), data: Some(b""), version: -1 };
    let write = request(OpCode::SetData, &record);
    Ok(writer.pipeline(&vec![write; 5_000]).await)
}
