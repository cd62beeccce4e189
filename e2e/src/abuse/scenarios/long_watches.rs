//! The `long-watches` scenario: watches on very long paths that do not exist.

use anyhow::Result;
use jute::OpCode;
use jute::request::ReadRequest;

use crate::abuse::abusive_client::{AbusiveClient, MEGABYTE, request};
use crate::abuse::scenario::{Length, Scenario, Target};
use crate::abuse::tally::Tally;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "long-watches",
    summary: "1,500 watches on missing znodes with 1 MB names",
    description: "A watch on a missing znode stores its path for as long as the session lasts. \
                  The server must close the connection before it runs out of memory.",
    length: Length::Long,
    run: |target| Box::pin(run(target)),
};

async fn run(target: Target) -> Result<Tally> {
    let mut client = AbusiveClient::open(target.leader).await?;
    let name = "x".repeat(MEGABYTE - 100);
    let mut responses = Tally::default();
    // Send in batches, to bound the memory of this client.
    for first in (0..1_500).step_by(50) {
        let watch = |number: u32| {
            let path = format!("/{number:04}{name}");
            request(OpCode::Exists, &ReadRequest { path: path.as_str().into(), watch: true })
        };
        let watches: Vec<_> = (first..first + 50).map(watch).collect();
        responses.add(&client.pipeline(&watches).await);
        if responses.has_ended() {
            break;
        }
    }
    Ok(responses)
}
