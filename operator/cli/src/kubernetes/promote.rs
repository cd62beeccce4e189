//! Builds the request to promote a standby. The operator checks the source and decides when the
//! promotion is safe.

use anyhow::Result;
use serde_json::json;

use super::change::{self, Change, Goal, refusal};
use super::ensemble::Ensemble;

#[derive(Debug, clap::Args)]
#[group(id = "promotion")]
pub(crate) struct Request {
    /// Promote even if the source may still run, or a server of the standby cannot be checked
    #[arg(long)]
    force: bool,
    /// Withdraw a request that the operator has not carried out yet
    #[arg(long, conflicts_with = "force")]
    cancel: bool,
}

pub(super) fn change(ensemble: &Ensemble, request: &Request) -> Result<Change> {
    let Some(standby) = &ensemble.status.standby else {
        let problem = "is not a standby. Only an ensemble that was created with \
                       spec.bootstrap.fromZooKeeper can be promoted";
        return Err(refusal(ensemble, problem));
    };
    if !ensemble.status.is_standby() {
        return match request.cancel {
            true => Err(refusal(ensemble, "is already promoted, and that cannot be undone")),
            false => Ok(Change::new(None, json!({}), Goal::Promoted)),
        };
    }
    let source = &standby.source;
    if ensemble.stored_spec["bootstrap"]["fromZooKeeper"].is_null() {
        let problem = format!(
            "follows {source}, but its spec no longer says so. Add spec.bootstrap.fromZooKeeper again"
        );
        return Err(refusal(ensemble, &problem));
    }
    // Both fields are always written, so that an earlier `force` does not apply to this request.
    let fields = json!({ "promote": !request.cancel, "force": request.force });
    let spec = json!({ "bootstrap": { "fromZooKeeper": fields } });
    if request.cancel {
        return Ok(Change::new(None, spec, Goal::PromotionCancelled));
    }
    change::ensure_running(ensemble)?;
    let (when, warning) = match request.force {
        false => ("as soon as its source is stopped", None),
        true => (
            "without proof that its source is stopped",
            Some("with --force, a source that still runs continues as a second ensemble"),
        ),
    };
    let question =
        format!("Promote {ensemble} {when}? The source is {source}. This cannot be undone.");
    let change = Change::new(Some(question), spec, Goal::Promoted);
    Ok(Change { warning: warning.map(str::to_owned), ..change })
}

#[cfg(test)]
mod tests {
    use super::super::change::Outcome;
    use super::super::ensemble::tests::{example, set_condition};
    use super::*;
    use crate::exit::Code;

    const PROMOTE: Request = Request { force: false, cancel: false };
    const CANCEL: Request = Request { force: false, cancel: true };

    fn standby(phase: &str, ready: &str, reason: &str) -> Ensemble {
        example(|object| {
            let source = json!({ "servers": [{ "id": 1, "host": "zk" }], "force": true });
            object["spec"]["bootstrap"] = json!({ "fromZooKeeper": source });
            object["status"]["standby"] = json!({ "phase": phase, "source": "zk:2888" });
            set_condition(object, "Ready", ready, reason);
        })
    }

    #[test]
    fn promotion_asks_clears_an_earlier_force_and_waits_for_the_source_to_stop() {
        let following = standby("Following", "True", "Standby");
        let Change { question, spec, goal, .. } = change(&following, &PROMOTE).unwrap();
        assert!(question.unwrap().contains("as soon as its source is stopped"));
        assert_eq!(spec["bootstrap"]["fromZooKeeper"], json!({ "promote": true, "force": false }));
        for waiting in [
            following,
            standby("Following", "False", "PromotionRefused"),
            standby("Promoted", "False", "MembersChange"),
        ] {
            assert_eq!(goal.outcome(&waiting), Outcome::Pending);
        }
        assert!(matches!(goal.outcome(&standby("Promoted", "True", "Ready")), Outcome::Reached(_)));
    }

    #[test]
    fn promotion_can_be_cancelled_until_a_server_is_chosen() {
        let detaching = standby("Detaching", "False", "Promoting");
        let Change { question, goal, .. } = change(&detaching, &CANCEL).unwrap();
        assert_eq!((question, goal.outcome(&detaching)), (None, Outcome::Pending));
        let following = standby("Following", "True", "Standby");
        assert!(matches!(goal.outcome(&following), Outcome::Reached(_)));
        let promoting = standby("Promoting", "False", "Promoting");
        assert!(matches!(goal.outcome(&promoting), Outcome::Failed(_)));
        let error = change(&standby("Promoted", "True", "Ready"), &CANCEL).unwrap_err();
        assert_eq!(Code::of(&error), Code::Conflict);
    }

    #[test]
    fn ordinary_ensemble_is_not_promoted() {
        let error = change(&example(|_| ()), &PROMOTE).unwrap_err();
        assert!(error.to_string().contains("is not a standby"), "{error}");
    }
}
