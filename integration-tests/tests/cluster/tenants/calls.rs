//! Requests that consume shared resources. A sequence number spreads them over a tenant's keys and collections.

use std::any::Any;

use anyhow::{Result, ensure};
use omma_common::filter::exists;
use omma_common::vector::to_bytes;
use omma_integration_tests::client::{by_vector, image_with_content, vector_image};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::vectors::{generator, unit_vector};
use omma_proto::attributes::string;
use omma_proto::v1::backup_service_client::BackupServiceClient;
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

use super::{TIMEOUT, Tenant};

/// The dimension of the built-in model.
const DIMENSION: usize = 1280;
/// The number of collections that each tenant starts with.
pub(super) const COLLECTIONS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    CreateCollection,
    SetAlias,
    /// Sets about 400 bytes of synonyms.
    SetSynonyms,
    /// Adds a field whose backfill never finishes, because no image has a thumbnail.
    AddField,
    AddBackgroundField,
    /// Adds a projection with this number of rows.
    AddProjection(usize),
    DeleteMatching,
    FindDuplicates,
    /// Creates a subscription with a filter of this size in bytes.
    Subscribe(usize),
    Follow,
    BeginBackup,
    Learn,
    /// Upserts embeddings. The values are their number, and the size of each one's attribute in bytes.
    Upsert(usize, usize),
    /// Upserts the same ID each time.
    Overwrite,
    /// Updates an attribute of the image that `Overwrite` stores.
    Update,
    UpsertImageFile,
    Search,
    /// Searches with a filter that lists 2,000 values.
    SearchWithLongFilter,
    Describe,
    SearchByImage,
    SearchByText,
    /// Searches with an image file that is padded to 15 MiB.
    SendLargeRequest,
}

fn embedding(n: usize) -> Vec<f32> {
    unit_vector(&mut generator(69, n as u64), DIMENSION)
}

impl Tenant {
    /// Sends request number `n`. For a streaming RPC, returns the stream, which stays open until it is dropped.
    pub(super) async fn call(&self, call: Call, n: usize) -> Result<Option<Box<dyn Any>>> {
        let client = self.client(n);
        let collection = self.collection(n % COLLECTIONS);
        let image_file = || jpeg(&draw(n as u64, 64, 64), 80);
        let sharpness = Field {
            source: "sharpness".into(),
            ..Field::default()
        };
        match call {
            Call::CreateCollection => _ = client.create(&self.collection(COLLECTIONS + n), Some(2)).await?,
            Call::SetAlias => {
                let request = SetAliasRequest {
                    alias: self.collection(COLLECTIONS + n),
                    collection,
                    ..Default::default()
                };
                client.collections().set_alias(request).await?;
            }
            Call::SetSynonyms => {
                let request = UpdateCollectionRequest {
                    collection,
                    synonyms: vec!["sofa, couch".to_owned(); 30],
                    ..Default::default()
                };
                client.collections().update_collection(request).await?;
            }
            Call::AddField => self.add_field(n, sharpness).await?,
            Call::AddBackgroundField => {
                self.add_field(
                    n,
                    Field {
                        background: true,
                        ..sharpness
                    },
                )
                .await?
            }
            Call::AddProjection(rows) => self.add_field(n, projection(n, rows)).await?,
            Call::DeleteMatching => {
                let request = DeleteMatchingImagesRequest {
                    collection,
                    filter: Some(exists("none")),
                    ..Default::default()
                };
                let job = client.images().delete_matching_images(request).await?.into_inner().job;
                client.wait_for_job(job.unwrap_or_default().job_id, TIMEOUT).await?;
            }
            Call::FindDuplicates => {
                let request = FindDuplicatesRequest {
                    collection,
                    ..Default::default()
                };
                let job = DuplicateServiceClient::new(client.authenticated_channel())
                    .find_duplicates(request)
                    .await?
                    .into_inner()
                    .job;
                client.wait_for_job(job.unwrap_or_default().job_id, TIMEOUT).await?;
            }
            Call::Subscribe(bytes) => self.subscribe(n, bytes).await?,
            Call::Follow => {
                let request = FollowEventsRequest {
                    collection: self.collection(0),
                    subscription: "s0".into(),
                    ..Default::default()
                };
                return Ok(Some(Box::new(client.subscriptions().follow_events(request).await?)));
            }
            Call::BeginBackup => {
                let request = BeginBackupRequest {
                    collection,
                    ..Default::default()
                };
                BackupServiceClient::new(client.authenticated_channel())
                    .begin_backup(request)
                    .await?;
            }
            Call::Learn => {
                let collection = self.collection(0);
                let label_attribute = "label".into();
                let request = LearnProjectionRequest {
                    collection,
                    label_attribute,
                    dry_run: true,
                    ..Default::default()
                };
                client.collections().learn_projection(request).await?;
            }
            Call::Upsert(count, bytes) => {
                self.put(n, (0..count).map(|i| labeled(n * count + i, bytes)).collect())
                    .await?
            }
            Call::Overwrite => self.put(n, vec![vector_image("same", embedding(n))]).await?,
            Call::Update => self.update(n).await?,
            Call::UpsertImageFile => self.put(n, vec![image_with_content("picture", image_file()?)]).await?,
            Call::Search => _ = client.search(&collection, by_vector(&embedding(n)), 100).await?,
            Call::SearchWithLongFilter => self.search_where(n, format!("n in ({}1)", "1,".repeat(1999))).await?,
            Call::Describe => _ = client.count(&collection).await?,
            Call::SearchByImage => _ = client.search(&collection, Target::Image(image_file()?), 1).await?,
            Call::SearchByText => _ = client.search(&collection, Target::Text("dog".into()), 1).await?,
            Call::SendLargeRequest => {
                let padded = [&image_file()?[..], &vec![0; 15 << 20]].concat();
                client.search(&collection, Target::Image(padded.into()), 1).await?;
            }
        }
        Ok(None)
    }

