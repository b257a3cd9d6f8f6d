//! A client during a storm.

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

use super::attempts::{RequestOutcome, of_one, request, retry, update_one};
use super::load::{Records, hits, search};
use super::values;
use crate::client::{Client, request_id};
use crate::history::model::{Answer, Call, Effect, State};
use crate::history::{Operation, Outcome};
use crate::vectors::generator;

/// Number of images that all clients change at the same time. They are replaced after a while, so that each history is short
/// enough to be checked.
const CONTESTED: u32 = 12;
const GENERATION_MICROS: u64 = 3_000_000;
/// Share of the writes that are sent again after their acknowledgement.
const REPEAT: f64 = 0.1;
/// Longest pause between two operations, in milliseconds.
const PAUSE: u64 = 25;

struct Worker {
    number: usize,
    coordinators: Vec<Client>,
    rng: StdRng,
    values: u64,
    seen: Arc<Records>,
}

/// Outcome of a write. An acknowledged one has a session token.
enum Written {
    Acknowledged(SessionToken),
    Refused,
    Unknown,
}

/// Works until the end of the storm.
pub(super) async fn work(number: usize, coordinators: Vec<Client>, seen: Arc<Records>) {
    let rng = generator(seen.seed, 1 + number as u64);
    let mut client = Worker {
        number,
        coordinators,
        rng,
        values: 0,
        seen,
    };
    let mut own = 0;
    while !client.seen.stopped() {
        if client.rng.random_bool(0.15) {
            own += 1;
            client.life_of_an_image(&format!("own-{number}-{own}")).await;
        } else {
            client.change_contested_image().await;
        }
        let pause = client.rng.random_range(0..PAUSE);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

/// Keeps reading the image of the latest acknowledged write through one coordinator, until the end of the storm.
/// The other clients would notice few stale reads: when a leader is cut off, they soon all wait for their writes.
pub(super) async fn read_after_writes(number: usize, coordinator: Client, seen: Arc<Records>) {
    let rng = generator(seen.seed, 1 + number as u64);
    let mut written = seen.last_acknowledged.subscribe();
    let mut client = Worker {
        number,
        coordinators: vec![coordinator],
        rng,
        values: 0,
        seen,
    };
    while !client.seen.stopped() {
        if tokio::time::timeout(Duration::from_millis(PAUSE), written.changed())
            .await
            .is_ok()
        {
            let id = written.borrow_and_update().clone();
            client.get(&id).await;
        }
    }
}

fn effect(effect: WriteEffect) -> Option<Effect> {
    match effect {
        WriteEffect::Created => Some(Effect::Created),
        WriteEffect::Updated => Some(Effect::Replaced),
        WriteEffect::Unchanged => Some(Effect::Unchanged),
        WriteEffect::Unspecified => None,
    }
}

fn put_answer(answer: &UpsertImagesResponse) -> Option<Answer> {
    Some(Answer::Put(effect(answer.results.first()?.effect())?))
}

fn update_answer(answer: &UpdateAttributesResponse) -> Option<Answer> {
    let result = answer.results.first()?;
    if result.error.is_some() {
        Some(Answer::NotUpdated)
    } else {
        effect(result.effect()).map(Answer::Put)
    }
}

fn delete_answer(answer: &DeleteImagesResponse) -> Option<Answer> {
    Some(Answer::Deleted(answer.deleted_count > 0))
}

impl Worker {
    fn new_value(&mut self) -> u64 {
        self.values += 1;
        ((self.number as u64 + 1) << 32) | self.values
    }

    fn record(&self, id: &str, call: Call, start: u64, outcome: Outcome) {
        self.seen.history.add(
            id,
            Operation {
                client: self.number,
                call,
                start,
                outcome,
            },
        );
    }

    /// One operation on an image that other clients change, too.
    async fn change_contested_image(&mut self) {
        let generation = self.seen.history.now() / GENERATION_MICROS;
        let id = format!("hot-{generation}-{}", self.rng.random_range(0..CONTESTED));
        match self.rng.random_range(0..25) {
            0..7 => drop(self.put(&id).await),
            7..10 => drop(self.delete(&id).await),
            10..15 => self.get(&id).await,
            15..20 => self.update(&id).await,
            _ => {
                let value = self.seen.last_put().get(&id).copied();
                self.find(&id, value.unwrap_or(0)).await;
            }
        }
    }

    /// Stores, overwrites and deletes an image that no other client changes. After each write, reads at the levels SESSION
    /// and LINEARIZABLE must see it.
    async fn life_of_an_image(&mut self, id: &str) {
        // The state after the last acknowledged write, and the states that writes with an unknown outcome may have left or
        // may still leave.
        let mut expected: State = None;
        let mut maybe: Vec<State> = Vec::new();
        let mut tokens = Vec::new();
        for step in 0..3 {
            let (after, written) = match step {
                2 => (None, self.delete(id).await),
                _ => {
                    let (value, written) = self.put(id).await;
                    (Some(value), written)
                }
            };
            match written {
                Written::Acknowledged(token) => {
                    expected = after;
                    tokens = vec![token];
                }
                Written::Unknown => maybe.push(after),
                Written::Refused => {}
            }
            let allowed = [&[expected], &maybe[..]].concat();
            self.session(id, &allowed, &tokens).await;
            match after.or(expected) {
                Some(value) => self.find(id, value).await,
                None => self.get(id).await,
            }
        }
    }

    async fn put(&mut self, id: &str) -> (u64, Written) {
        let value = self.new_value();
        self.seen.put(id, value);
        let message = UpsertImagesRequest {
            collection: self.seen.collection.clone(),
            images: vec![values::image(self.seen.seed, id, value)],
            request_id: request_id(),
        };
        let call = move |client: Client| {
            let message = message.clone();
            async move { client.images().upsert_images(request(message)).await.and_then(of_one) }
        };
        let written = self
            .write(id, Call::Put(value), call, put_answer, |a| a.session_token)
            .await;
        (value, written)
    }

    async fn update(&mut self, id: &str) {
        let is_second = self.rng.random();
        let mark = self.rng.random_range(0..8);
        let condition = self
            .rng
            .random_bool(0.4)
            .then(|| self.seen.last_put().get(id).copied())
            .flatten();
        let message = UpdateAttributesRequest {
            collection: self.seen.collection.clone(),
            updates: vec![values::update(id, is_second, mark, condition)],
            request_id: request_id(),
            ..Default::default()
        };
        let call = move |client| update_one(client, message.clone());
        self.write(
            id,
            Call::Update {
                is_second,
                mark,
                condition,
            },
            call,
            update_answer,
            |a| a.session_token,
        )
        .await;
    }

    async fn delete(&mut self, id: &str) -> Written {
        let message = DeleteImagesRequest {
            collection: self.seen.collection.clone(),
            ids: vec![id.to_owned()],
            request_id: request_id(),
            ..Default::default()
        };
        let call = move |client: Client| {
            let message = message.clone();
            async move {
                client
                    .images()
                    .delete_images(request(message))
                    .await
                    .map(Response::into_inner)
            }
        };
        self.write(id, Call::Delete, call, delete_answer, |a| a.session_token)
            .await
    }

    /// Writes, and sometimes repeats the request, which must get the same answer and have no effect.
    async fn write<T, F, W>(
        &mut self,
        id: &str,
        what: Call,
        call: F,
        answer_of: fn(&T) -> Option<Answer>,
        token_of: fn(T) -> Option<SessionToken>,
    ) -> Written
    where
        F: Fn(Client) -> W,
        W: Future<Output = Result<T, Status>>,
    {
        let start = self.seen.history.now();
        let outcome = retry(&self.coordinators, &mut self.rng, &call).await;
        let answered = match outcome {
            RequestOutcome::Answered(answered) => answered,
            RequestOutcome::Refused => {
                self.record(id, what, start, Outcome::Failed);
                return Written::Refused;
            }
            RequestOutcome::Unknown => {
                self.record(id, what, start, Outcome::Unknown);
                return Written::Unknown;
            }
            RequestOutcome::Unexplained(status) => {
                self.seen.violated(format!("{what:?} of {id}: {status:?}"));
                self.record(id, what, start, Outcome::Unknown);
                return Written::Unknown;
            }
        };
        let Some(answer) = answer_of(&answered) else {
            self.seen
                .violated(format!("{what:?} of {id} was acknowledged without saying what it did"));
            return Written::Unknown;
        };
        self.record(
            id,
            what,
            start,
            Outcome::Done {
                end: self.seen.history.now(),
                answer,
            },
        );
        self.seen.acknowledged.fetch_add(1, Ordering::Relaxed);
        self.seen.last_acknowledged.send_replace(id.to_owned());
        if self.rng.random_bool(REPEAT) {
            let pause = self.rng.random_range(0..400);
            tokio::time::sleep(Duration::from_millis(pause)).await;
            if let RequestOutcome::Answered(again) = retry(&self.coordinators, &mut self.rng, &call).await {
                self.seen.repeats.fetch_add(1, Ordering::Relaxed);
                if answer_of(&again) != Some(answer) {
                    let again = answer_of(&again);
                    self.seen.violated(format!(
                        "{what:?} of {id}: {answer:?} at first, {again:?} when sent again"
                    ));
                }
            }
        }
        token_of(answered).map_or(Written::Unknown, Written::Acknowledged)
    }

    async fn read(
        &mut self,
        id: &str,
        consistency: Consistency,
        tokens: &[SessionToken],
    ) -> RequestOutcome<Option<Image>> {
        let message = GetImageRequest {
            collection: self.seen.collection.clone(),
            id: id.to_owned(),
            include_embeddings: true,
            include_thumbnail: false,
            consistency: consistency.into(),
            session_tokens: tokens.to_vec(),
        };
        let call = move |client: Client| {
            let message = message.clone();
            async move {
                match client.images().get_image(request(message)).await {
                    Ok(answer) => Ok(answer.into_inner().image),
                    Err(status) if status.code() == Code::NotFound => Ok(None),
                    Err(status) => Err(status),
                }
            }
        };
        retry(&self.coordinators, &mut self.rng, call).await
    }

    /// The state that a read has returned, if it was answered.
    fn state(&self, id: &str, read: RequestOutcome<Option<Image>>) -> Option<State> {
        match read {
            RequestOutcome::Answered(None) => Some(None),
            RequestOutcome::Answered(Some(image)) => match values::of_image(self.seen.seed, &image) {
                Ok(value) => Some(Some(value)),
                Err(torn) => {
                    self.seen.violated(torn);
                    None
                }
            },
            RequestOutcome::Unexplained(status) => {
                self.seen.violated(format!("reading {id}: {status:?}"));
                None
            }
            RequestOutcome::Refused | RequestOutcome::Unknown => None,
        }
    }

    async fn get(&mut self, id: &str) {
        let start = self.seen.history.now();
        let read = self.read(id, Consistency::Linearizable, &[]).await;
        let outcome = match self.state(id, read) {
            Some(state) => Outcome::Done {
                end: self.seen.history.now(),
                answer: Answer::Got(state),
            },
            None => Outcome::Failed,
        };
        self.record(id, Call::Get, start, outcome);
    }

    /// Searches for `id` by the embedding of `value`. Records every hit, also those of other images.
    async fn find(&mut self, id: &str, value: u64) {
        let message = search(&self.seen, value, Consistency::Linearizable, Vec::new());
        let call = move |client: Client| {
            let message = message.clone();
            async move {
                client
                    .searches()
                    .search(request(message))
                    .await
                    .map(Response::into_inner)
            }
        };
        let start = self.seen.history.now();
        let answer = match retry(&self.coordinators, &mut self.rng, call).await {
            RequestOutcome::Answered(answer) => answer,
            RequestOutcome::Refused | RequestOutcome::Unknown => {
                return self.record(id, Call::Find(value), start, Outcome::Failed);
            }
            RequestOutcome::Unexplained(status) => return self.seen.violated(format!("searching: {status:?}")),
        };
        let end = self.seen.history.now();
        let done = |found| Outcome::Done {
            end,
            answer: Answer::Found(found),
        };
        let found = hits(&self.seen, value, &answer);
        if !found.iter().any(|(hit, of)| hit == id && *of == value) {
            self.record(id, Call::Find(value), start, done(false));
        }
        for (hit, of) in found
            .iter()
            .filter(|(hit, _)| hit.starts_with("hot-") || hit.starts_with("own-"))
        {
            self.record(hit, Call::Find(*of), start, done(true));
        }
    }

    /// Reads with the tokens of this client's writes. The result must be their state, or that of a later write with an
    /// unknown outcome.
    async fn session(&mut self, id: &str, expected: &[State], tokens: &[SessionToken]) {
        let read = self.read(id, Consistency::Session, tokens).await;
        let Some(state) = self.state(id, read) else { return };
        self.seen.sessions.fetch_add(1, Ordering::Relaxed);
        // Without a token, any value that was ever stored is valid.
        if !tokens.is_empty() && !expected.contains(&state) {
            self.seen.violated(format!(
                "a session read of {id} saw {state:?}, but its own writes left {expected:?}"
            ));
        }
    }
}
