//! Creates the collection under test, and translates operations to requests and commands.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use omma_client::attributes::{boolean, float, string, timestamp};
use omma_client::{
    ClientError, CollectionOptions, Omma, ReadOptions, attribute_update, embedding_update, filter, image_from_content,
    query, with_embedding,
};
use omma_common::error::Reason;
use omma_integration_tests::folders::binary;
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::models;
use omma_proto::v1::{
    CreateSubscriptionRequest, DetectedObject, Embedding, Field, NewImage, ObjectSettings, Weights, WriteEffect,
};
use serde_json::Value;
use tempfile::TempDir;

use super::erasure::trace;
use super::feed;
use super::step::{Change, FRAME_SECONDS, FRAMES, Id, Outcome, PHOTO_FILES, User, Values, Write, parse_frame};
use crate::interactions::{TIMEOUT, found_ids, sample, store};

pub(super) const COLLECTION: &str = "shop";
pub(super) const SUBSCRIPTION: &str = "near";
pub(super) const SUPPLIED_FIELD: &str = "own";
pub(super) const LABEL: &str = "cat";
/// A value of `k` that exceeds the number of images.
pub(super) const ALL_HITS: u32 = 100;

pub(super) struct ImageFile {
    content: Bytes,
    /// The objects that were detected in another collection, before any fault. The model cannot predict them.
    pub(super) objects: Vec<DetectedObject>,
}

pub(super) struct Api {
    pub(super) operator: Omma,
    seller: Omma,
    pub(super) files: Vec<ImageFile>,
    endpoint: String,
    operator_key: String,
    /// The working directory of commands.
    pub(super) folder: TempDir,
}

impl Api {
    /// Connects to an empty cluster, and creates the collection.
    pub(super) async fn set_up(address: &str, operator_key: &str, seller_key: &str) -> Result<Self> {
        let endpoint = format!("http://{address}");
        let operator = connect(&endpoint, operator_key).await?;
        models::load(&operator, "owlvit", &models::tiny("owlvit")).await?;
        create_collection(&operator).await?;
        Ok(Self {
            files: create_files(&operator).await?,
            seller: connect(&endpoint, seller_key).await?,
            operator,
            endpoint,
            operator_key: operator_key.to_owned(),
            folder: tempfile::tempdir()?,
        })
    }

    pub(super) fn client(&self, user: User) -> &Omma {
        match user {
            User::Operator => &self.operator,
            User::Seller => &self.seller,
        }
    }

    pub(super) fn new_image(&self, id: Id, values: Values) -> NewImage {
        let mut image = image_from_content(id, self.files[values.file].content.clone());
        image.attributes.insert("public".into(), boolean(values.is_public));
        image.attributes.insert("title".into(), string(values.title));
        image.attributes.insert("trace".into(), string(trace(id, values.file)));
        if let Some((_, second)) = parse_frame(id) {
            image
                .attributes
                .insert("end_second".into(), float(second + FRAME_SECONDS));
        }
        match values.is_near {
            Some(is_near) => with_embedding(image, SUPPLIED_FIELD, embedding(is_near)),
            None => image,
        }
    }

    pub(super) async fn write(&self, write: Write) -> Result<Outcome> {
        self.send(write)
            .await
            .or_else(|error| match error.downcast_ref().and_then(ClientError::reason) {
                Some(Reason::PermissionDenied) => Ok(Outcome::Denied),
                Some(Reason::ImageNotFound) => Ok(Outcome::NotFound),
                Some(Reason::RestoreUnfinished) => Ok(Outcome::Refused),
                _ => Err(error),
            })
    }

    async fn send(&self, write: Write) -> Result<Outcome> {
        let Write {
            user,
            id,
            external_version,
            change,
        } = write;
        let omma = self.client(user);
        let upsert = |image: NewImage| {
            omma.upsert_images(
                COLLECTION,
                vec![NewImage {
                    external_version,
                    ..image
                }],
            )
        };
        let update = |attributes: Vec<(&'static str, _)>| {
            let mut update = attribute_update(id, attributes);
            update.external_version = external_version;
            omma.update_attributes(COLLECTION, vec![update])
        };

        let mut outcomes = match change {
            Change::Upsert(values) => upsert(self.new_image(id, values)).await?,
            Change::SetEmbedding { is_near } => {
                upsert(embedding_update(id, SUPPLIED_FIELD, embedding(is_near))).await?
            }
            Change::SetPublic(is_public) => update(vec![("public", boolean(is_public))]).await?,
            Change::SetTitle(title) => update(vec![("title", string(title))]).await?,
            Change::Expire => {
                let past = timestamp(prost_types::Timestamp { seconds: 1, nanos: 0 });
                update(vec![("until", past), ("public", boolean(false))]).await?
            }
            Change::Delete => return delete(omma, id, external_version).await,
        };
        Ok(match outcomes.pop().context("no result")?.result? {
            WriteEffect::Created => Outcome::Created,
            WriteEffect::Updated => Outcome::Updated,
            WriteEffect::Unchanged => Outcome::Unchanged,
            WriteEffect::Stale => Outcome::Stale,
            WriteEffect::Unspecified => bail!("the result has no effect"),
        })
    }

