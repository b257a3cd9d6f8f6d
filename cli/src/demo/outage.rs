//! Kills a node, watches searches and writes meanwhile, and waits until all replicas are equal again.

use std::time::Duration;

use omma_client::proto::{Consistency, GetClusterStatusResponse, WriteEffect};
use omma_client::{ClientError, Omma, ReadOptions, image_from_content};
use omma_common::limits::MAX_IDS;
use omma_common::shutdown::{self, Shutdown};
use omma_sync::PictureFile;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::attributes::attributes;
use super::cluster::{Cluster, all_equal, has_leaders, is_ready};
use super::probe::{Gaps, probe};
use crate::exit::CliError;
use crate::output::Output;
use crate::text::{count, duration};

/// Longest time until the groups of a dead leader have a new one. Elections take far less.
const ELECTION_BOUND: Duration = Duration::from_secs(60);
/// Longest time until a restarted node has caught up.
const CATCH_UP_BOUND: Duration = Duration::from_secs(180);
/// How long searches are watched before the kill and after the elections.
const WATCH: Duration = Duration::from_millis(700);
/// A search that takes longer than this counts as failed, and is sent again.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Outage {
    pub(super) facts: Vec<String>,
    pub(super) json: Value,
}

/// The node that leads most groups.
#[derive(Debug, PartialEq, Eq)]
struct Victim {
    node_id: u64,
    address: String,
    led: Vec<u32>,
}

fn choose_victim(status: &GetClusterStatusResponse) -> Option<Victim> {
    let victims = status.nodes.iter().filter(|node| node.reachable).map(|node| {
        let led = status
            .groups
            .iter()
            .filter(|g| g.leader_node_id == node.node_id)
            .map(|g| g.group_id)
            .collect();
        Victim {
            node_id: node.node_id,
            address: node.address.clone(),
            led,
        }
    });
    victims.max_by_key(|victim| (victim.led.len(), victim.node_id))
}

