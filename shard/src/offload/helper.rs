//! Offers this node's models to each shard node, and runs them on the pictures that it sends.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::retry::Backoff;
use omma_common::tls::Dialer;
use omma_common::vector;
use omma_encoder::{Encoder, LoadedModel};
use omma_proto::internal::v1::offload_service_client::OffloadServiceClient;
use omma_proto::internal::v1::run_tasks_request::Message;
use omma_proto::internal::v1::{EncoderModel, EncoderReport, RunTasksRequest, RunTasksResponse, TaskResult};
use omma_proto::v1::EncoderNodeStatus;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{HEARTBEAT, inference_of, load_message, micros};
use crate::models::Models;

/// A change of the load is reported within this time.
const TICK: Duration = Duration::from_millis(200);
/// A connection is closed if a ping is not answered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// The first and the longest pause before a node is called again.
const RETRY_AFTER: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(5)];
/// The pause after a node has refused this one.
const AFTER_REJECTION: Duration = Duration::from_secs(60);
/// Most messages that wait to be sent to one node.
const MAX_UNSENT: usize = 256;

/// This node as the helper of others.
pub(crate) struct Helper<'a> {
    pub(crate) node_id: NodeId,
    /// That of an encoder node. A shard node has none.
    pub(crate) name: Option<&'a str>,
    pub(crate) encoder: &'a Encoder,
    pub(crate) models: &'a Models,
    pub(crate) dialer: &'a Dialer,
}

impl Helper<'_> {
    /// Helps each other shard node of the cluster. Runs as long as this node.
    pub(crate) async fn help_all(&self) {
        let mut changes = self.models.watch();
        let mut links = FuturesUnordered::new();
        let mut linked = HashSet::new();
        loop {
            changes.mark_unchanged();
            let new = self
                .others()
                .into_iter()
                .filter(|address| linked.insert(address.clone()));
            links.extend(new.map(|address| self.keep_helping(address)));
            tokio::select! {
                Some(gone) = links.next() => drop(linked.remove(&gone)),
                changed = changes.changed() => if changed.is_err() { return },
            }
        }
    }

    fn others(&self) -> Vec<String> {
        let nodes = &self.models.metadata().nodes;
        let own = nodes
            .iter()
            .find(|node| node.node_id == self.node_id)
            .map(|node| &node.address);
        nodes
            .iter()
            .map(|node| &node.address)
            .filter(|address| Some(*address) != own)
            .cloned()
            .collect()
    }

    /// Returns the address once the cluster has no such node.
    async fn keep_helping(&self, address: String) -> String {
        let mut backoff = Backoff::new(RETRY_AFTER[0], RETRY_AFTER[1]);
        let mut last_problem = None;
        while self.others().contains(&address) {
            let begun = Instant::now();
            let error = self
                .help(&address)
                .await
                .err()
                .unwrap_or_else(|| Status::unavailable("it has ended the call"));
            if begun.elapsed() > RETRY_AFTER[1] {
                (backoff, last_problem) = (Backoff::new(RETRY_AFTER[0], RETRY_AFTER[1]), None);
            }
            // Shard nodes have better ways to tell that a peer is away.
            if last_problem.replace(error.code()) != Some(error.code()) && self.name.is_some() {
                tracing::warn!(
                    address,
                    problem = error.message(),
                    "not encoding for this shard node; trying again"
                );
            }
            let is_refused = matches!(error.code(), Code::FailedPrecondition | Code::Unimplemented);
            tokio::time::sleep(if is_refused {
                AFTER_REJECTION
            } else {
                backoff.next_wait()
            })
            .await;
        }
        address
    }

    async fn help(&self, address: &str) -> Result<(), Status> {
        let channel = self
            .dialer
            .node_channel(address, PING_TIMEOUT)
            .map_err(|e| Status::unavailable(e.to_string()))?;
        let mut node = OffloadServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let (unsent, sent) = mpsc::channel(MAX_UNSENT);
        let call = Deadline::after(PING_TIMEOUT).run("calling", node.help(ReceiverStream::new(sent)));
        let mut tasks = call.await??.into_inner();
        if self.name.is_some() {
            tracing::info!(address, "encoding for this shard node");
        }
        let mut running = FuturesUnordered::new();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = EncoderReport::default();
        let mut last_time = Instant::now();
        loop {
            let message = tokio::select! {
                task = tasks.message() => {
                    let Some(task) = task? else { return Ok(()) };
                    running.push(self.answer(task));
                    continue;
                }
                Some(answer) = running.next() => Message::Result(answer),
                _ = ticks.tick() => {
                    let report = self.report();
                    if report == last && last_time.elapsed() + TICK < HEARTBEAT {
                        continue;
                    }
                    (last, last_time) = (report.clone(), Instant::now());
                    Message::Report(report)
                }
            };
            // It fails if the call has ended, and the next turn finds out why.
            let _ = unsent.send(RunTasksRequest { message: Some(message) }).await;
        }
    }

    fn report(&self) -> EncoderReport {
        let mut node = EncoderNodeStatus {
            node_id: self.node_id,
            ..EncoderNodeStatus::default()
        };
        if let Some(name) = self.name {
            (node.name, node.version) = (name.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
            node.models = self.models.status(&self.models.metadata());
        }
        let offer = |model: LoadedModel| EncoderModel {
            vector_space_id: model.info().space_id.clone(),
            request_load: Some(load_message(model.load(false))),
            job_load: Some(load_message(model.load(true))),
        };
        EncoderReport {
            node: Some(node),
            models: self.models.listed().map(offer).collect(),
        }
    }

    async fn answer(&self, task: RunTasksResponse) -> TaskResult {
        let task_id = task.task_id;
        let background = task.background;
        let begun = Instant::now();
        let Some(model) = self.models.get(&task.vector_space_id) else {
            return TaskResult {
                task_id,
                ..Default::default()
            };
        };
        let embedded = self.encoder.infer(inference_of(task), &model).await;
        TaskResult {
            task_id,
            embedding: embedded
                .map(|embedding| vector::to_bytes(&embedding))
                .unwrap_or_default(),
            held_micros: micros(begun.elapsed()),
            ahead: model.load(background).ahead as u32,
        }
    }
}
