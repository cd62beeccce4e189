//! The `VotersOnSeparateNodes` condition. It can be false because spreading is only a scheduling
//! preference.

use std::collections::BTreeMap;

use super::finding::{Finding, unknown_finding};
use crate::model::quorum::majority;
use crate::model::reasons::{ConditionStatus, ConditionType, Reason};
use crate::plan::Report;

const TYPE: ConditionType = ConditionType::VotersOnSeparateNodes;

/// Evaluates `VotersOnSeparateNodes`.
pub(super) fn separate(report: &Report) -> Finding {
    let voters = report.all_servers().filter(|server| server.has_vote);
    let voters = voters.map(|server| (server.member.pod.as_str(), server.node()));
    unknown_finding(TYPE, report).unwrap_or_else(|| evaluate(&voters.collect::<Vec<_>>()))
}

/// Evaluates the condition from each voter's pod name and node, if it is scheduled.
pub fn evaluate(voters: &[(&str, Option<&str>)]) -> Finding {
    let mut by_node: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (pod, node) in voters.iter().filter_map(|(pod, node)| Some((*pod, (*node)?))) {
        by_node.entry(node).or_default().push(pod);
    }
    by_node.retain(|_, pods| pods.len() > 1);
    let Some(most) = by_node.values().map(Vec::len).max() else {
        return Finding::new(
            TYPE,
            ConditionStatus::True,
            Reason::SeparateNodes,
            "No two voters share a node.",
        );
    };
    let shared = by_node.iter().map(|(node, pods)| format!("{} on {node}", pods.join(", ")));
    let risk = match voters.len() - most < majority(voters.len()) {
        true => "The loss of one node can break the quorum.",
        false => "A majority survives the loss of any one node.",
    };
    let message = format!(
        "Voters share a node: {}. {risk} To move a voter, add a node and delete its pod while all \
         others are ready; if its volume is local to the node, run kubectl zab replace instead.",
        shared.collect::<Vec<_>>().join("; ")
    );
    Finding::new(TYPE, ConditionStatus::False, Reason::SharedNode, message)
}
