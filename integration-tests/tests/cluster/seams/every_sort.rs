//! Each call on images works whichever sort of field is the default, and in whichever order the fields were added.

use anyhow::{Context, Result, bail, ensure};
use futures::TryStreamExt;
use omma_client::{IngestOptions, ListOptions, Omma, ReadOptions, SearchOptions, query};
use omma_common::embeddings::Embeddings;
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::weighted_target::Target;
use omma_proto::v1::*;
use prost_reflect::DescriptorPool;

use super::content::Content;
use super::sample::{self, IDS, REGIONS, VECTORS, picture};
use super::{about, events, found_ids, group_duplicates, search, store};
use crate::backup::Backups;

const NAME: &str = "sorts";
const SERVICES: [&str; 5] = [
    "BackupService",
    "DuplicateService",
    "ImageService",
    "SearchService",
    "SubscriptionService",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_call_and_a_restore_work_with_every_sort_of_field() -> Result<()> {
    let (cluster, omma) = sample::start("every_sort", 2).await?;
    sample::create(&omma, NAME).await?;
    try_all(&cluster, &omma, "learned").await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_and_a_restore_work_with_fields_that_were_backfilled_in_another_order() -> Result<()> {
    let (cluster, omma) = sample::start("every_sort_backfilled", 2).await?;
    sample::grow(&omma, NAME).await?;
    try_all(&cluster, &omma, "own").await
}

/// The slow calls are only tried with the `last` default.
async fn try_all(cluster: &Cluster, omma: &Omma, last: &str) -> Result<()> {
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let services = pool
        .services()
        .filter(|service| service.package_name() == "omma.v1" && SERVICES.contains(&service.name()));
    let rpcs = Vec::from_iter(services.flat_map(|service| Vec::from_iter(service.methods())));
    ensure!(rpcs.len() > 20, "only {} calls were found", rpcs.len());
    for (field, base) in VECTORS {
        sample::set_default(omma, NAME, field).await?;
        for rpc in &rpcs {
            let called = Sort { omma, field, base }.call(rpc.name()).await;
            called.with_context(|| format!("{} with the default {field}", rpc.name()))?;
        }
    }
    the_order_of_fields_changes_no_hit(omma).await?;
    sample::set_default(omma, NAME, last).await?;
    group_duplicates(omma, NAME).await?;
    omma.decide_duplicates(DecideDuplicatesRequest {
        hide: vec!["twin".into()],
        ..about(NAME)
    })
    .await?;
    restore(cluster, omma).await
}

async fn the_order_of_fields_changes_no_hit(omma: &Omma) -> Result<()> {
    let hits = async |names: [&str; 2]| {
        let query = query::using(query::picture(sample::detail()?, 4), names.map(|name| (name, 1.0)));
        anyhow::Ok(search(omma, NAME, query).await?.hits)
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
    let before = Content::of(omma, NAME).await?;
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
            "the long picture has no parts in {field}"
        );
    }
    let backups = Backups::in_folder(folder.path());
    backups
        .succeed(cluster, &["backup", NAME, "--to", &backups.place("one")?])
        .await?;
    backups
        .succeed(cluster, &["restore", "--from", &backups.place("one")?, "--as", "again"])
        .await?;
    before.is_in(omma, "again").await
}

/// The default field, and the one in whose vector space its queries begin.
struct Sort<'a> {
    omma: &'a Omma,
    field: &'a str,
    base: &'a str,
}

/// Whether the image is a hit with about the score of its own picture. A job has only seen its thumbnail.
fn finds(found: &SearchResponse, id: &str) -> bool {
    found.hits.len() == IDS.len() && found.hits.iter().any(|hit| hit.id == id && hit.score > 0.9)
}

