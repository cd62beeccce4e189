//! Keeps a restart from taking a voter off a cordoned node that has its volume. The new pod could
//! not return to that node.

use k8s_openapi::api::core::v1::PodSpec;
use serde::Deserialize as _;

use crate::model::reasons::Reason;
use crate::observed::nodes::Unread;
use crate::observed::server::Server;
use crate::plan::context::PlanContext;
use crate::plan::step::PlanBuilder;
use crate::plan::timing;

/// Whether the restart of `server` on the target revision waits. One that moves it to other nodes
/// does not, and neither does the restart of a server that is not healthy.
pub fn blocks_restart(context: &PlanContext<'_>, server: &Server) -> bool {
    let inventory = context.inventory;
    let nodes = &context.inventory.nodes;
    if !server.is_up() || server.is_flapping() {
        return false;
    }
    let Some(name) = server.node() else { return false };
    let is_unknown = matches!(nodes.unread, Some(Unread::Failed(_)));
    let Some(node) = nodes.all.get(name) else {
        return is_unknown && inventory.has_condition_reason(Reason::NodeCordoned);
    };
    let is_bound = server.claims(inventory).any(|(_, it)| nodes.on_cordoned.contains(&it.uid));
    let may_be_bound = is_bound || (is_unknown && node.is_cordoned());
    if !may_be_bound {
        return false;
    }
    let template = context.target.pod_template(&context.desired.name, &server.member.zone);
    let pod = PodSpec::deserialize(&template["spec"]).unwrap_or_default();
    node.admits(name, &pod) && !node.is_available_to(&pod)
}

/// Reports that the restart of `server` waits.
pub fn report(server: &Server, builder: &mut PlanBuilder) {
    let message = format!(
        "{} needs a restart, but could not start again: its volume is on node {}, which is \
         cordoned. Uncordon the node, or replace the volume.",
        timing::display_name(server),
        server.node().unwrap_or_default()
    );
    builder.wait_for_server(server, Reason::NodeCordoned, message);
}
