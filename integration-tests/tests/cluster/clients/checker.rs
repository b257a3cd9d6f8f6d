//! Tracks the expected state of one client's collection through the scenarios, and records violations.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use omma_client::attributes::boolean;
use omma_client::proto::{CreateSubscriptionRequest, Embedding, ListEventsRequest};
use omma_client::{ListOptions, Omma, ReadOptions, image_from_embedding};
use serde_json::{Map, Value, json};

use super::balancer::Balancer;
use super::scenarios::{Fault, Scenario};

pub(super) struct Checker {
    /// The name of the client and of its collection.
    pub(super) name: String,
    pub(super) balancer: Balancer,
    /// A competing client, connected to the coordinator that is never killed.
    other_client: Omma,
    /// The attributes that each image must have.
    images: Map<String, Value>,
    /// The image ID of each write that must have produced an event.
    expected_events: Vec<String>,
    /// The image ID of each event that the client has received.
    received_events: Vec<String>,
    /// The most recent value of each response key, for substitution into later commands.
    responses: Map<String, Value>,
    pub(super) violations: Vec<String>,
}

impl Checker {
    pub(super) fn new(name: &str, balancer: Balancer, other_client: Omma) -> Self {
        Self {
            name: name.to_owned(),
            balancer,
            other_client,
            images: Map::new(),
            expected_events: Vec::new(),
            received_events: Vec::new(),
            responses: Map::new(),
            violations: Vec::new(),
        }
    }

    /// Records the scenario's expected writes, and returns its command for this client.
    pub(super) fn begin(&mut self, scenario: &Scenario) -> Value {
        for (id, attributes) in scenario.writes.as_object().into_iter().flatten() {
            self.record_write(id, attributes);
        }
        if let Fault::AfterWriteOf(id) | Fault::BeforeEventOf(id) = scenario.fault {
            self.record_write(id, &json!({ "rival": true }));
            self.balancer.reset(matches!(scenario.fault, Fault::AfterWriteOf(_)));
        }
        self.responses.insert(
            "unread".into(),
            self.expected_events
                .len()
                .saturating_sub(self.received_events.len())
                .into(),
        );

        let mut command = scenario.command.clone();
        for value in command.as_object_mut().into_iter().flat_map(Map::values_mut) {
            if let Some(earlier) = value
                .as_str()
                .and_then(|text| self.responses.get(text.strip_prefix('$')?))
            {
                *value = earlier.clone();
            }
        }
        command["collection"] = format!("{}{}", self.name, command["collection"].as_str().unwrap_or_default()).into();
        command
    }

    fn record_write(&mut self, id: &str, attributes: &Value) {
        if attributes.is_null() {
            self.images.remove(id);
        } else {
            self.images.insert(id.to_owned(), attributes.clone());
            self.expected_events.push(id.to_owned());
        }
    }

    /// Returns the attributes of a stored image, or null if it does not exist.
    pub(super) async fn stored_attributes(&self, id: &str) -> Result<Value> {
        let images = self
            .other_client
            .batch_get_images(&self.name, vec![id.to_owned()], &ReadOptions::default())
            .await?;
        Ok(json!(images.first().map(|image| &image.attributes)))
    }

    pub(super) async fn write_from_other_client(&self, id: &str) -> Result<()> {
        let mut image = image_from_embedding(id, vec![0.0, 1.0]);
        image.attributes.insert("rival".into(), boolean(true));
        self.other_client
            .upsert_images(&self.name, vec![image])
            .await?
            .pop()
            .context("no outcome")?
            .result?;
        Ok(())
    }

    /// Checks the client's response. If the scenario writes, also checks all stored images.
    pub(super) async fn end(&mut self, scenario: &Scenario, mut response: Value) -> Result<()> {
        if let Some(effects) = response["effects"].as_object() {
            response["created"] = effects.values().filter(|effect| *effect == "created").count().into();
        }
        let mut keys = scenario
            .response
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .map(String::as_str)
            .chain(["error"]);
        if keys.any(|key| response[key] != scenario.response[key]) {
            self.violations.push(format!(
                "{}: got {:.500}, expected {}",
                scenario.name,
                response.to_string(),
                scenario.response
            ));
        }
        if scenario.command["op"] == "events" {
            self.received_events.extend(
                response["ids"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str)
                    .map(str::to_owned),
            );
        }
        self.responses
            .append(response.as_object_mut().context("the response is not an object")?);
        if scenario.name == "create" {
            self.subscribe()
                .await
                .with_context(|| format!("{}: {:?}", self.name, self.violations))?;
        }
        if scenario.writes != json!({}) {
            self.check_images(scenario.name).await?;
        }

        // A buggy client may have overwritten the competing write. Restore it for the next scenario.
        if let Fault::AfterWriteOf(id) = scenario.fault
            && !self.violations.is_empty()
        {
            self.write_from_other_client(id).await?;
        }
        Ok(())
    }

    async fn subscribe(&self) -> Result<()> {
        let request = CreateSubscriptionRequest {
            collection: self.name.clone(),
            subscription: "all".into(),
            embedding: Some(Embedding { values: vec![1.0, 0.0] }),
            min_score: Some(-1.0),
            ..Default::default()
        };
        Ok(self.other_client.create_subscription(request).await.map(drop)?)
    }

    pub(super) async fn check_images(&mut self, context: &str) -> Result<()> {
        let options = ListOptions {
            page_size: 1000,
            ..Default::default()
        };
        let page = self.other_client.list_images(&self.name, &options, "").await?;
        let stored_attributes: Map<_, _> = page
            .images
            .into_iter()
            .map(|image| (image.id, json!(image.attributes)))
            .collect();
        let ids = stored_attributes.keys().chain(self.images.keys());
        let mismatched: BTreeSet<_> = ids
            .filter(|id| stored_attributes.get(*id) != self.images.get(*id))
            .collect();
        if !mismatched.is_empty() {
            self.violations.push(format!(
                "{context}: the images {mismatched:?} differ from their last writes"
            ));
        }
        Ok(())
    }

    /// Checks that each write produced exactly one event, and that the client received each event exactly once.
    pub(super) async fn check_events(&mut self) -> Result<()> {
        let collection = self.name.clone();
        let subscription = "all".to_owned();
        let mut request = ListEventsRequest {
            collection,
            subscription,
            ..Default::default()
        };
        let mut emitted_events = Vec::new();
        loop {
            let page = self.other_client.list_events(request.clone()).await?;
            if page.events.is_empty() {
                break;
            }
            emitted_events.extend(page.events.into_iter().map(|event| event.image_id));
            request.cursor = page.cursor;
        }

        self.expected_events.sort();
        for (stage, ids) in [("emitted", &mut emitted_events), ("read", &mut self.received_events)] {
            ids.sort();
            if *ids != self.expected_events {
                self.violations.push(format!(
                    "events {stage}: the {} events do not match the {} writes",
                    ids.len(),
                    self.expected_events.len()
                ));
            }
        }
        Ok(())
    }
}
