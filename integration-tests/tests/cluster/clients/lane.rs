//! One client on its way through the scenarios, and what its collection must hold.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use omma_client::attributes::boolean;
use omma_client::proto::{CreateSubscriptionRequest, Embedding, ListEventsRequest};
use omma_client::{ListOptions, Omma, ReadOptions, image_from_embedding};
use serde_json::{Map, Value, json};

use super::balancer::Balancer;
use super::scenarios::{Fault, Scenario};

pub(super) struct Lane {
    /// Of the client, and of its collection.
    pub(super) name: String,
    pub(super) balancer: Balancer,
    /// Another client, whose coordinator stays alive.
    rival: Omma,
    /// The attributes that each image must have.
    images: Map<String, Value>,
    /// The image of each write that must have made an event, and of each event that the client has read.
    written: Vec<String>,
    read: Vec<String>,
    /// The latest value of each key of the answers.
    answers: Map<String, Value>,
    pub(super) findings: Vec<String>,
}

impl Lane {
    pub(super) fn new(name: &str, balancer: Balancer, rival: Omma) -> Self {
        let (images, written, read, answers, findings) = Default::default();
        Self {
            name: name.to_owned(),
            balancer,
            rival,
            images,
            written,
            read,
            answers,
            findings,
        }
    }

    /// Notes what the scenario will write, and returns its command for this client.
    pub(super) fn begin(&mut self, scenario: &Scenario) -> Value {
        for (id, attributes) in scenario.writes.as_object().into_iter().flatten() {
            self.note_write(id, attributes);
        }
        if let Fault::AfterWriteOf(id) | Fault::BeforeEventOf(id) = scenario.fault {
            self.note_write(id, &json!({ "rival": true }));
            self.balancer.reset(matches!(scenario.fault, Fault::AfterWriteOf(_)));
        }
        self.answers.insert(
            "unread".into(),
            self.written.len().saturating_sub(self.read.len()).into(),
        );
        let mut command = scenario.command.clone();
        for value in command.as_object_mut().into_iter().flat_map(Map::values_mut) {
            if let Some(earlier) = value
                .as_str()
                .and_then(|text| self.answers.get(text.strip_prefix('$')?))
            {
                *value = earlier.clone();
            }
        }
        command["collection"] = format!("{}{}", self.name, command["collection"].as_str().unwrap_or_default()).into();
        command
    }

    fn note_write(&mut self, id: &str, attributes: &Value) {
        if attributes.is_null() {
            self.images.remove(id);
        } else {
            self.images.insert(id.to_owned(), attributes.clone());
            self.written.push(id.to_owned());
        }
    }

    /// The attributes of a stored image; null if there is none.
    pub(super) async fn stored(&self, id: &str) -> Result<Value> {
        let images = self
            .rival
            .batch_get_images(&self.name, vec![id.to_owned()], &ReadOptions::default())
            .await?;
        Ok(json!(images.first().map(|image| &image.attributes)))
    }

    pub(super) async fn rival_writes(&self, id: &str) -> Result<()> {
        let mut image = image_from_embedding(id, vec![0.0, 1.0]);
        image.attributes.insert("rival".into(), boolean(true));
        self.rival
            .upsert_images(&self.name, vec![image])
            .await?
            .pop()
            .context("no outcome")?
            .result?;
        Ok(())
    }

    /// Checks the client's answer, and after a write all images.
    pub(super) async fn end(&mut self, scenario: &Scenario, mut answer: Value) -> Result<()> {
        if let Some(effects) = answer["effects"].as_object() {
            answer["created"] = effects.values().filter(|effect| *effect == "created").count().into();
        }
        let mut keys = scenario
            .answer
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .map(String::as_str)
            .chain(["error"]);
        if keys.any(|key| answer[key] != scenario.answer[key]) {
            self.findings.push(format!(
                "{}: {:.500} is not {}",
                scenario.name,
                answer.to_string(),
                scenario.answer
            ));
        }
        if scenario.command["op"] == "events" {
            self.read.extend(
                answer["ids"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str)
                    .map(str::to_owned),
            );
        }
        self.answers
            .append(answer.as_object_mut().context("the answer is no object")?);
        if scenario.name == "create" {
            self.subscribe()
                .await
                .with_context(|| format!("{}: {:?}", self.name, self.findings))?;
        }
        if scenario.writes != json!({}) {
            self.check_images(scenario.name).await?;
        }
        // What a faulty client has undone must not confuse the next scenario.
        if let Fault::AfterWriteOf(id) = scenario.fault
            && !self.findings.is_empty()
        {
            self.rival_writes(id).await?;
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
        Ok(self.rival.create_subscription(request).await.map(drop)?)
    }

    pub(super) async fn check_images(&mut self, when: &str) -> Result<()> {
        let options = ListOptions {
            page_size: 1000,
            ..Default::default()
        };
        let page = self.rival.list_images(&self.name, &options, "").await?;
        let stored: Map<_, _> = page
            .images
            .into_iter()
            .map(|image| (image.id, json!(image.attributes)))
            .collect();
        let ids = stored.keys().chain(self.images.keys());
        let wrong: BTreeSet<_> = ids.filter(|id| stored.get(*id) != self.images.get(*id)).collect();
        if !wrong.is_empty() {
            self.findings.push(format!(
                "{when}: the images {wrong:?} are not as they were last written"
            ));
        }
        Ok(())
    }

    /// Each write must have made one event, and the client must have read each once.
    pub(super) async fn check_events(&mut self) -> Result<()> {
        let collection = self.name.clone();
        let subscription = "all".to_owned();
        let mut request = ListEventsRequest {
            collection,
            subscription,
            ..Default::default()
        };
        let mut made = Vec::new();
        loop {
            let page = self.rival.list_events(request.clone()).await?;
            if page.events.is_empty() {
                break;
            }
            made.extend(page.events.into_iter().map(|event| event.image_id));
            request.cursor = page.cursor;
        }
        self.written.sort();
        for (what, ids) in [("made", &mut made), ("read", &mut self.read)] {
            ids.sort();
            if *ids != self.written {
                self.findings.push(format!(
                    "events {what}: these {} are not those of the {} writes",
                    ids.len(),
                    self.written.len()
                ));
            }
        }
        Ok(())
    }
}
