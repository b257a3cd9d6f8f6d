//! Makes this node a remote encoder: offers its models to every other shard node, and runs their inference tasks.
//!
//! This node is either a shard node itself, or an *encoder node*, which only runs models. It opens the gRPC streams, so
//! tasks arrive as `RunTasksResponse`, and results are sent as `RunTasksRequest`.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::retry::Backoff;
use omma_common::vector;
use omma_encoder::{Encoder, LoadedModel};
use omma_proto::v1::EncoderNodeStatus;
use omma_proto_internal::v1::offload_service_client::OffloadServiceClient;
use omma_proto_internal::v1::run_tasks_request::Message;
use omma_proto_internal::v1::{EncoderModel, EncoderReport, RunTasksRequest, RunTasksResponse, TaskResult};
use omma_server::rpc::PeerDialer;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{HEARTBEAT_INTERVAL, load_to_message, micros, task_from_message};
use crate::models::Models;

/// How often the load is checked, and reported if it has changed.
const LOAD_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A connection is closed if a ping gets no response within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_RECONNECT_DELAY: Duration = Duration::from_millis(250);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(5);
/// The delay before reconnecting to a shard node that has rejected this node.
const REJECTION_DELAY: Duration = Duration::from_secs(60);
/// The maximum number of messages in the send queue for one shard node.
const MAX_QUEUED_MESSAGES: usize = 256;

/// Runs inference tasks for other nodes.
pub(crate) struct EncoderWorker<'a> {
    pub(crate) node_id: NodeId,
    /// The name of this encoder node, or `None` if this is a shard node.
    pub(crate) name: Option<&'a str>,
    pub(crate) encoder: &'a Encoder,
    pub(crate) models: &'a Models,
    pub(crate) dialer: &'a PeerDialer,
}

impl EncoderWorker<'_> {
    fn is_encoder_node(&self) -> bool {
        self.name.is_some()
    }

    /// Maintains a stream to every other shard node in the cluster, for as long as this node runs.
    pub(crate) async fn run(&self) {
        let mut changes = self.models.watch_metadata();
        let mut streams = FuturesUnordered::new();
        let mut active_addresses = HashSet::new();
        loop {
            changes.mark_unchanged();
            for address in self.peer_addresses() {
                if active_addresses.insert(address.clone()) {
                    streams.push(self.serve_with_reconnects(address));
                }
            }

            tokio::select! {
                Some(address) = streams.next() => {
                    active_addresses.remove(&address);
                }
                changed = changes.changed() => if changed.is_err() { return },
            }
        }
    }

    fn peer_addresses(&self) -> Vec<String> {
        let nodes = &self.models.metadata().nodes;
        let local_address = nodes
            .iter()
            .find(|node| node.node_id == self.node_id)
            .map(|node| &node.address);
        nodes
            .iter()
            .map(|node| &node.address)
            .filter(|address| Some(*address) != local_address)
            .cloned()
            .collect()
    }

    /// Serves the shard node at `address`, and reconnects after failures. Returns the address when the node leaves the
    /// cluster.
    async fn serve_with_reconnects(&self, address: String) -> String {
        let mut backoff = Backoff::new(MIN_RECONNECT_DELAY, MAX_RECONNECT_DELAY);
        let mut last_error_code = None;
        while self.peer_addresses().contains(&address) {
            let started_at = Instant::now();
            let error = self
                .serve(&address)
                .await
                .err()
                .unwrap_or_else(|| Status::unavailable("the shard node closed the stream"));
            // The stream worked for a while, so treat this error as the start of a new outage.
            if started_at.elapsed() > MAX_RECONNECT_DELAY {
                backoff = Backoff::new(MIN_RECONNECT_DELAY, MAX_RECONNECT_DELAY);
                last_error_code = None;
            }

            // Only encoder nodes log the error. Shard nodes already report offline peers in other ways.
            let is_new_error = last_error_code != Some(error.code());
            last_error_code = Some(error.code());
            if is_new_error && self.is_encoder_node() {
                tracing::warn!(
                    address,
                    problem = error.message(),
                    "not encoding for this shard node; trying again"
                );
            }

            let is_rejected = matches!(error.code(), Code::FailedPrecondition | Code::Unimplemented);
            let delay = if is_rejected {
                REJECTION_DELAY
            } else {
                backoff.next_delay()
            };
            tokio::time::sleep(delay).await;
        }
        address
    }

    /// Opens a stream to a shard node, and runs its tasks until the stream ends.
    async fn serve(&self, address: &str) -> Result<(), Status> {
        let channel = self
            .dialer
            .node_channel(address, PING_TIMEOUT)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = OffloadServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let response =
            Deadline::after(PING_TIMEOUT).run("opening the stream", client.run_tasks(ReceiverStream::new(receiver)));
        let mut tasks = response.await??.into_inner();
        if self.is_encoder_node() {
            tracing::info!(address, "encoding for this shard node");
        }

        let mut running_tasks = FuturesUnordered::new();
        let mut ticks = tokio::time::interval(LOAD_CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_report = EncoderReport::default();
        let mut last_report_at = Instant::now();
        loop {
            let message = tokio::select! {
                task = tasks.message() => {
                    let Some(task) = task? else { return Ok(()) };
                    running_tasks.push(self.run_task(task));
                    continue;
                }
                Some(result) = running_tasks.next() => Message::Result(result),
                _ = ticks.tick() => {
                    let report = self.report();
                    // Reports also serve as heartbeats. Skip an unchanged report only if the next tick comes before a
                    // heartbeat is due.
                    if report == last_report && last_report_at.elapsed() + LOAD_CHECK_INTERVAL < HEARTBEAT_INTERVAL {
                        continue;
                    }
                    last_report = report.clone();
                    last_report_at = Instant::now();
                    Message::Report(report)
                }
            };
            // Sending fails if the stream has ended. The next iteration then receives the error.
            let _ = sender.send(RunTasksRequest { message: Some(message) }).await;
        }
    }

    fn report(&self) -> EncoderReport {
        let mut node = EncoderNodeStatus {
            node_id: self.node_id,
            ..EncoderNodeStatus::default()
        };
        if let Some(name) = self.name {
            node.name = name.to_owned();
            node.version = env!("CARGO_PKG_VERSION").to_owned();
            node.models = self.models.status(&self.models.metadata());
        }

        let offer = |model: LoadedModel| EncoderModel {
            vector_space_id: model.info().space_id.clone(),
            request_load: Some(load_to_message(model.current_load(/* background */ false))),
            job_load: Some(load_to_message(model.current_load(/* background */ true))),
        };
        EncoderReport {
            node: Some(node),
            models: self.models.registered_embedding_models().map(offer).collect(),
        }
    }

    /// Runs one inference task. The result has an empty embedding if the task failed.
    async fn run_task(&self, task: RunTasksResponse) -> TaskResult {
        let task_id = task.task_id;
        let background = task.background;
        let started_at = Instant::now();
        let Some(model) = self.models.get(&task.vector_space_id) else {
            return TaskResult {
                task_id,
                ..Default::default()
            };
        };

        let result = self.encoder.infer(task_from_message(task), &model).await;
        TaskResult {
            task_id,
            embedding: result.map(|embedding| vector::to_bytes(&embedding)).unwrap_or_default(),
            elapsed_micros: micros(started_at.elapsed()),
            queue_length: model.current_load(background).queue_length as u32,
        }
    }
}
