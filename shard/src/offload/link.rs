//! A shard node's connection to a remote encoder, which is another node that runs models for it. The shard node
//! validates the remote encoder with a test image, sends it inference tasks, and reassigns the tasks that time out.
//!
//! A remote encoder is either another shard node, or an *encoder node*, which only runs models. The remote encoder is
//! the gRPC client, so tasks are sent as `RunTasksResponse`, and results arrive as `RunTasksRequest`. It also sends
//! periodic *reports*, which list its models and their load. Models are identified by the ID of their vector space.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODELS;
use omma_common::vector;
use omma_encoder::{LoadedModel, OffloadedTask, RemoteEncoderHandle};
use omma_proto::v1::EncoderNodeStatus;
use omma_proto_internal::v1::run_tasks_request::Message;
use omma_proto_internal::v1::{EncoderModel, EncoderReport, RunTasksRequest, RunTasksResponse, TaskResult};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::mpsc::{Sender, UnboundedSender, unbounded_channel};
use tokio::time::{MissedTickBehavior, sleep_until};
use tonic::{Status, Streaming};

use super::{load_from_message, task_to_message};
use crate::models::Models;

/// How often pending tasks are checked for timeouts.
const OVERDUE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The stream is closed if no message arrives for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for embedding the test image. A GPU may have to compile its kernels first.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The stream is closed if the remote encoder has more unfinished tasks than this.
const MAX_PENDING_TASKS: usize = 2048;
/// The maximum size of a report, which is kept in memory and becomes part of the cluster status.
const MAX_REPORT_BYTES: usize = 64 << 10;

/// The connected encoder nodes, keyed by a random session ID.
pub(crate) type EncoderNodes = Mutex<BTreeMap<u64, EncoderNodeStatus>>;

/// A task that the scheduler has assigned to the remote encoder, and the ID of its model's vector space.
type Assignment = (OffloadedTask, String);

/// The connection to one remote encoder.
pub(crate) struct RemoteEncoderLink<'a> {
    pub(crate) models: &'a Models,
    pub(crate) encoder_nodes: &'a EncoderNodes,
    /// `false` if the peer's certificate identifies it as an encoder node. Only encoder nodes get the test image.
    pub(crate) may_be_shard_node: bool,
    /// The send queue. If it fills up, the peer has stopped reading, and the stream is closed.
    pub(crate) tasks: Sender<Result<RunTasksResponse, Status>>,
}

/// The state of one model on the remote encoder.
enum ModelState {
    /// The embedding of the test image is pending.
    Testing,
    /// The test has passed. The model becomes active with the next load report.
    Verified,
    /// The model is registered with this node's inference scheduler. The first handle is for client requests, and the
    /// second for background jobs.
    Active([RemoteEncoderHandle; 2]),
}

enum Task {
    Image(OffloadedTask),
    /// The test image for the model with this vector space ID.
    Test(String),
    /// A task that timed out and was reassigned. Its result is ignored.
    Overdue,
}

struct Session<'a> {
    link: RemoteEncoderLink<'a>,
    id: u64,
    /// Keyed by vector space ID. Must be declared before `pending_tasks`: dropping a task reschedules it, and by then
    /// this remote encoder must be unregistered, so that the task goes to another node.
    model_states: HashMap<String, ModelState>,
    pending_tasks: HashMap<u64, Task>,
    last_task_id: u64,
    assignment_sender: UnboundedSender<Assignment>,
}

impl RemoteEncoderLink<'_> {
    /// Exchanges messages with the remote encoder until it disconnects or fails.
    pub(crate) async fn serve(self, mut messages: Streaming<RunTasksRequest>) -> Result<(), Status> {
        let (assignment_sender, mut assignments) = unbounded_channel();
        let mut session = Session {
            link: self,
            id: rand::random(),
            model_states: HashMap::new(),
            pending_tasks: HashMap::new(),
            last_task_id: 0,
            assignment_sender,
        };
        let mut ticks = tokio::time::interval(OVERDUE_CHECK_INTERVAL);
        let mut last_message_at = Instant::now();
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while session.pending_tasks.len() <= MAX_PENDING_TASKS && session.link.tasks.capacity() > 0 {
            tokio::select! {
                message = messages.message() => {
                    last_message_at = Instant::now();
                    match message?.map(|request| request.message) {
                        Some(Some(Message::Report(report))) if report.encoded_len() > MAX_REPORT_BYTES => {
                            return Err(ApiError::new(Reason::MessageTooLarge, "the status report is too large").into());
                        }
                        Some(Some(Message::Report(report))) => session.handle_report(report),
                        Some(Some(Message::Result(result))) => session.handle_result(result)?,
                        Some(None) => {}
                        None => return Ok(()),
                    }
                }
                Some((task, space_id)) = assignments.recv() => {
                    session.send(task_to_message(task.request.clone(), space_id), Task::Image(task));
                }
                _ = ticks.tick(), if !session.pending_tasks.is_empty() => session.reassign_overdue_tasks(),
                () = sleep_until((last_message_at + IDLE_TIMEOUT).into()) => break,
            }
        }

        Err(ApiError::new(
            Reason::NodeUnreachable,
            "the shard node timed out waiting for this node's results",
        )
        .into())
    }
}

