//! The shard node's end of a helper's call: tests the helper, sends it pictures, and takes them back if it does not answer.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MODELS;
use omma_common::vector;
use omma_encoder::{Helper, LoadedModel, Loan};
use omma_proto::internal::v1::run_tasks_request::Message;
use omma_proto::internal::v1::{EncoderModel, EncoderReport, RunTasksRequest, RunTasksResponse, TaskResult};
use omma_proto::v1::EncoderNodeStatus;
use parking_lot::Mutex;
use tokio::sync::mpsc::{Sender, UnboundedSender, unbounded_channel};
use tokio::time::{MissedTickBehavior, sleep_until};
use tonic::{Status, Streaming};

use super::{load_of, task_message};
use crate::models::Models;

/// How often pictures are looked at that a helper has.
const TICK: Duration = Duration::from_millis(50);
/// The call ends if nothing comes for this long.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// Time limit for a test picture. A GPU may have to compile its kernels.
const TEST_TIME: Duration = Duration::from_secs(60);
/// The call ends if the helper leaves more pictures unanswered.
const MAX_UNANSWERED: usize = 2048;

/// The encoder nodes that are connected, by the random ids of their calls.
pub(crate) type EncoderNodes = Mutex<BTreeMap<u64, EncoderNodeStatus>>;

/// A picture for the helper, with the id of its model's vector space.
type Lent = (Loan, String);

/// What a call needs of its node.
pub(crate) struct Link<'a> {
    pub(crate) models: &'a Models,
    pub(crate) encoder_nodes: &'a EncoderNodes,
    /// The caller's certificate does not say otherwise.
    pub(crate) may_be_shard_node: bool,
    /// If it is full, the helper does not read, and the call ends.
    pub(crate) tasks: Sender<Result<RunTasksResponse, Status>>,
}

/// What the helper may do with a model.
enum Standing {
    InTest,
    Passed,
    /// For requests, and for jobs.
    Helps([Helper; 2]),
}

enum Task {
    Picture(Loan),
    /// With the id of the vector space.
    Test(String),
    /// Another node has got it.
    Overdue,
}

struct Call<'a> {
    link: Link<'a>,
    id: u64,
    /// By the ids of vector spaces. Dropped before the pictures, which then go elsewhere.
    standings: HashMap<String, Standing>,
    unanswered: HashMap<u64, Task>,
    last_task_id: u64,
    lend: UnboundedSender<Lent>,
}

impl Link<'_> {
    /// Serves a helper until it leaves or fails.
    pub(crate) async fn serve(self, mut messages: Streaming<RunTasksRequest>) -> Result<(), Status> {
        let (lend, mut lent) = unbounded_channel();
        let (standings, unanswered) = Default::default();
        let mut call = Call {
            link: self,
            id: rand::random(),
            standings,
            unanswered,
            last_task_id: 0,
            lend,
        };
        let mut ticks = tokio::time::interval(TICK);
        let mut heard_at = Instant::now();
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while call.unanswered.len() <= MAX_UNANSWERED && call.link.tasks.capacity() > 0 {
            tokio::select! {
                message = messages.message() => {
                    heard_at = Instant::now();
                    match message?.map(|request| request.message) {
                        Some(Some(Message::Report(report))) => call.note(report),
                        Some(Some(Message::Result(answer))) => call.receive(answer)?,
                        Some(None) => {}
                        None => return Ok(()),
                    }
                }
                Some((loan, space_id)) = lent.recv() => {
                    call.send(task_message(loan.inference.clone(), space_id), Task::Picture(loan));
                }
                _ = ticks.tick(), if !call.unanswered.is_empty() => call.take_back_overdue(),
                () = sleep_until((heard_at + MAX_SILENCE).into()) => break,
            }
        }
        Err(ApiError::new(
            Reason::NodeUnreachable,
            "it has waited too long for this node's answers",
        )
        .into())
    }
}

