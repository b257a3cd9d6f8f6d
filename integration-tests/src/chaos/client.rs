//! A client that issues random operations during a chaos test, and records them in the history.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use omma_proto::v1::{
    Consistency, DeleteImagesRequest, DeleteImagesResponse, GetImageRequest, Image, SessionToken,
    UpdateAttributesRequest, UpdateAttributesResponse, UpsertImagesRequest, UpsertImagesResponse, WriteEffect,
};
use rand::RngExt;
use rand::rngs::StdRng;
use tonic::{Code, Response, Status};

use super::attempts::{RequestOutcome, check_single_upsert, request, retry, update_one};
use super::load::{Records, hits, search};
use super::values;
use crate::client::{Client, request_id};
use crate::history::model::{Effect, Input, Output, State};
use crate::history::{Operation, Outcome};
use crate::vectors::generator;

/// The number of images that all clients modify concurrently.
const CONTESTED_IMAGES: u32 = 12;
/// The time after which clients switch to new contested images, so that each history stays short enough to check.
const GENERATION_MICROS: u64 = 3_000_000;
/// The probability that a write is sent again after it was acknowledged.
const REPLAY_PROBABILITY: f64 = 0.1;
/// The maximum pause between two operations.
const MAX_PAUSE_MILLIS: u64 = 25;

struct Worker {
    number: usize,
    coordinators: Vec<Client>,
    rng: StdRng,
    last_sequence: u64,
    records: Arc<Records>,
}

/// Outcome of a write. An acknowledged one has a session token.
enum WriteOutcome {
    Acknowledged(SessionToken),
    Rejected,
    Unknown,
}