/// "the metadata group and shard group 3", or "no group".
fn name_groups(groups: &[u32]) -> String {
    let name = |id: &u32| {
        if *id == 0 {
            "the metadata group".to_owned()
        } else {
            format!("shard group {id}")
        }
    };
    let names: Vec<String> = groups.iter().map(name).collect();
    match names.as_slice() {
        [] => "no group".into(),
        [one] => one.clone(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

/// Kills a node, continues to search and write, restarts the node, and waits until all replicas are equal.
pub(super) async fn outage(
    cluster: &mut Cluster,
    collection: &str,
    known: &PictureFile,
    held_back: Vec<PictureFile>,
    output: Output,
) -> Result<Outage, CliError> {
    let (before, _) = cluster
        .wait_until("the cluster is whole", ELECTION_BOUND, is_ready)
        .await?;
    let victim = choose_victim(&before).ok_or_else(|| CliError::Failed("no shard node answers".into()))?;
    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };
    let image = cluster.omma.get_image(collection, &known.id, &options).await?;
    let vector = image
        .embeddings
        .into_values()
        .next()
        .map(|e| e.values)
        .unwrap_or_default();
    let seen = kill(cluster, collection, &victim, vector, held_back, output).await?;
    let sentences = seen.sentences();
    output.say(sentences.join("\n"))?;

    let process = cluster.server_at(&victim.address)?;
    let name = process.name.clone();
    output.say(format!("\nStarting {name} again …"))?;
    process.start()?;
    let (after, caught_up) = cluster
        .wait_until("all replicas are equal", CATCH_UP_BOUND, all_equal)
        .await?;
    let missing = missing(&cluster.omma, collection, &seen.written.ids).await?;
    let images: u64 = after
        .groups
        .iter()
        .filter_map(|g| g.replicas.iter().map(|r| r.image_count).max())
        .sum();
    let restarted = format!(
        "{name} was started again; {} later all replicas of all groups had the same applied index and the same digest, \
         with {} in all.",
        duration(caught_up),
        count(images, "image", "images")
    );
    let kept = match missing.len() {
        0 => "Every image that was acknowledged during the outage is there.".into(),
        n => format!(
            "LOST: {} that had been acknowledged.",
            count(n as u64, "image", "images")
        ),
    };
    output.say(format!("{restarted}\n{kept}"))?;
    let json = json!({
        "killed": { "address": victim.address, "node_id": victim.node_id.to_string(), "led_groups": victim.led },
        "seconds_until_all_groups_had_leaders": seen.elected.as_secs_f64(),
        "search_any": seen.any.to_json(),
        "search_linearizable": seen.linearizable.to_json(),
        "writes": {
            "acknowledged": seen.written.ids.len(),
            "refused": seen.written.refused,
            "longest_wait_seconds": seen.written.longest.as_secs_f64(),
        },
        "acknowledged_but_missing": missing,
        "seconds_until_replicas_were_equal": caught_up.as_secs_f64(),
    });
    let mut facts = vec![format!(
        "{name} was killed with SIGKILL while it led {}.",
        name_groups(&victim.led)
    )];
    facts.extend(sentences.into_iter().chain([restarted, kept]));
    Ok(Outage { facts, json })
}

/// Results of the searches and writes, until every group had a leader again.
struct Observations {
    elected: Duration,
    any: Gaps,
    linearizable: Gaps,
    written: Written,
}

/// Kills a node while searches run, and writes from then on.
async fn kill(
    cluster: &mut Cluster,
    collection: &str,
    victim: &Victim,
    vector: Vec<f32>,
    pictures: Vec<PictureFile>,
    output: Output,
) -> Result<Observations, CliError> {
    // Without retries, so that the results show the cluster's behavior and not the client's.
    let searcher = Omma::builder(&cluster.endpoint)
        .retries(0)
        .timeout(SEARCH_TIMEOUT)
        .connect_lazily()?;
    let writer = Omma::builder(&cluster.endpoint)
        .timeout(ELECTION_BOUND)
        .connect_lazily()?;
    let (stop, stopping) = shutdown::channel();
    let (killing, killed) = shutdown::channel();
    let kill = async {
        tokio::time::sleep(WATCH).await;
        let process = cluster.server_at(&victim.address)?;
        let name = &process.name;
        let pid = process.pid().unwrap_or_default();
        let led = name_groups(&victim.led);
        output.say(format!(
            "\nKilling {name} (process {pid}, {}) with SIGKILL. It led {led}.",
            victim.address
        ))?;
        killing.fire();
        process.kill().await?;
        let settled = |status: &GetClusterStatusResponse| {
            has_leaders(status) && status.groups.iter().all(|group| group.leader_node_id != victim.node_id)
        };
        let (_, elected) = cluster
            .wait_until("every group has a leader again", ELECTION_BOUND, settled)
            .await?;
        tokio::time::sleep(WATCH).await;
        Ok::<_, CliError>(elected)
    };
    let outage = async {
        let ended = tokio::try_join!(kill, async {
            Ok::<_, CliError>(write(&writer, collection, pictures, killed).await)
        });
        stop.fire();
        ended
    };
    let search = |consistency| probe(&searcher, collection, &vector, consistency, &stopping);
    let (ended, any, linearizable) = tokio::join!(outage, search(Consistency::Any), search(Consistency::Linearizable));
    let (elected, written) = ended?;
    Ok(Observations {
        elected,
        any,
        linearizable,
        written,
    })
}

#[derive(Debug, Default)]
struct Written {
    ids: Vec<String>,
    refused: Vec<String>,
    longest: Duration,
}

/// Stores pictures one after the other, once `begun` fires.
async fn write(omma: &Omma, collection: &str, pictures: Vec<PictureFile>, begun: Shutdown) -> Written {
    begun.begun().await;
    let mut written = Written::default();
    for picture in pictures {
        let started = Instant::now();
        match write_one(omma, collection, &picture).await {
            Ok(_) => written.ids.push(picture.id),
            Err(reason) => written.refused.push(format!("{}: {reason}", picture.id)),
        }
        written.longest = written.longest.max(started.elapsed());
    }
    written
}

async fn write_one(omma: &Omma, collection: &str, picture: &PictureFile) -> Result<WriteEffect, String> {
    let bytes = tokio::fs::read(&picture.path).await.map_err(|e| e.to_string())?;
    let mut image = image_from_content(picture.id.clone(), bytes);
    image.attributes = attributes(picture);
    let outcomes = omma
        .upsert_images(collection, vec![image])
        .await
        .map_err(|e: ClientError| e.to_string())?;
    let outcome = outcomes.into_iter().next().ok_or("the answer is empty")?;
    outcome.result.map_err(|e| e.to_string())
}

/// Those of `ids` that a linearizable read does not find.
async fn missing(omma: &Omma, collection: &str, ids: &[String]) -> Result<Vec<String>, CliError> {
    let mut missing = Vec::new();
    for part in ids.chunks(MAX_IDS) {
        let found = omma
            .batch_get_images(collection, part.to_vec(), &ReadOptions::default())
            .await?;
        missing.extend(
            part.iter()
                .filter(|id| !found.iter().any(|image| image.id == **id))
                .cloned(),
        );
    }
    Ok(missing)
}

impl Observations {
    fn sentences(&self) -> Vec<String> {
        let searches = |name: &str, gaps: &Gaps| {
            format!(
                "{name} searches: {} answered, {} failed; the longest time without an answer was {}.",
                gaps.successes,
                gaps.failures,
                duration(gaps.longest)
            )
        };
        let written = &self.written;
        let elected = duration(self.elected);
        let mut sentences = vec![
            format!("Every group had a leader again, and the status showed it, {elected} after the kill."),
            searches("ANY", &self.any),
            searches("LINEARIZABLE", &self.linearizable),
        ];
        if !written.ids.is_empty() || !written.refused.is_empty() {
            sentences.push(format!(
                "{} acknowledged from the kill on; the longest wait for one was {}.",
                count(written.ids.len() as u64, "more image was", "more images were"),
                duration(written.longest)
            ));
        }
        sentences.extend(written.refused.iter().map(|refused| format!("Not stored: {refused}")));
        sentences
    }
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{GroupStatus, NodeStatus};

    use super::*;

    #[test]
    fn the_node_that_leads_most_is_killed() {
        let node = |node_id, reachable| NodeStatus {
            node_id,
            reachable,
            address: format!("a:{node_id}"),
            ..Default::default()
        };
        let group = |group_id, leader_node_id| GroupStatus {
            group_id,
            leader_node_id,
            ..Default::default()
        };
        let status = GetClusterStatusResponse {
            nodes: vec![node(1, true), node(2, true), node(3, false)],
            groups: vec![
                group(0, 2),
                group(1, 2),
                group(2, 1),
                group(3, 3),
                group(4, 3),
                group(5, 3),
            ],
            ..Default::default()
        };
        let victim = choose_victim(&status).unwrap();
        assert_eq!((victim.address.as_str(), victim.led.as_slice()), ("a:2", &[0, 1][..]));
        assert_eq!(choose_victim(&GetClusterStatusResponse::default()), None);
    }

    #[test]
    fn groups_are_named_in_words() {
        assert_eq!(name_groups(&[]), "no group");
        assert_eq!(name_groups(&[2]), "shard group 2");
        assert_eq!(
            name_groups(&[0, 1, 3]),
            "the metadata group, shard group 1 and shard group 3"
        );
    }
}
