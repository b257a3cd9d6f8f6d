//! A random log of changes, the state that it produces, and the orders in which a broker might deliver it.

use std::collections::BTreeMap;

use omma_client::attributes::integer;
use omma_proto::v1::AttributeValue;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

pub(super) const DIMENSION: usize = 16;
const EVENT_COUNT: u64 = 120;
const ID_COUNT: u32 = 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Upsert,
    Update,
    Delete,
}

#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) id: String,
    pub(super) operation: Operation,
    pub(super) version: u64,
    /// The version of the image before this event, if the image existed.
    pub(super) previous_version: Option<u64>,
}

impl Event {
    /// Returns the attributes that the event sets. One name is unique to the event, which reveals a lost update.
    pub(super) fn attributes(&self) -> BTreeMap<String, AttributeValue> {
        let names = ["revision".to_owned(), format!("event_{}", self.version)];
        names.map(|name| (name, integer(self.version as i64))).into()
    }

    /// Returns the embedding of an upsert: a one-hot vector, which normalization does not change.
    pub(super) fn embedding(&self) -> Vec<f32> {
        let mut values = vec![0.0; DIMENSION];
        values[self.version as usize % DIMENSION] = 1.0;
        values
    }
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct ImageState {
    pub(super) version: Option<u64>,
    pub(super) attributes: BTreeMap<String, AttributeValue>,
    pub(super) embedding: Vec<f32>,
}

/// How a broker delivers a log. Either way, it delivers each event at least once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// In order, but it sometimes rewinds to an earlier event, as Kafka does after a rebalance.
    Replayed,
    /// In any order, with duplicates.
    Shuffled,
}

#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) events: Vec<Event>,
    /// The images that exist after all events have been applied once, in order.
    pub(super) images: BTreeMap<String, ImageState>,
}

impl Log {
    pub(super) fn generate(rng: &mut StdRng, id_prefix: &str) -> Self {
        let mut log = Self::default();
        for version in 0..EVENT_COUNT {
            let id = match log.events.last() {
                // Consecutive events of one image produce batches that repeat its ID.
                Some(previous) if rng.random_bool(0.4) => previous.id.clone(),
                _ => format!("{id_prefix}-{}", rng.random_range(0..ID_COUNT)),
            };
            let previous_version = log.images.get(&id).and_then(|image| image.version);
            let operation = match rng.random_range(0..4) {
                0 => Operation::Delete,
                1 | 2 if previous_version.is_some() => Operation::Update,
                _ => Operation::Upsert,
            };
            log.append(Event {
                id,
                operation,
                version,
                previous_version,
            });
        }
        log
    }

    fn append(&mut self, event: Event) {
        let image = self.images.entry(event.id.clone()).or_default();
        image.version = Some(event.version);
        match event.operation {
            Operation::Upsert => {
                image.attributes = event.attributes();
                image.embedding = event.embedding();
            }
            Operation::Update => image.attributes.extend(event.attributes()),
            Operation::Delete => {
                self.images.remove(&event.id);
            }
        }
        self.events.push(event);
    }

    /// Returns the events in the order of their delivery.
    pub(super) fn deliver(&self, rng: &mut StdRng, delivery: Delivery) -> Vec<Event> {
        let mut delivered = Vec::new();
        for (offset, event) in self.events.iter().enumerate() {
            delivered.push(event.clone());
            if rng.random_bool(0.1) {
                // A replay may stop early, as when a consumer keeps writing briefly after losing its partition.
                let start = rng.random_range(0..=offset);
                delivered.extend(self.events[start..=offset].iter().take(8).cloned());
            }
        }

        if delivery == Delivery::Shuffled {
            delivered.shuffle(rng);
        }
        delivered
    }
}