/// Issues random operations until the test stops the load.
pub(super) async fn run(number: usize, coordinators: Vec<Client>, records: Arc<Records>) {
    let rng = generator(records.seed, 1 + number as u64);
    let mut client = Worker {
        number,
        coordinators,
        rng,
        last_sequence: 0,
        records,
    };
    let mut private_images = 0;
    while !client.records.stopped() {
        if client.rng.random_bool(0.15) {
            private_images += 1;
            client
                .exercise_private_image(&format!("own-{number}-{private_images}"))
                .await;
        } else {
            client.change_contested_image().await;
        }
        let pause = client.rng.random_range(0..MAX_PAUSE_MILLIS);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

/// Repeatedly reads the most recently written image through one coordinator. The other clients would detect few stale
/// reads, because they all block on writes soon after a leader is partitioned away.
pub(super) async fn read_after_writes(number: usize, coordinator: Client, records: Arc<Records>) {
    let rng = generator(records.seed, 1 + number as u64);
    let mut last_write = records.last_acknowledged.subscribe();
    let mut client = Worker {
        number,
        coordinators: vec![coordinator],
        rng,
        last_sequence: 0,
        records,
    };
    while !client.records.stopped() {
        if tokio::time::timeout(Duration::from_millis(MAX_PAUSE_MILLIS), last_write.changed())
            .await
            .is_ok()
        {
            let id = last_write.borrow_and_update().clone();
            client.get(&id).await;
        }
    }
}

fn effect(effect: WriteEffect) -> Option<Effect> {
    match effect {
        WriteEffect::Created => Some(Effect::Created),
        WriteEffect::Updated => Some(Effect::Updated),
        WriteEffect::Unchanged => Some(Effect::Unchanged),
        WriteEffect::Unspecified | WriteEffect::Stale => None,
    }
}

fn upsert_output(response: &UpsertImagesResponse) -> Option<Output> {
    Some(Output::Upsert(effect(response.results.first()?.effect())?))
}

fn update_output(response: &UpdateAttributesResponse) -> Option<Output> {
    let result = response.results.first()?;
    if result.error.is_some() {
        Some(Output::NotUpdated)
    } else {
        effect(result.effect()).map(Output::Upsert)
    }
}

fn delete_output(response: &DeleteImagesResponse) -> Option<Output> {
    Some(Output::Deleted(response.deleted_count > 0))
}

impl Worker {
    fn new_value(&mut self) -> u64 {
        self.last_sequence += 1;
        ((self.number as u64 + 1) << 32) | self.last_sequence
    }

    fn record(&self, id: &str, input: Input, start: u64, outcome: Outcome) {
        self.records.history.add(
            id,
            Operation {
                client: self.number,
                input,
                start,
                outcome,
            },
        );
    }

    /// Runs one random operation on an image that other clients also modify.
    async fn change_contested_image(&mut self) {
        let generation = self.records.history.now() / GENERATION_MICROS;
        let id = format!("hot-{generation}-{}", self.rng.random_range(0..CONTESTED_IMAGES));
        match self.rng.random_range(0..25) {
            0..7 => drop(self.upsert(&id).await),
            7..10 => drop(self.delete(&id).await),
            10..15 => self.get(&id).await,
            15..20 => self.update(&id).await,
            _ => {
                let value = self.records.last_upserts().get(&id).copied();
                self.find(&id, value.unwrap_or(0)).await;
            }
        }
    }

    /// Stores, overwrites and deletes an image that no other client changes. After each write, reads at the levels
    /// SESSION and LINEARIZABLE must see it.
    async fn exercise_private_image(&mut self, id: &str) {
        // The state after the last acknowledged write, and the states that writes with an unknown outcome may have left
        // or may still leave.
        let mut expected: State = None;
        let mut possible_states: Vec<State> = Vec::new();
        let mut tokens = Vec::new();
        for step in 0..3 {
            let (new_state, outcome) = match step {
                2 => (None, self.delete(id).await),
                _ => {
                    let (value, outcome) = self.upsert(id).await;
                    (Some(value), outcome)
                }
            };
            match outcome {
                WriteOutcome::Acknowledged(token) => {
                    expected = new_state;
                    tokens = vec![token];
                }
                WriteOutcome::Unknown => possible_states.push(new_state),
                WriteOutcome::Rejected => {}
            }
            let allowed = [&[expected], &possible_states[..]].concat();
            self.check_session_read(id, &allowed, &tokens).await;
            match new_state.or(expected) {
                Some(value) => self.find(id, value).await,
                None => self.get(id).await,
            }
        }
    }

    async fn upsert(&mut self, id: &str) -> (u64, WriteOutcome) {
        let value = self.new_value();
        self.records.record_upsert(id, value);
        let message = UpsertImagesRequest {
            collection: self.records.collection.clone(),
            images: vec![values::image(self.records.seed, id, value)],
            request_id: request_id(),
        };
        let send = move |client: Client| {
            let message = message.clone();
            async move {
                client
                    .images()
                    .upsert_images(request(message))
                    .await
                    .and_then(check_single_upsert)
            }
        };
        let outcome = self
            .write(id, Input::Upsert(value), send, upsert_output, |response| {
                response.session_token
            })
            .await;
        (value, outcome)
    }

    async fn update(&mut self, id: &str) {
        let is_second = self.rng.random();
        let mark = self.rng.random_range(0..8);
        let condition = self
            .rng
            .random_bool(0.4)
            .then(|| self.records.last_upserts().get(id).copied())
            .flatten();
        let message = UpdateAttributesRequest {
            collection: self.records.collection.clone(),
            updates: vec![values::update(id, is_second, mark, condition)],
            request_id: request_id(),
            ..Default::default()
        };
        let send = move |client| update_one(client, message.clone());
        self.write(
            id,
            Input::Update {
                is_second,
                mark,
                condition,
            },
            send,
            update_output,
            |response| response.session_token,
        )
        .await;
    }

    async fn delete(&mut self, id: &str) -> WriteOutcome {
        let message = DeleteImagesRequest {
            collection: self.records.collection.clone(),
            ids: vec![id.to_owned()],
            request_id: request_id(),
            ..Default::default()
        };
        let send = move |client: Client| {
            let message = message.clone();
            async move {
                client
                    .images()
                    .delete_images(request(message))
                    .await
                    .map(Response::into_inner)
            }
        };
        self.write(id, Input::Delete, send, delete_output, |response| {
            response.session_token
        })
        .await
    }

    /// Sends a write and records its outcome. Sometimes replays the request, which must return the same response and
    /// have no further effect.
    async fn write<T, F, W>(
        &mut self,
        id: &str,
        input: Input,
        send: F,
        get_output: fn(&T) -> Option<Output>,
        get_token: fn(T) -> Option<SessionToken>,
    ) -> WriteOutcome
    where
        F: Fn(Client) -> W,
        W: Future<Output = Result<T, Status>>,
    {
        let start = self.records.history.now();
        let outcome = retry(&self.coordinators, &mut self.rng, &send).await;
        let response = match outcome {
            RequestOutcome::Success(response) => response,
            RequestOutcome::Rejected => {
                self.record(id, input, start, Outcome::Failed);
                return WriteOutcome::Rejected;
            }
            RequestOutcome::Unknown => {
                self.record(id, input, start, Outcome::Unknown);
                return WriteOutcome::Unknown;
            }
            RequestOutcome::UnexpectedError(status) => {
                self.records.record_violation(format!("{input:?} of {id}: {status:?}"));
                self.record(id, input, start, Outcome::Unknown);
                return WriteOutcome::Unknown;
            }
        };
        let Some(output) = get_output(&response) else {
            self.records
                .record_violation(format!("{input:?} of {id} was acknowledged without an effect"));
            return WriteOutcome::Unknown;
        };
        self.record(
            id,
            input,
            start,
            Outcome::Done {
                end: self.records.history.now(),
                output,
            },
        );
        self.records.acknowledged.fetch_add(1, Ordering::Relaxed);
        self.records.last_acknowledged.send_replace(id.to_owned());
        if self.rng.random_bool(REPLAY_PROBABILITY) {
            let pause = self.rng.random_range(0..400);
            tokio::time::sleep(Duration::from_millis(pause)).await;
            if let RequestOutcome::Success(replay) = retry(&self.coordinators, &mut self.rng, &send).await {
                self.records.repeats.fetch_add(1, Ordering::Relaxed);
                if get_output(&replay) != Some(output) {
                    let replay = get_output(&replay);
                    self.records.record_violation(format!(
                        "{input:?} of {id}: {output:?} at first, {replay:?} when sent again"
                    ));
                }
            }
        }
        get_token(response).map_or(WriteOutcome::Unknown, WriteOutcome::Acknowledged)
    }

    async fn read(
        &mut self,
        id: &str,
        consistency: Consistency,
        tokens: &[SessionToken],
    ) -> RequestOutcome<Option<Image>> {
        let message = GetImageRequest {
            collection: self.records.collection.clone(),
            id: id.to_owned(),
            include_embeddings: true,
            include_thumbnail: false,
            consistency: consistency.into(),
            session_tokens: tokens.to_vec(),
        };
        let send = move |client: Client| {
            let message = message.clone();
            async move {
                match client.images().get_image(request(message)).await {
                    Ok(response) => Ok(response.into_inner().image),
                    Err(status) if status.code() == Code::NotFound => Ok(None),
                    Err(status) => Err(status),
                }
            }
        };
        retry(&self.coordinators, &mut self.rng, send).await
    }

    /// Returns the state that a read observed, or `None` if the read failed.
    fn state(&self, id: &str, read: RequestOutcome<Option<Image>>) -> Option<State> {
        match read {
            RequestOutcome::Success(None) => Some(None),
            RequestOutcome::Success(Some(image)) => match values::from_image(self.records.seed, &image) {
                Ok(value) => Some(Some(value)),
                Err(error) => {
                    self.records.record_violation(error);
                    None
                }
            },
            RequestOutcome::UnexpectedError(status) => {
                self.records.record_violation(format!("reading {id}: {status:?}"));
                None
            }
            RequestOutcome::Rejected | RequestOutcome::Unknown => None,
        }
    }

    async fn get(&mut self, id: &str) {
        let start = self.records.history.now();
        let read = self.read(id, Consistency::Linearizable, &[]).await;
        let outcome = match self.state(id, read) {
            Some(state) => Outcome::Done {
                end: self.records.history.now(),
                output: Output::Read(state),
            },
            None => Outcome::Failed,
        };
        self.record(id, Input::Get, start, outcome);
    }

    /// Searches for `id` by the embedding of `value`. Records every hit, also those of other images.
    async fn find(&mut self, id: &str, value: u64) {
        let message = search(&self.records, value, Consistency::Linearizable, Vec::new());
        let send = move |client: Client| {
            let message = message.clone();
            async move {
                client
                    .searches()
                    .search(request(message))
                    .await
                    .map(Response::into_inner)
            }
        };
        let start = self.records.history.now();
        let response = match retry(&self.coordinators, &mut self.rng, send).await {
            RequestOutcome::Success(response) => response,
            RequestOutcome::Rejected | RequestOutcome::Unknown => {
                return self.record(id, Input::Find(value), start, Outcome::Failed);
            }
            RequestOutcome::UnexpectedError(status) => {
                return self.records.record_violation(format!("searching: {status:?}"));
            }
        };
        let end = self.records.history.now();
        let done = |found| Outcome::Done {
            end,
            output: Output::Found(found),
        };
        let results = hits(&self.records, value, &response);
        if !results.iter().any(|(hit, hit_value)| hit == id && *hit_value == value) {
            self.record(id, Input::Find(value), start, done(false));
        }

        for (hit, hit_value) in results
            .iter()
            .filter(|(hit, _)| hit.starts_with("hot-") || hit.starts_with("own-"))
        {
            self.record(hit, Input::Find(*hit_value), start, done(true));
        }
    }

    /// Reads with the tokens of this client's writes. The result must be their state, or that of a later write with an
    /// unknown outcome.
    async fn check_session_read(&mut self, id: &str, expected: &[State], tokens: &[SessionToken]) {
        let read = self.read(id, Consistency::Session, tokens).await;
        let Some(state) = self.state(id, read) else { return };
        self.records.sessions.fetch_add(1, Ordering::Relaxed);
        // Without a token, any value that was ever stored is valid.
        if !tokens.is_empty() && !expected.contains(&state) {
            self.records.record_violation(format!(
                "a session read of {id} saw {state:?}, but its own writes left {expected:?}"
            ));
        }
    }
}
