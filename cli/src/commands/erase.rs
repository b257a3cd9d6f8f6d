//! `omma erase-deleted`: erases deleted data from the disks of all shard nodes.

use std::collections::BTreeMap;

use omma_cli_common::text::format_count;
use omma_client::proto::{Collection, GetErasureResponse, NodeErasure};
use omma_client::{ClientError, Omma, ReadOptions};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use serde_json::json;

use super::cluster::poll_until_done;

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
    // The erasure has succeeded even if this fails, as it does for a key without the `read` role.
    let warn = |error: &ClientError| print_note(format!("omma: subscriptions were not checked: {error}"));
    let subscriptions = find_retaining_subscriptions(&omma).await.inspect_err(warn).ok();
    let render_json = || {
        json!({
            "erasure_id": erasure_id,
            "node_count": node_count.get(),
            "retained_collections": retained,
            "retained_subscriptions": subscriptions.as_ref().map(|found| &found.with_embedding),
            "change_feeds": subscriptions.as_ref().map(|found| &found.feeds),
        })
    };
    let render_text = || describe_result(node_count.get(), &retained, subscriptions.as_ref());
    context.output.print_result(render_json, render_text)
}

/// The names of the subscriptions that keep something of deleted images, by collection.
#[derive(Default)]
struct RetainingSubscriptions {
    /// Those that were created from an image that is now deleted.
    with_embedding: BTreeMap<String, Vec<String>>,
    /// Those that report removals, whose events have the IDs of deleted images.
    feeds: BTreeMap<String, Vec<String>>,
}

async fn find_retaining_subscriptions(omma: &Omma) -> Result<RetainingSubscriptions, ClientError> {
    let mut found = RetainingSubscriptions::default();
    for Collection { name, .. } in omma.list_collections().await? {
        let mut subscriptions = omma.list_subscriptions(&name).await?;
        for feed in subscriptions.iter().filter(|subscription| subscription.report_removals) {
            found.feeds.entry(name.clone()).or_default().push(feed.name.clone());
        }

        subscriptions.retain(|subscription| !subscription.image_id.is_empty());
        if !subscriptions.is_empty() {
            // A collection has no more subscriptions than a batch may have IDs.
            let ids = subscriptions.iter().map(|s| s.image_id.clone()).collect();
            let images = omma.batch_get_images(&name, ids, &ReadOptions::default()).await?;
            subscriptions.retain(|subscription| images.iter().all(|image| image.id != subscription.image_id));
        }
        for subscription in subscriptions {
            found
                .with_embedding
                .entry(name.clone())
                .or_default()
                .push(subscription.name);
        }
    }
    Ok(found)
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
        "the erasure is complete except on these unreachable nodes: {}. Each erases its disk when it returns; once \
         `omma status` shows it as up, run this command again to confirm. If a node is gone for good, destroy its \
         disk, and run `omma cluster remove`. A read replica is removed automatically, and no longer counts here",
        addresses.join(", ")
    )))
}

fn describe_result(node_count: u64, collections: &[&str], subscriptions: Option<&RetainingSubscriptions>) -> String {
    let mut text = format!(
        "Erased the deleted data on {}. Backups keep it until they are pruned.",
        format_count(node_count, "node", "nodes")
    );
    for name in collections {
        text += &format!(
            "\nThe deleted collection {name} is kept for undeleting. To erase it, run `omma collection purge -c {name}`."
        );
    }
    for (collection, names) in subscriptions.into_iter().flat_map(|found| &found.with_embedding) {
        text += &format!(
            "\nThese subscriptions keep the ID and the embedding of a deleted image: {}. Delete each with \
             `omma subscription delete NAME -c {collection}`, and run this command again.",
            names.join(", ")
        );
    }
    for (collection, names) in subscriptions.into_iter().flat_map(|found| &found.feeds) {
        text += &format!(
            "\nThese change feeds of {collection} keep the IDs of deleted images until their retention ends: {}.",
            names.join(", ")
        );
    }
    text
}