impl Call<'_> {
    fn note(&mut self, EncoderReport { node, mut models }: EncoderReport) {
        let node = node.unwrap_or_default();
        let own = self.link.models;
        let is_shard_node = self.link.may_be_shard_node && node.name.is_empty();
        if !is_shard_node && self.link.encoder_nodes.lock().insert(self.id, node.clone()).is_none() {
            tracing::info!(name = ?node.name, "an encoder node has joined");
        }
        models.truncate(MAX_MODELS);
        let mut before = std::mem::take(&mut self.standings);
        for offer in models {
            let (Some(model), space_id) = (own.get(&offer.vector_space_id), offer.vector_space_id.clone()) else {
                continue;
            };
            let standing = match before.remove(&space_id) {
                Some(Standing::InTest) => Standing::InTest,
                None if !is_shard_node => {
                    let test = task_message(model.test_picture(Deadline::after(TEST_TIME)), space_id.clone());
                    self.send(test, Task::Test(space_id.clone()));
                    Standing::InTest
                }
                known => Standing::Helps(self.helpers(known, &model, &offer)),
            };
            self.standings.insert(space_id, standing);
        }
    }

    fn helpers(&self, known: Option<Standing>, model: &LoadedModel, offer: &EncoderModel) -> [Helper; 2] {
        let loads = [offer.request_load, offer.job_load].map(|load| load_of(load.unwrap_or_default()));
        let helpers = match known {
            Some(Standing::Helps(helpers)) if model.has_helper(&helpers[0]) => helpers,
            _ => [false, true].map(|is_of_job| {
                let lend = self.lend.clone();
                let space_id = offer.vector_space_id.clone();
                let send = move |loan| drop(lend.send((loan, space_id.clone())));
                model.add_helper(is_of_job, loads[usize::from(is_of_job)], send)
            }),
        };
        helpers.iter().zip(loads).for_each(|(helper, load)| helper.report(load));
        helpers
    }

    fn send(&mut self, message: RunTasksResponse, task: Task) {
        self.last_task_id += 1;
        self.unanswered.insert(self.last_task_id, task);
        // If it fails, the call is about to end.
        let _ = self.link.tasks.try_send(Ok(RunTasksResponse {
            task_id: self.last_task_id,
            ..message
        }));
    }

    fn receive(
        &mut self,
        TaskResult {
            task_id,
            embedding,
            held_micros,
            ahead,
        }: TaskResult,
    ) -> Result<(), ApiError> {
        let embedding = (!embedding.is_empty()).then(|| vector::from_bytes(&embedding).unwrap_or_default());
        match (self.unanswered.remove(&task_id), embedding) {
            (Some(Task::Picture(loan)), Some(embedding)) => {
                loan.finish(embedding, Duration::from_micros(held_micros.into()), ahead as usize);
            }
            (Some(Task::Picture(loan)), None) => loan.take_back(),
            (Some(Task::Test(space_id)), Some(embedding)) if let Some(model) = self.link.models.get(&space_id) => {
                model.check_test(embedding).map_err(|cosine| self.failed_test(cosine))?;
                self.standings.insert(space_id, Standing::Passed);
            }
            // The next report begins another test.
            (Some(Task::Test(space_id)), _) => drop(self.standings.remove(&space_id)),
            (Some(Task::Overdue) | None, _) => {}
        }
        Ok(())
    }

    fn failed_test(&self, cosine: f32) -> ApiError {
        let name = self
            .link
            .encoder_nodes
            .lock()
            .get(&self.id)
            .map(|node| node.name.clone())
            .unwrap_or_default();
        let problem = format!(
            "the encoder node {name:?} gets no pictures: its embedding of a test picture is wrong, with a cosine of \
             {cosine:.3} to the right one; run `omma model test` there"
        );
        tracing::warn!("{problem}");
        ApiError::new(Reason::VectorSpaceMismatch, problem)
    }

    fn take_back_overdue(&mut self) {
        for task in self.unanswered.values_mut() {
            *task = match std::mem::replace(task, Task::Overdue) {
                Task::Picture(loan) => loan.unless_overdue().map_or(Task::Overdue, Task::Picture),
                other => other,
            };
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(node) = self.link.encoder_nodes.lock().remove(&self.id) {
            tracing::info!(name = ?node.name, "an encoder node has left");
        }
    }
}
