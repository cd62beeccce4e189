//! Data that was restored from another `ZabCluster`, usually one in another namespace.
//!
//! Such data has the original's ensemble id and member addresses. A server that used them would
//! connect to the original, and could take the place of the member with its id. So the server
//! waits, and connects to no peer, until the operator assigns a new ensemble id.

use std::collections::BTreeMap;

use membership::Members;
use store::provenance::{self, Provenance};

use super::directives::Restore;
use super::load::Config;

/// The variable in which the operator passes the namespace of the pod.
const NAMESPACE: &str = "ZAB_SERVER_NAMESPACE";

/// The action that a server takes depending on where its data came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Start,
    Wait,
    Reassign(Restore),
}

/// Gives restored data its new ensemble id, if the operator has assigned one. Returns whether the
/// server must wait for that assignment.
///
/// # Errors
/// If the data directory cannot be written.
pub(crate) fn must_wait(
    config: &Config,
    environment: &BTreeMap<String, String>,
) -> Result<bool, store::Error> {
    let (Some(directives), Some(listed)) = (config.directives, &config.ensemble.members) else {
        return Ok(false);
    };
    let (data_dir, log_dir) = (&config.process.data_dir, &config.process.data_log_dir);
    let namespace = environment.get(NAMESPACE).map(String::as_str).filter(|it| !it.is_empty());
    // The hosts of a site do not show its namespace, so the operator names it.
    if config.directive("namespace").zip(namespace).is_some_and(|(listed, own)| listed != own) {
        return Ok(true);
    }
    match decide(listed, namespace, &Provenance::read(data_dir), directives.restore) {
        Action::Start => Ok(false),
        Action::Wait => Ok(true),
        Action::Reassign(restore) => {
            provenance::reassign(data_dir, log_dir, restore.to, listed.configuration().text)?;
            tracing::info!(ensemble = %restore.to, "assigned a new ensemble id to restored data");
            Ok(false)
        }
    }
}

fn decide(
    listed: &Members,
    namespace: Option<&str>,
    found: &Provenance,
    restore: Option<Restore>,
) -> Action {
    let Some(here) = peers_service(listed) else { return Action::Start };
    // The ConfigMap was restored too, and the operator has not rewritten it yet.
    if namespace.is_some_and(|namespace| namespace != here.1) {
        return Action::Wait;
    }
    let saved = found.members.as_ref().and_then(|text| Members::read(text).ok());
    if saved.as_ref().and_then(peers_service).is_none_or(|there| there == here) {
        return Action::Start;
    }
    // Data from the copy's own epochs or later ones would win an election against the copy.
    let applies = |restore: &Restore| {
        found.epoch < restore.epoch
            && found.ensemble.is_none_or(|id| Some(id) == restore.from || id == restore.to)
    };
    restore.filter(applies).map_or(Action::Wait, Action::Reassign)
}

/// Returns the Service and the namespace if all hosts have the form
/// `<pod>.<service>.<namespace>.svc` and agree on both.
fn peers_service(members: &Members) -> Option<(&str, &str)> {
    let addresses = members.servers().values().flat_map(|member| &member.addresses);
    let mut services = addresses.map(|address| {
        let (_pod, rest) = address.host.strip_suffix(".svc")?.split_once('.')?;
        rest.split_once('.')
    });
    let first = services.next()??;
    services.all(|service| service == Some(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use store::EnsembleId;
    use zab::Epoch;

    use super::*;

    const RESTORE: Restore =
        Restore { from: Some(EnsembleId(1)), to: EnsembleId(2), epoch: Epoch(10_005) };

    fn lines(domain: &str) -> String {
        format!("server.1=x-0.{domain}:2888:3888;2181\nserver.2=x-1.{domain}:2888:3888;2181")
    }

    fn data(domain: &str, id: u128, epoch: u32) -> Provenance {
        let (ensemble, members) = (Some(EnsembleId(id)), Some(lines(domain).into()));
        Provenance { ensemble, members, epoch: Epoch(epoch) }
    }

    fn action(namespace: &str, found: &Provenance, restore: Option<Restore>) -> Action {
        let listed = Members::read(lines("x-peers.new.svc").as_bytes()).unwrap();
        decide(&listed, Some(namespace), found, restore)
    }

    #[test]
    fn restored_data_waits_for_a_directive_that_names_its_ensemble_and_a_later_epoch() {
        for domain in ["x-peers.old.svc", "y-peers.new.svc"] {
            assert_eq!(action("new", &data(domain, 1, 5), None), Action::Wait);
            assert_eq!(action("new", &data(domain, 7, 5), Some(RESTORE)), Action::Wait);
            assert_eq!(action("new", &data(domain, 1, 10_005), Some(RESTORE)), Action::Wait);
            // A crash between the two writes leaves the new id, 2, with the old members.
            for id in [1, 2] {
                let action = action("new", &data(domain, id, 5), Some(RESTORE));
                assert_eq!(action, Action::Reassign(RESTORE));
            }
        }
    }

    #[test]
    fn data_of_this_namespace_or_from_outside_kubernetes_is_left_alone() {
        for domain in ["x-peers.new.svc", "x-peers.new.svc.cluster.local", "example.com"] {
            assert_eq!(action("new", &data(domain, 1, 5), Some(RESTORE)), Action::Start);
        }
    }

    #[test]
    fn member_list_of_another_namespace_is_not_used_even_without_data() {
        let empty = Provenance { ensemble: None, members: None, epoch: Epoch(0) };
        assert_eq!(action("other", &empty, Some(RESTORE)), Action::Wait);
        assert_eq!(action("new", &empty, None), Action::Start);
    }
}
