//! `omma erase-deleted`: erases deleted data from the disks of all shard nodes.

use omma_client::proto::{GetErasureResponse, NodeErasure};
use serde_json::json;

use super::Context;
use super::cluster::poll_until_done;
use crate::exit::CliError;
use crate::text::format_count;

/// What to tell a user after a purge.
pub(super) const ERASURE_NOTE: &str =
    "The nodes are erasing it from their disks. To wait until it is gone, run `omma erase-deleted`.";

pub(crate) async fn run(context: &Context) -> Result<(), CliError> {
    let omma = context.connect().await?;
    // List them first: a collection that is purged later on may not be covered by this erasure.
    let deleted_collections = omma.list_deleted_collections().await?;
    let erasure_id = omma.erase_deleted_data().await?;

    let node_count = std::cell::Cell::new(0);
    poll_until_done(async || {
        let erasure = omma.get_erasure(erasure_id).await?;
        node_count.set(erasure.nodes.len() as u64);
        describe_progress(&erasure)
    })
    .await?;

    let retained: Vec<&str> = deleted_collections.iter().map(|deleted| &*deleted.name).collect();
    let render_json = || {
        json!({
            "erasure_id": erasure_id,
            "node_count": node_count.get(),
            "retained_collections": retained,
        })
    };
    let render_text = || describe_result(node_count.get(), &retained);
    context.output.print_result(render_json, render_text)
}

/// Describes what the nodes are doing, or returns `None` once all are done. Fails if only unreachable nodes are left.
fn describe_progress(erasure: &GetErasureResponse) -> Result<Option<String>, CliError> {
    if erasure.done {
        return Ok(None);
    }

    let unfinished = erasure.nodes.iter().filter(|node| !node.done);
    let (working, unreachable): (Vec<&NodeErasure>, Vec<_>) = unfinished.partition(|node| node.reachable);
    if let Some(first) = working.first() {
        let nodes = format_count(working.len() as u64, "node", "nodes");
        return Ok(Some(format!(
            "Erasing on {nodes}. {}: {}",
            first.address, first.activity
        )));
    }

    let addresses: Vec<&str> = unreachable.iter().map(|node| &*node.address).collect();
    Err(CliError::Failed(format!(
        "the erasure is complete except on these unreachable nodes: {}. Each erases its disk when it returns; run this \
         command again to confirm. If a node is gone for good, destroy its disk, and run `omma cluster remove`",
        addresses.join(", ")
    )))
}

fn describe_result(node_count: u64, retained_collections: &[&str]) -> String {
    let mut text = format!(
        "Erased the deleted data on {}. Backups keep it until they are pruned.",
        format_count(node_count, "node", "nodes")
    );
    for name in retained_collections {
        text += &format!(
            "\nThe deleted collection {name} is kept for undeleting. To erase it, run `omma collection purge -c {name}`."
        );
    }
    text
}