impl Session<'_> {
    /// Updates the load of each model that the remote encoder offers, and starts a test for each new model.
    fn handle_report(&mut self, EncoderReport { node, mut models }: EncoderReport) {
        let node = node.unwrap_or_default();
        // Only encoder nodes report a name.
        let is_shard_node = self.link.may_be_shard_node && node.name.is_empty();
        if !is_shard_node && self.link.encoder_nodes.lock().insert(self.id, node.clone()).is_none() {
            tracing::info!(name = ?node.name, "an encoder node has joined");
        }

        models.truncate(MAX_MODELS);
        let mut previous_states = std::mem::take(&mut self.model_states);
        for offer in models {
            let space_id = offer.vector_space_id.clone();
            let Some(model) = self.link.models.get(&space_id) else {
                continue;
            };
            let state = match previous_states.remove(&space_id) {
                Some(ModelState::Testing) => ModelState::Testing,
                None if !is_shard_node => {
                    let test =
                        task_to_message(model.self_test_request(Deadline::after(TEST_TIMEOUT)), space_id.clone());
                    self.send(test, Task::Test(space_id.clone()));
                    ModelState::Testing
                }
                // The model has passed its test, is already active, or runs on a shard node and needs no test.
                state => ModelState::Active(self.register(state, &model, &offer)),
            };
            self.model_states.insert(space_id, state);
        }
    }

    /// Registers the remote model with the scheduler unless it is already registered, and updates its load.
    fn register(
        &self,
        state: Option<ModelState>,
        model: &LoadedModel,
        offer: &EncoderModel,
    ) -> [RemoteEncoderHandle; 2] {
        let loads = [offer.request_load, offer.job_load].map(|load| load_from_message(load.unwrap_or_default()));
        let handles = match state {
            Some(ModelState::Active(handles)) if model.has_remote_encoder(&handles[0]) => handles,
            _ => {
                let add_encoder = |is_background, load| {
                    let assignment_sender = self.assignment_sender.clone();
                    let space_id = offer.vector_space_id.clone();
                    let send = move |task| drop(assignment_sender.send((task, space_id.clone())));
                    model.add_remote_encoder(is_background, load, send)
                };
                let [request_load, job_load] = loads;
                [
                    add_encoder(/* is_background */ false, request_load),
                    add_encoder(/* is_background */ true, job_load),
                ]
            }
        };

        for (handle, load) in handles.iter().zip(loads) {
            handle.record_load(load);
        }
        handles
    }

    fn send(&mut self, message: RunTasksResponse, task: Task) {
        self.last_task_id += 1;
        self.pending_tasks.insert(self.last_task_id, task);
        // If sending fails, the stream is about to be closed anyway.
        let _ = self.link.tasks.try_send(Ok(RunTasksResponse {
            task_id: self.last_task_id,
            ..message
        }));
    }

    fn handle_result(&mut self, result: TaskResult) -> Result<(), ApiError> {
        let TaskResult {
            task_id,
            embedding,
            elapsed_micros,
            queue_length,
        } = result;
        // An empty embedding means that the task failed on the remote encoder.
        let embedding = (!embedding.is_empty()).then(|| vector::from_bytes(&embedding).unwrap_or_default());
        match (self.pending_tasks.remove(&task_id), embedding) {
            (Some(Task::Image(task)), Some(embedding)) => {
                task.finish(
                    embedding,
                    Duration::from_micros(elapsed_micros.into()),
                    queue_length as usize,
                );
            }
            (Some(Task::Image(task)), None) => task.run_locally(),
            (Some(Task::Test(space_id)), Some(embedding)) if let Some(model) = self.link.models.get(&space_id) => {
                model
                    .check_self_test(embedding)
                    .map_err(|cosine| self.test_failure(cosine))?;
                self.model_states.insert(space_id, ModelState::Verified);
            }
            // The test did not run. The next report starts a new one.
            (Some(Task::Test(space_id)), _) => {
                self.model_states.remove(&space_id);
            }
            (Some(Task::Overdue) | None, _) => {}
        }
        Ok(())
    }

    fn test_failure(&self, cosine: f32) -> ApiError {
        let name = self
            .link
            .encoder_nodes
            .lock()
            .get(&self.id)
            .map(|node| node.name.clone())
            .unwrap_or_default();
        let problem = format!(
            "the encoder node {name:?} is not used: its embedding of a test image is wrong (cosine similarity \
             {cosine:.3} to the expected embedding); run `omma model test` on that node"
        );
        tracing::warn!("{problem}");
        ApiError::new(Reason::VectorSpaceMismatch, problem)
    }

    fn reassign_overdue_tasks(&mut self) {
        for task in self.pending_tasks.values_mut() {
            *task = match std::mem::replace(task, Task::Overdue) {
                // `check_timeout` returns the task if it is still on time, and otherwise reschedules its image.
                Task::Image(task) => task.check_timeout().map_or(Task::Overdue, Task::Image),
                other => other,
            };
        }
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if let Some(node) = self.link.encoder_nodes.lock().remove(&self.id) {
            tracing::info!(name = ?node.name, "an encoder node has left");
        }
    }
}
