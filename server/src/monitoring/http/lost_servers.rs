//! Answers the requests of [`api::lost_servers`].

use std::time::Duration;

use api::lost_servers::{Query, format_response};
use tokio::time::{Instant, sleep_until};

use crate::monitoring::status::ServerStatus;

/// How often an open request reads the status. It equals the default heartbeat interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the response as soon as it differs from the known one, or when the wait has ended.
pub(super) async fn answer<E, F: Future<Output = Result<ServerStatus, E>>>(
    query: Query<'_>,
    status: impl Fn() -> F,
) -> Result<String, E> {
    let deadline = Instant::now() + query.wait;
    loop {
        let lost = describe(&status().await?);
        if lost != query.known || Instant::now() >= deadline {
            return Ok(lost + "\n");
        }
        sleep_until(deadline.min(Instant::now() + CHECK_INTERVAL)).await;
    }
}

fn describe(status: &ServerStatus) -> String {
    let (Some(live), Some(members)) = (&status.live_learners, &status.members) else {
        return format_response(None);
    };
    let lost = members.servers().keys().filter(|id| **id != status.server && !live.contains(id));
    format_response(Some(lost.map(|id| id.0).collect()))
}

#[cfg(test)]
mod tests {
    use zab::ServerId;

    use super::*;
    use crate::monitoring::status::tests::{leader, looking};

    fn hearing(ids: &[u8]) -> ServerStatus {
        let live = ids.iter().map(|id| ServerId((*id).into()));
        ServerStatus { live_learners: Some(live.collect()), ..leader() }
    }

    #[test]
    fn only_a_leader_with_a_quorum_names_lost_members() {
        let responses = [hearing(&[1, 2, 4]), hearing(&[2]), looking()].map(|it| describe(&it));
        assert_eq!(responses, ["none", "1,4", "unknown"]);
    }

    #[tokio::test(start_paused = true)]
    async fn request_stays_open_until_a_change_or_the_end_of_its_wait() {
        for (query, response, after_ms) in [
            ("", "none\n", 0),
            ("known=4&wait_ms=30000", "none\n", 0),
            ("known=none&wait_ms=250", "none\n", 250),
            ("known=none&wait_ms=30000", "4\n", 20_000),
        ] {
            let start = Instant::now();
            let live = || if start.elapsed().as_secs() < 20 { &[1, 2, 4][..] } else { &[1, 2] };
            let status = || async { Ok::<_, ()>(hearing(live())) };
            let body = answer(Query::parse(query).unwrap(), status).await.unwrap();
            assert_eq!((body.as_str(), start.elapsed().as_millis()), (response, after_ms));
        }
    }
}