    /// Renames an image. Only the rename token carries its supplied embedding.
    pub(super) async fn rename(&self, user: User, from: Id, to: Id, values: Values) -> Result<()> {
        let omma = self.client(user);
        let options = ReadOptions {
            include_rename_token: true,
            ..ReadOptions::default()
        };
        let mut originals = omma.batch_get_images(COLLECTION, vec![from.into()], &options).await?;

        let mut image = self.new_image(
            to,
            Values {
                is_near: None,
                ..values
            },
        );
        image.rename_token = originals.pop().context("the image is missing")?.rename_token;
        store(omma, COLLECTION, vec![image]).await?;
        ensure!(delete(omma, from, None).await? == Outcome::Deleted);
        Ok(())
    }

    pub(super) async fn search_by_image(&self, user: User) -> Result<BTreeSet<String>> {
        let query = query::image(self.files[0].content.clone(), ALL_HITS);
        found_ids(self.client(user), COLLECTION, query).await
    }

    /// Runs `omma` with space-separated arguments, and returns its JSON output.
    pub(super) async fn run_command(&self, arguments: &str) -> Result<Value> {
        let mut command = tokio::process::Command::new(binary("omma")?);
        command
            .args(["--json", "--endpoint", &self.endpoint])
            .args(arguments.split(' '))
            .env("OMMA_API_KEY", &self.operator_key)
            .current_dir(&self.folder)
            .kill_on_drop(true);
        let output = tokio::time::timeout(TIMEOUT, command.output()).await??;
        ensure!(
            output.status.success(),
            "omma {arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

pub(super) fn embedding(is_near: bool) -> Vec<f32> {
    vec![f32::from(is_near), f32::from(!is_near)]
}

/// Returns the query sample of the supplied field: a little-endian `f32` matrix of shape [32, 2].
pub(super) fn query_sample() -> Bytes {
    let values = (0..32_u8).flat_map(|row| [16.0, f32::from(row)]);
    values.flat_map(f32::to_le_bytes).collect()
}

async fn connect(endpoint: &str, key: &str) -> Result<Omma> {
    let omma = Omma::builder(endpoint).api_key(key).connect().await?;
    Ok(omma.with_unlimited_retries(TIMEOUT))
}

async fn delete(omma: &Omma, id: Id, external_version: Option<u64>) -> Result<Outcome> {
    let deleted_count = match external_version {
        Some(version) => {
            let outcome = omma
                .delete_versioned(COLLECTION, [(id.to_owned(), version)].into())
                .await?;
            if outcome.stale_count > 0 {
                return Ok(Outcome::Stale);
            }
            outcome.deleted_count
        }
        None => omma.delete_images(COLLECTION, vec![id.into()]).await?,
    };
    Ok(if deleted_count == 0 {
        Outcome::NotFound
    } else {
        Outcome::Deleted
    })
}

fn computed_fields() -> Vec<Field> {
    let embeddings = Field {
        model: "clip".into(),
        ..Field::default()
    };
    let objects = Field {
        name: "objects".into(),
        source: "objects".into(),
        model: "owlvit".into(),
        objects: Some(Box::new(ObjectSettings {
            labels: vec![LABEL.into()],
            min_score: Some(0.5),
        })),
        ..Field::default()
    };
    vec![embeddings, objects]
}

async fn create_collection(omma: &Omma) -> Result<()> {
    let mut fields = computed_fields();
    fields.push(Field {
        query_sample: Some(Weights {
            data: query_sample(),
            ..Weights::default()
        }),
        ..sample::supplied(2)
    });
    let options = CollectionOptions {
        fields,
        expiry_attribute: "until".into(),
        text_attributes: vec!["title".into()],
        namespaced: true,
        ..Default::default()
    };
    omma.create_collection_with(COLLECTION, options).await?;

    let request = CreateSubscriptionRequest {
        collection: COLLECTION.into(),
        subscription: SUBSCRIPTION.into(),
        field: SUPPLIED_FIELD.into(),
        embedding: Some(Embedding {
            values: embedding(true),
        }),
        filter: Some(filter::equals("public", boolean(true))),
        min_score: Some(0.9),
        ..Default::default()
    };
    omma.create_subscription(request).await?;
    feed::create(omma).await
}

async fn create_files(omma: &Omma) -> Result<Vec<ImageFile>> {
    let collection = "reference";
    let options = CollectionOptions {
        fields: computed_fields(),
        ..Default::default()
    };
    omma.create_collection_with(collection, options).await?;

    let mut files = Vec::new();
    for file in 0..PHOTO_FILES + FRAMES.len() {
        let id = file.to_string();
        let content = png(&draw(file as u64, 64, 48))?;
        store(omma, collection, vec![image_from_content(&id, content.clone())]).await?;
        let objects = omma.get_image(collection, &id, &ReadOptions::default()).await?.objects;
        files.push(ImageFile { content, objects });
    }
    omma.delete_collection_permanently(collection).await?;
    Ok(files)
}
