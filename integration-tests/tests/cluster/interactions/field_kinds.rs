//! Every image RPC works with any kind of field as the default, and regardless of the order of the fields.

use anyhow::{Context, Result, bail, ensure};
use futures::TryStreamExt;
use omma_client::{IngestOptions, ListOptions, Omma, ReadOptions, SearchOptions, query};
use omma_cluster::embeddings::Embeddings;
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::*;
use prost_reflect::DescriptorPool;

use super::content::Content;
use super::sample::{self, IDS, REGIONS, VECTOR_FIELDS, image_file};
use super::{empty_decisions, events, found_ids, group_duplicates, search, store};
use crate::backup::Backups;

const COLLECTION: &str = "sorts";
const SERVICES: [&str; 5] = [
    "BackupService",
    "DuplicateService",
    "ImageService",
    "SearchService",
    "SubscriptionService",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_and_a_restore_work_with_every_field_kind() -> Result<()> {
    let (cluster, omma) = sample::start("every_sort", 2).await?;
    sample::create(&omma, COLLECTION).await?;
    check_all_rpcs(&cluster, &omma, "learned").await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_and_a_restore_work_with_fields_backfilled_in_another_order() -> Result<()> {
    let (cluster, omma) = sample::start("every_sort_backfilled", 2).await?;
    sample::grow(&omma, COLLECTION).await?;
    check_all_rpcs(&cluster, &omma, "own").await
}

/// Tests each RPC with each field as the default. Slow RPCs are only tested with `final_default`.
async fn check_all_rpcs(cluster: &Cluster, omma: &Omma, final_default: &str) -> Result<()> {
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let services = pool
        .services()
        .filter(|service| service.package_name() == "omma.v1" && SERVICES.contains(&service.name()));
    let mut rpcs = Vec::new();
    for service in services {
        rpcs.extend(service.methods());
    }
    ensure!(rpcs.len() > 20, "only {} calls were found", rpcs.len());

    for (field, base) in VECTOR_FIELDS {
        sample::set_default(omma, COLLECTION, field).await?;
        for rpc in &rpcs {
            let result = FieldCase { omma, field, base }.call(rpc.name()).await;
            result.with_context(|| format!("{} with the default {field}", rpc.name()))?;
        }
    }
    check_field_order_is_irrelevant(omma).await?;
    sample::set_default(omma, COLLECTION, final_default).await?;
    group_duplicates(omma, COLLECTION).await?;
    omma.decide_duplicates(DecideDuplicatesRequest {
        hide: vec!["twin".into()],
        ..empty_decisions(COLLECTION)
    })
    .await?;
    restore(cluster, omma).await
}

async fn check_field_order_is_irrelevant(omma: &Omma) -> Result<()> {
    let hits = async |names: [&str; 2]| {
        let query = query::with_fields(query::image(sample::detail()?, 4), names.map(|name| (name, 1.0)));
        anyhow::Ok(search(omma, COLLECTION, query).await?.hits)
    };

    let one = hits(["whole", "published"]).await?;
    let other = hits(["published", "whole"]).await?;
    let is_same = |(a, b): (&Hit, &Hit)| (&a.id, a.verified) == (&b.id, b.verified) && (a.score - b.score).abs() < 1e-4;
    ensure!(
        one.len() == other.len() && one[0].verified && one.iter().zip(&other).all(is_same),
        "{one:?}\n{other:?}"
    );
    Ok(())
}

async fn restore(cluster: &Cluster, omma: &Omma) -> Result<()> {
    let before = Content::read(omma, COLLECTION).await?;
    let folder = tempfile::tempdir()?;
    ensure!(
        before.found.iter().eq(["long", "scene"]),
        "the twin is not hidden: {:?}",
        before.found
    );

    for field in ["whole", "learned", REGIONS] {
        let value = before.stored[0]
            .values
            .iter()
            .find(|value| value.field == field)
            .context("no such value")?;
        ensure!(
            !Embeddings::from_value(&value.value)?.parts.is_empty(),
            "the wide image has no parts in {field}"
        );
    }

    let backups = Backups::in_folder(folder.path());
    backups
        .expect_success(
            cluster,
            &["backup", "-c", COLLECTION, "--to", &backups.location("one")?],
        )
        .await?;
    backups
        .expect_success(
            cluster,
            &["restore", "--from", &backups.location("one")?, "--as", "again"],
        )
        .await?;
    before.check_matches(omma, "again").await
}

/// A test case: the default `field`, and the `base` field that it projects (or the same field if it is no projection).
struct FieldCase<'a> {
    omma: &'a Omma,
    field: &'a str,
    base: &'a str,
}

/// Returns whether `id` is a hit with a score near 1. The score is not exact, because backfills embed thumbnails.
fn finds(response: &SearchResponse, id: &str) -> bool {
    response.hits.len() == IDS.len() && response.hits.iter().any(|hit| hit.id == id && hit.score > 0.9)
}

impl FieldCase<'_> {
    async fn call(&self, rpc: &str) -> Result<()> {
        match rpc {
            "Search" => self.search_by_image().await.and(self.search_by_other_targets().await),
            "BatchSearch" => self.batch().await,
            "Recommend" => self.recommend().await,
            "Embed" => self.embed().await,
            "GetImage" => self.read().await,
            "SearchDuplicates" => self.duplicates().await,
            "CreateSubscription" => self.write().await,
            // These are part of `read`, `duplicates` and `write`.
            "BatchGetImages" | "ListImages" | "CountImages" | "CompareCollections" => Ok(()),
            "UpsertImages" | "IngestImages" | "DeleteImages" | "ListEvents" | "DeleteSubscription" => Ok(()),
            // These are tested at the end of `check_all_rpcs`.
            "FindDuplicates" | "ListDuplicates" | "DecideDuplicates" | "ListSubscriptions" => Ok(()),
            "BeginBackup" | "ReadBackup" | "RestoreCollection" | "RestoreImages" | "FinishRestore" => Ok(()),
            // These name no field, and need no default.
            "DeleteMatchingImages" | "UpdateAttributes" | "UpdateMatchingImages" | "FollowEvents" => Ok(()),
            other => bail!("add a test case for the new RPC {other}"),
        }
    }

    async fn search_by_image(&self) -> Result<()> {
        for id in ["other", "long"] {
            let response = search(self.omma, COLLECTION, query::image(image_file(id)?, 9)).await?;
            // No model embeds images for a supplied field, so another field is used.
            ensure!(
                finds(&response, id) && (response.fields == [self.field]) == (self.base != "own"),
                "{id}: {response:?}"
            );
        }
        let response = search(
            self.omma,
            COLLECTION,
            query::with_box(query::image_id("twin", 9), sample::place()),
        )
        .await?;
        ensure!(
            response.hits[0].id == "scene" && response.hits[0].verified,
            "a box: {response:?}"
        );
        if self.base == "whole" {
            let response = search(self.omma, COLLECTION, query::image(sample::detail()?, 9)).await?;
            let best = &response.hits[0];
            ensure!(
                best.verified && best.r#box.is_some() && best.scores.contains_key(REGIONS),
                "a detail: {response:?}"
            );
        }
        Ok(())
    }

    async fn search_by_other_targets(&self) -> Result<()> {
        let response = search(self.omma, COLLECTION, query::image_id("scene", 9)).await?;
        let best = &response.hits[0];
        ensure!(
            best.id == "twin" && best.score > 0.999 && response.fields == [self.field],
            "by id: {response:?}"
        );
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        let embedding = self.omma.get_image(COLLECTION, "long", &options).await?.embeddings[self.base]
            .values
            .clone();
        let response = search(
            self.omma,
            COLLECTION,
            query::with_fields(query::embedding(embedding, 9), [(self.field, 1.0)]),
        )
        .await?;
        ensure!(
            response.hits[0].id == "long" && response.hits[0].score > 0.999,
            "by an embedding: {response:?}"
        );
        let response = search(self.omma, COLLECTION, query::text("a", 9)).await?;
        let has_text_encoder = response.fields == ["whole"] || response.fields == ["published"];
        ensure!(
            response.hits.len() == IDS.len() && has_text_encoder,
            "by words: {response:?}"
        );
        if self.base == "whole" {
            let response = search(
                self.omma,
                COLLECTION,
                query::with_fields(query::text("a", 9), [(self.field, 1.0)]),
            )
            .await?;
            ensure!(
                response.fields == [self.base],
                "words must go to the model: {response:?}"
            );
            let response = search(self.omma, COLLECTION, query::image_id("scene", 9)).await?;
            ensure!(
                response.hits[0].scores.contains_key(REGIONS),
                "the regions are ignored: {response:?}"
            );
        }
        Ok(())
    }

    async fn batch(&self) -> Result<()> {
        let targets = [
            (Target::ImageId("long".into()), 1.0),
            (Target::ImageId("other".into()), 0.5),
        ];
        let queries = [
            (query::targets(targets, 9), 2),
            (
                Query {
                    diversity: Some(0.5),
                    ..query::image_id("long", 9)
                },
                3,
            ),
            (query::with_group_by(query::image_id("long", 9), "format", 1), 1),
            (
                Query {
                    without_regions: true,
                    collapse_duplicates: true,
                    ..query::image_id("long", 9)
                },
                3,
            ),
        ];
        let (queries, counts): (Vec<_>, Vec<usize>) = queries.into_iter().unzip();
        for (response, count) in self
            .omma
            .batch_search(COLLECTION, queries, &SearchOptions::default())
            .await?
            .into_iter()
            .zip(counts)
        {
            let response = response?;
            ensure!(
                response.hits.len() == count && response.fields == [self.field],
                "{count} hits expected: {response:?}"
            );
        }
        Ok(())
    }

    async fn embed(&self) -> Result<()> {
        let input = vec![EmbedInput {
            image: image_file("other")?,
            ..Default::default()
        }];
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        let stored = self.omma.get_image(COLLECTION, "other", &options).await?.embeddings;
        // No model embeds images for a supplied field, so another field is used.
        let requested_field = if self.base == "own" { "" } else { self.field };
        let (field, mut outcomes) = self.omma.embed(COLLECTION, input, requested_field).await?;
        let values = outcomes.remove(0)?.embedding.context("no embedding")?.values;
        let score: f32 = values.iter().zip(&stored[&field].values).map(|(a, b)| a * b).sum();
        ensure!(
            score > 0.9 && (requested_field.is_empty() || field == requested_field),
            "{field}: {score}"
        );
        Ok(())
    }

    async fn recommend(&self) -> Result<()> {
        let likes = vec!["scene".into(), "long".into()];
        let dislikes = vec!["other".into()];
        let response = self
            .omma
            .recommend(RecommendRequest {
                collection: COLLECTION.into(),
                likes,
                dislikes,
                ..Default::default()
            })
            .await?;
        ensure!(
            response.field == self.field && response.hits.iter().map(|hit| &hit.id).eq(["twin"]),
            "{response:?}"
        );
        Ok(())
    }

    async fn read(&self) -> Result<()> {
        let listed = ListOptions {
            include_embeddings: true,
            ..ListOptions::default()
        };
        let listed = self.omma.list_images(COLLECTION, &listed, "").await?.images;
        ensure!(listed.iter().map(|image| &image.id).eq(IDS), "{listed:?}");
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        ensure!(
            self.omma
                .batch_get_images(COLLECTION, IDS.map(str::to_owned).into(), &options)
                .await?
                == listed
        );
        let long = self.omma.get_image(COLLECTION, "long", &options).await?;
        ensure!(
            long == listed[0] && long.embeddings.len() == VECTOR_FIELDS.len(),
            "{long:?}"
        );
        let projected = &long.embeddings[self.field].values;
        let base = &long.embeddings[self.base].values;
        let is_reversed = projected
            .iter()
            .zip(base.iter().rev())
            .all(|(projected, base)| (projected - base).abs() < 1e-3);
        ensure!(
            projected.len() == base.len() && (self.field == self.base || is_reversed),
            "{projected:?} is not derived from {base:?}"
        );
        let counts = self.omma.count_images(COLLECTION, None, vec!["name".into()], 0).await?;
        ensure!(counts.attributes[0].values.len() == IDS.len(), "{counts:?}");
        Ok(())
    }

    async fn duplicates(&self) -> Result<()> {
        let identical = |matches: &[Duplicate]| {
            let is_identical = |duplicate: &&Duplicate| {
                duplicate
                    .relation
                    .as_ref()
                    .is_some_and(|relation| relation.kind() == DuplicateKind::Identical)
            };
            matches
                .iter()
                .filter(is_identical)
                .map(|duplicate| duplicate.id.clone())
                .collect::<Vec<_>>()
        };
        let matches = self
            .omma
            .search_duplicates_by_content(COLLECTION, image_file("long")?)
            .await?
            .duplicates;
        ensure!(identical(&matches) == ["long"], "{matches:?}");
        let matches = self.omma.search_duplicates_by_id(COLLECTION, "scene").await?.duplicates;
        ensure!(identical(&matches) == ["twin"], "{matches:?}");
        let matches = self
            .omma
            .compare_collections(COLLECTION, COLLECTION, String::new())
            .await?
            .images;
        let copied = matches.iter().filter(|image| !identical(&image.duplicates).is_empty());
        ensure!(copied.map(|image| &image.id).eq(["scene", "twin"]), "{matches:?}");
        Ok(())
    }

    /// Stores two more copies of `scene` while a subscription watches for them, and deletes them.
    async fn write(&self) -> Result<()> {
        let watch = CreateSubscriptionRequest {
            collection: COLLECTION.into(),
            subscription: "scenes".into(),
            image_id: "scene".into(),
            min_score: Some(0.9),
            ..Default::default()
        };
        let is_watched = match self.omma.create_subscription(watch).await {
            Ok(created) => created.field == self.field,
            Err(error) if error.to_string().contains("after an image is stored") => false,
            Err(error) => return Err(error.into()),
        };
        ensure!(
            is_watched == (self.field != "background"),
            "subscriptions must be rejected only for background fields"
        );
        store(self.omma, COLLECTION, vec![sample::image("put")?]).await?;
        let stream = futures::stream::iter([sample::image("streamed")?]);
        self.omma
            .ingest(COLLECTION, stream, IngestOptions::default())
            .try_collect::<Vec<_>>()
            .await?;
        if is_watched {
            let mut ids = events(self.omma, COLLECTION, "scenes", &mut String::new()).await?;
            ids.sort();
            ensure!(ids == ["put", "streamed"], "the events are of {ids:?}");
            ensure!(
                found_ids(self.omma, COLLECTION, query::image_id("put", 9))
                    .await?
                    .contains("streamed")
            );
            self.omma.delete_subscription(COLLECTION, "scenes").await?;
        }
        ensure!(
            self.omma
                .delete_images(COLLECTION, vec!["put".into(), "streamed".into()])
                .await?
                == 2
        );
        Ok(())
    }
}
