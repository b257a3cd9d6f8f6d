//! Writes delivered events to a collection, as docs/guides/external-versions.md recommends.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Result, bail, ensure};
use omma_client::{Omma, attribute_update, filter};
use omma_common::error::Reason;
use omma_integration_tests::client::vector_image;
use omma_proto::v1::{AttributeUpdate, NewImage};

use super::log::{Delivery, Event, Operation};

#[derive(Debug, Clone)]
pub(super) struct Consumer {
    pub(super) collection: &'static str,
    pub(super) delivery: Delivery,
    pub(super) queue: VecDeque<Event>,
}

impl Consumer {
    /// Writes the next `count` events. Consecutive events with the same operation share a request.
    pub(super) async fn consume(&mut self, omma: &Omma, count: usize) -> Result<()> {
        let count = count.min(self.queue.len());
        let events: Vec<Event> = self.queue.drain(..count).collect();
        for batch in events.chunk_by(|a, b| a.operation == b.operation) {
            match batch[0].operation {
                Operation::Upsert => self.upsert(omma, batch).await?,
                Operation::Update => self.update(omma, batch).await?,
                Operation::Delete => self.delete(omma, batch).await?,
            }
        }
        Ok(())
    }

    /// Writes all remaining events, including those that have to be redelivered.
    pub(super) async fn finish(&mut self, omma: &Omma) -> Result<()> {
        while !self.queue.is_empty() {
            let count = self.queue.len();
            self.consume(omma, count).await?;
            ensure!(self.queue.len() < count, "these updates never apply: {:?}", self.queue);
        }
        Ok(())
    }

    async fn upsert(&self, omma: &Omma, events: &[Event]) -> Result<()> {
        let images = events.iter().map(|event| NewImage {
            attributes: event.attributes(),
            external_version: Some(event.version),
            ..vector_image(&event.id, event.embedding())
        });
        for outcome in omma.upsert_images(self.collection, images.collect()).await? {
            outcome.result?;
        }
        Ok(())
    }

    /// Sends partial updates. Under shuffled delivery, an update that arrives before its predecessor is queued again.
    async fn update(&mut self, omma: &Omma, events: &[Event]) -> Result<()> {
        let is_shuffled = self.delivery == Delivery::Shuffled;
        let mut updates = Vec::new();
        for event in events {
            let condition = match event.previous_version {
                Some(version) if is_shuffled => Some(filter::parse(&format!("revision = {version}"))?),
                _ => None,
            };
            updates.push(AttributeUpdate {
                condition,
                external_version: Some(event.version),
                ..attribute_update(&event.id, event.attributes())
            });
        }

        let outcomes = omma.update_attributes(self.collection, updates).await?;
        for (event, outcome) in events.iter().zip(outcomes) {
            let Err(error) = outcome.result else { continue };
            match error.reason() {
                Some(Reason::ConditionNotMet | Reason::ImageNotFound) if is_shuffled => {
                    self.queue.push_back(event.clone());
                }
                _ => bail!("{event:?}: {error}"),
            }
        }
        Ok(())
    }

    async fn delete(&self, omma: &Omma, events: &[Event]) -> Result<()> {
        let mut versions = BTreeMap::<String, u64>::new();
        for event in events {
            let version = versions.entry(event.id.clone()).or_default();
            *version = event.version.max(*version);
        }
        omma.delete_versioned(self.collection, versions).await?;
        Ok(())
    }
}