impl Sort<'_> {
    async fn call(&self, rpc: &str) -> Result<()> {
        match rpc {
            "Search" => self.by_pictures().await.and(self.by_others().await),
            "BatchSearch" => self.batch().await,
            "Recommend" => self.recommend().await,
            "Embed" => self.embed().await,
            "GetImage" => self.read().await,
            "SearchDuplicates" => self.duplicates().await,
            "CreateSubscription" => self.write().await,
            // These are part of `read`, `duplicates` and `write`.
            "BatchGetImages" | "ListImages" | "CountImages" | "CompareCollections" => Ok(()),
            "UpsertImages" | "IngestImages" | "DeleteImages" | "ListEvents" | "DeleteSubscription" => Ok(()),
            // These are at the end of `try_all`.
            "FindDuplicates" | "ListDuplicates" | "DecideDuplicates" | "ListSubscriptions" => Ok(()),
            "BeginBackup" | "ReadBackup" | "RestoreCollection" | "RestoreImages" => Ok(()),
            // These name no field, and need no default.
            "DeleteMatchingImages" | "UpdateAttributes" | "UpdateMatchingImages" | "FollowEvents" => Ok(()),
            other => bail!("{other} is new: add a call of it here"),
        }
    }

    async fn by_pictures(&self) -> Result<()> {
        for id in ["other", "long"] {
            let found = search(self.omma, NAME, query::picture(picture(id)?, 9)).await?;
            // No model embeds pictures for a supplied field, so another field answers.
            ensure!(
                finds(&found, id) && (found.fields == [self.field]) == (self.base != "own"),
                "{id}: {found:?}"
            );
        }
        let found = search(
            self.omma,
            NAME,
            query::cropped(query::stored("twin", 9), sample::place()),
        )
        .await?;
        ensure!(
            found.hits[0].id == "scene" && found.hits[0].verified,
            "a box: {found:?}"
        );
        if self.base == "whole" {
            let found = search(self.omma, NAME, query::picture(sample::detail()?, 9)).await?;
            let best = &found.hits[0];
            ensure!(
                best.verified && best.r#box.is_some() && best.scores.contains_key(REGIONS),
                "a detail: {found:?}"
            );
        }
        Ok(())
    }

    async fn by_others(&self) -> Result<()> {
        let found = search(self.omma, NAME, query::stored("scene", 9)).await?;
        let best = &found.hits[0];
        ensure!(
            best.id == "twin" && best.score > 0.999 && found.fields == [self.field],
            "by id: {found:?}"
        );
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        let embedding = self.omma.get_image(NAME, "long", &options).await?.embeddings[self.base]
            .values
            .clone();
        let found = search(
            self.omma,
            NAME,
            query::using(query::embedding(embedding, 9), [(self.field, 1.0)]),
        )
        .await?;
        ensure!(
            found.hits[0].id == "long" && found.hits[0].score > 0.999,
            "by an embedding: {found:?}"
        );
        let found = search(self.omma, NAME, query::text("a", 9)).await?;
        let takes_words = found.fields == ["whole"] || found.fields == ["published"];
        ensure!(found.hits.len() == IDS.len() && takes_words, "by words: {found:?}");
        if self.base == "whole" {
            let found = search(self.omma, NAME, query::using(query::text("a", 9), [(self.field, 1.0)])).await?;
            ensure!(found.fields == [self.base], "words must go to the model: {found:?}");
            let found = search(self.omma, NAME, query::stored("scene", 9)).await?;
            ensure!(
                found.hits[0].scores.contains_key(REGIONS),
                "the regions are ignored: {found:?}"
            );
        }
        Ok(())
    }

    async fn batch(&self) -> Result<()> {
        let terms = [
            (Target::ImageId("long".into()), 1.0),
            (Target::ImageId("other".into()), 0.5),
        ];
        let queries = [
            (query::terms(terms, 9), 2),
            (
                Query {
                    diversity: Some(0.5),
                    ..query::stored("long", 9)
                },
                3,
            ),
            (query::grouped(query::stored("long", 9), "format", 1), 1),
            (
                Query {
                    without_regions: true,
                    collapse_duplicates: true,
                    ..query::stored("long", 9)
                },
                3,
            ),
        ];
        let (queries, counts): (Vec<_>, Vec<usize>) = queries.into_iter().unzip();
        for (found, count) in self
            .omma
            .batch_search(NAME, queries, &SearchOptions::default())
            .await?
            .into_iter()
            .zip(counts)
        {
            let found = found?;
            ensure!(
                found.hits.len() == count && found.fields == [self.field],
                "{count} hits expected: {found:?}"
            );
        }
        Ok(())
    }

    async fn embed(&self) -> Result<()> {
        let input = vec![EmbedInput {
            image: picture("other")?,
            ..Default::default()
        }];
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        let stored = self.omma.get_image(NAME, "other", &options).await?.embeddings;
        // No model embeds pictures for a supplied field, so another field answers.
        let asked = if self.base == "own" { "" } else { self.field };
        let (field, mut outcomes) = self.omma.embed(NAME, input, asked).await?;
        let values = outcomes.remove(0)?.embedding.context("no embedding")?.values;
        let score: f32 = values.iter().zip(&stored[&field].values).map(|(a, b)| a * b).sum();
        ensure!(score > 0.9 && (asked.is_empty() || field == asked), "{field}: {score}");
        Ok(())
    }

    async fn recommend(&self) -> Result<()> {
        let likes = vec!["scene".into(), "long".into()];
        let dislikes = vec!["other".into()];
        let found = self
            .omma
            .recommend(RecommendRequest {
                collection: NAME.into(),
                likes,
                dislikes,
                ..Default::default()
            })
            .await?;
        ensure!(
            found.field == self.field && found.hits.iter().map(|hit| &hit.id).eq(["twin"]),
            "{found:?}"
        );
        Ok(())
    }

    async fn read(&self) -> Result<()> {
        let listed = ListOptions {
            include_embeddings: true,
            ..ListOptions::default()
        };
        let listed = self.omma.list_images(NAME, &listed, "").await?.images;
        ensure!(listed.iter().map(|image| &image.id).eq(IDS), "{listed:?}");
        let options = ReadOptions {
            include_embeddings: true,
            ..ReadOptions::default()
        };
        ensure!(
            self.omma
                .batch_get_images(NAME, IDS.map(str::to_owned).into(), &options)
                .await?
                == listed
        );
        let long = self.omma.get_image(NAME, "long", &options).await?;
        ensure!(long == listed[0] && long.embeddings.len() == VECTORS.len(), "{long:?}");
        let own = &long.embeddings[self.field].values;
        let base = &long.embeddings[self.base].values;
        let is_reversed = own
            .iter()
            .zip(base.iter().rev())
            .all(|(own, base)| (own - base).abs() < 1e-3);
        ensure!(
            own.len() == base.len() && (self.field == self.base || is_reversed),
            "{own:?} is not of {base:?}"
        );
        let counts = self.omma.count_images(NAME, None, vec!["name".into()], 0).await?;
        ensure!(counts.attributes[0].values.len() == IDS.len(), "{counts:?}");
        Ok(())
    }

    async fn duplicates(&self) -> Result<()> {
        let identical = |found: &[Duplicate]| {
            let is_identical = |one: &&Duplicate| {
                one.relation
                    .as_ref()
                    .is_some_and(|to| to.kind() == DuplicateKind::Identical)
            };
            Vec::from_iter(found.iter().filter(is_identical).map(|one| one.id.clone()))
        };
        let found = self
            .omma
            .duplicates_of_picture(NAME, picture("long")?)
            .await?
            .duplicates;
        ensure!(identical(&found) == ["long"], "{found:?}");
        let found = self.omma.duplicates_of_image(NAME, "scene").await?.duplicates;
        ensure!(identical(&found) == ["twin"], "{found:?}");
        let found = self.omma.compare_collections(NAME, NAME, String::new()).await?.images;
        let copied = found.iter().filter(|image| !identical(&image.duplicates).is_empty());
        ensure!(copied.map(|image| &image.id).eq(["scene", "twin"]), "{found:?}");
        Ok(())
    }

    /// Stores two more copies of `scene` while a subscription watches for them, and deletes them.
    async fn write(&self) -> Result<()> {
        let watch = CreateSubscriptionRequest {
            collection: NAME.into(),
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
            "only a field in the background cannot be watched"
        );
        store(self.omma, NAME, vec![sample::image("put")?]).await?;
        let stream = futures::stream::iter([sample::image("streamed")?]);
        self.omma
            .ingest(NAME, stream, IngestOptions::default())
            .try_collect::<Vec<_>>()
            .await?;
        if is_watched {
            let mut ids = events(self.omma, NAME, "scenes", &mut String::new()).await?;
            ids.sort();
            ensure!(ids == ["put", "streamed"], "the events are of {ids:?}");
            ensure!(
                found_ids(self.omma, NAME, query::stored("put", 9))
                    .await?
                    .contains("streamed")
            );
            self.omma.delete_subscription(NAME, "scenes").await?;
        }
        ensure!(
            self.omma
                .delete_images(NAME, vec!["put".into(), "streamed".into()])
                .await?
                == 2
        );
        Ok(())
    }
}