    pub(super) async fn add_field(&self, n: usize, field: Field) -> Result<()> {
        let field = Some(Field {
            name: format!("field{n}"),
            ..field
        });
        let request = AddFieldRequest {
            collection: self.collection(n % COLLECTIONS),
            field,
            ..Default::default()
        };
        Ok(self.client(n).collections().add_field(request).await.map(drop)?)
    }

    async fn search_where(&self, n: usize, text: String) -> Result<()> {
        let filter = Some(filter::Condition::Text(text).into());
        let query = Some(Query {
            target: Some(by_vector(&embedding(n))),
            filter,
            ..Default::default()
        });
        let request = SearchRequest {
            collection: self.collection(n % COLLECTIONS),
            query,
            ..Default::default()
        };
        Ok(self.client(n).searches().search(request).await.map(drop)?)
    }

    async fn update(&self, n: usize) -> Result<()> {
        let update = omma_client::attribute_update("same", [("n", omma_client::attributes::integer(n as i64))]);
        let updates = vec![AttributeUpdate {
            condition: Some(omma_common::filter::not(exists("none"))),
            ..update
        }];
        let request = UpdateAttributesRequest {
            collection: self.collection(n % COLLECTIONS),
            updates,
            ..Default::default()
        };
        let result = self
            .client(n)
            .images()
            .update_attributes(request)
            .await?
            .into_inner()
            .results
            .remove(0);
        result.error.map_or(Ok(()), |error| Err(anyhow::anyhow!(error.message)))
    }

    /// Creates a subscription that matches every labeled image.
    async fn subscribe(&self, n: usize, bytes: usize) -> Result<()> {
        let request = CreateSubscriptionRequest {
            collection: self.collection(n % COLLECTIONS),
            subscription: format!("s{n}"),
            embedding: Some(Embedding { values: embedding(n) }),
            min_score: Some(-1.0),
            filter: Some(omma_common::filter::parse(&format!(
                "label != '{}'",
                "y".repeat(bytes)
            ))?),
            ..Default::default()
        };
        Ok(self
            .client(n)
            .subscriptions()
            .create_subscription(request)
            .await
            .map(drop)?)
    }

    async fn put(&self, n: usize, images: Vec<NewImage>) -> Result<()> {
        let results = self
            .client(n)
            .upsert(&self.collection(n % COLLECTIONS), images)
            .await?
            .results;
        let error = results.into_iter().find_map(|result| result.error);
        ensure!(error.is_none(), "{error:?}");
        Ok(())
    }
}

/// Returns an image with one of four labels, each about `bytes` long.
pub(super) fn labeled(n: usize, bytes: usize) -> NewImage {
    let attributes = [("label".to_owned(), string(format!("{}{}", n % 4, "x".repeat(bytes))))].into();
    NewImage {
        attributes,
        ..vector_image(&format!("i{n}"), embedding(n))
    }
}

pub(super) fn projection(n: usize, rows: usize) -> Field {
    let weights = to_bytes(&(0..=rows).flat_map(|row| embedding(1000 + n + row)).collect::<Vec<_>>());
    let projection = Some(Box::new(ProjectionSettings {
        weights: Some(Weights::new(weights)),
        ..Default::default()
    }));
    Field {
        input: "efficientnet-lite0".into(),
        projection,
        ..Field::default()
    }
}
