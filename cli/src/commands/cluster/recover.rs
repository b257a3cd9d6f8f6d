//! `omma cluster recover`: recovery from quorum loss.

use omma_cli_common::text::format_thousands;
use omma_client::Omma;
use omma_client::proto::{RecoverClusterRequest, RecoverClusterResponse, RecoveryAction, RecoveryState};
use omma_common::ids::METADATA_GROUP;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use omma_terminal::table::{Column, Table};
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// Confirm that these nodes are permanently lost, and recover without them. The dry run prints their IDs.
    #[arg(long, value_delimiter = ',', value_name = "ID,…")]
    lost_nodes: Vec<u64>,
    /// Recreate shard groups that have no surviving replica as empty groups. All of their images are lost.
    #[arg(long, requires = "lost_nodes")]
    recreate_lost_groups: bool,
}

pub(super) async fn run(context: &Context, omma: &Omma, args: RecoverArgs) -> Result<(), CliError> {
    if !args.lost_nodes.is_empty() {
        print_note("If this command is interrupted or times out, run it again.");
    }
    let request = RecoverClusterRequest {
        lost_node_ids: args.lost_nodes,
        recreate_lost_groups: args.recreate_lost_groups,
    };
    let report = omma.recover_cluster(request).await?;

    let render_text = || {
        let mut sections = vec![node_table(&report), group_table(&report), conclusion(&report)];
        sections.extend(report.warnings.iter().map(|warning| format!("Warning: {warning}.")));
        sections.join("\n\n")
    };
    context.output.print_result(|| json!(report), render_text)
}

fn node_table(report: &RecoverClusterResponse) -> String {
    let mut table = Table::new(&["node", "address", "zone", "state"].map(Column::left));
    for (nodes, state) in [(&report.surviving_nodes, "up"), (&report.lost_nodes, "missing")] {
        for node in nodes {
            table.add_row([
                node.node_id.to_string(),
                node.address.clone(),
                node.zone.clone(),
                state.to_owned(),
            ]);
        }
    }
    table.render().trim_end().to_owned()
}

fn group_table(report: &RecoverClusterResponse) -> String {
    let mut table = Table::new(&[
        Column::left("group"),
        Column::left("voters up"),
        Column::right("images"),
        Column::right("unapplied entries"),
        Column::left("action"),
    ]);
    for group in &report.groups {
        let node = report.surviving_nodes.iter().find(|node| node.node_id == group.node_id);
        let address = node.map_or("", |node| &node.address);
        let action = match group.action() {
            RecoveryAction::Keep | RecoveryAction::Unspecified => "none: it has a quorum".to_owned(),
            RecoveryAction::ForceQuorum => format!("continue from {address}"),
            RecoveryAction::Recreate => "recreate EMPTY: no replica survives".to_owned(),
        };
        let (name, images) = match group.group_id {
            METADATA_GROUP => ("metadata".to_owned(), String::new()),
            id => (id.to_string(), format_thousands(group.image_count)),
        };
        let voters = format!("{} of {}", group.surviving_voter_count, group.voter_count);
        table.add_row([
            name,
            voters,
            images,
            format_thousands(group.unapplied_entry_count),
            action,
        ]);
    }
    table.render().trim_end().to_owned()
}

fn conclusion(report: &RecoverClusterResponse) -> String {
    match report.state() {
        RecoveryState::NotNeeded | RecoveryState::Unspecified => {
            "Every group has a quorum, so there is nothing to recover.".to_owned()
        }
        RecoveryState::Needed | RecoveryState::Interrupted if report.lost_nodes.is_empty() => {
            "No node is missing, so there is none to declare lost. Replicas may still be starting: repeat this dry run.\n\
             If the result stays the same, stop a node whose log reports damaged data, and repeat it again."
                .to_owned()
        }
        RecoveryState::Needed => format!(
            "This was a dry run. If the missing nodes can be started with their data, do that instead: it loses nothing.\n\
             After a recovery, ACKNOWLEDGED WRITES MAY BE MISSING, and those nodes can never rejoin with their data.\n\
             To recover without them, run:\n\n    {}",
            confirmation_command(report)
        ),
        RecoveryState::Interrupted => format!(
            "A recovery has not finished, and the cluster is unavailable until it does. To finish it, run:\n\n    {}",
            confirmation_command(report)
        ),
        RecoveryState::Completed => format!(
            "The cluster is recovered, and its ID is now {id}.\n\
             Acknowledged writes that only the lost nodes had are missing: send recent writes again.\n\
             Take a backup, and replace the lost nodes with empty ones. `omma status` shows when the cluster is healthy.\n\
             Running coordinators will not use the lost nodes. Give all others this flag (Helm: coordinator.clusterId):\n\
             \n    --cluster-id {id}",
            id = report.cluster_id
        ),
    }
}

fn confirmation_command(report: &RecoverClusterResponse) -> String {
    let ids: Vec<String> = report.lost_nodes.iter().map(|node| node.node_id.to_string()).collect();
    let mut command = format!("omma cluster recover --lost-nodes {}", ids.join(","));
    let has_lost_groups = report
        .groups
        .iter()
        .any(|group| group.action() == RecoveryAction::Recreate);
    if has_lost_groups {
        command.push_str(" --recreate-lost-groups");
    }
    command
}

#[cfg(test)]
mod tests {
    use omma_client::proto::RecoveryNode;

    use super::*;

    #[test]
    fn a_dry_run_prints_a_command_only_if_nodes_are_missing() {
        for state in [RecoveryState::Needed, RecoveryState::Interrupted] {
            let mut report = RecoverClusterResponse::default();
            report.set_state(state);
            assert!(!conclusion(&report).contains("--lost-nodes"));

            report.lost_nodes.push(RecoveryNode {
                node_id: 42,
                ..Default::default()
            });
            assert!(conclusion(&report).ends_with("--lost-nodes 42"));
        }
    }
}
