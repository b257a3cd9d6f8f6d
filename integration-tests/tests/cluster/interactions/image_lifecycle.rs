//! Compares a collection with a reference model after each upsert, update, rename, deletion and expiry. Each distinct
//! image file stays searchable, supplied values and decisions are kept, and each change to a matching image emits one
//! event.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{boolean, timestamp};
use omma_client::{
    CollectionOptions, ListOptions, Omma, ReadOptions, attribute_update, embedding_update, filter, image_from_content,
    query, with_embedding,
};
use omma_common::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_integration_tests::images::{draw, png, scene};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::{AttributeUpdate, CreateSubscriptionRequest, DecideDuplicatesRequest, Embedding, Field, NewImage};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use super::{empty_decisions, events, found_ids, group_duplicates, sample, start, store};
use crate::home::Home;

const COLLECTION: &str = "succession";
const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const DISTINCT_FILES: u64 = 2;
const RANDOM_STEPS: usize = 60;

type Id = &'static str;

/// The expected state of an image.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct ImageState {
    content_seed: u64,
    is_public: bool,
    /// Whether the supplied embedding, if any, matches the subscription.
    is_near: Option<bool>,
    is_grouped: bool,
    /// Whether the image is marked as hidden. The mark only takes effect while the image has a kept copy.
    is_marked: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Upserts an image with the given `content_seed`, `is_public` and `is_near` (see [`ImageState`]).
    Upsert(Id, u64, bool, Option<bool>),
    Supply(Id, bool),
    Publish(Id, bool),
    Rename(Id, Id),
    Delete(Id),
    Expire(Id),
    /// Groups the duplicates, and hides the image if it has a kept copy.
    Hide(Id),
}

/// Steps that exposed past bugs: the kept copy is renamed, deleted, replaced and expired. Then an upsert matches the
/// subscription only through an embedding that it inherits.
#[rustfmt::skip]
const REGRESSION_STEPS: [Step; 17] = {
    use Step::*;
    [
        Upsert("a", 0, false, None), Upsert("b", 0, true, Some(true)), Hide("b"), Rename("a", "c"), Rename("b", "d"), Delete("c"),
        Upsert("a", 0, false, None), Hide("a"), Upsert("a", 1, true, None),
        Upsert("e", 1, false, None), Hide("e"), Expire("a"),
        Supply("e", true), Upsert("e", 1, true, None), Upsert("e", 1, true, None), Upsert("a", 1, true, None), Hide("e"),
    ]
};

fn embedding(is_near: bool) -> Vec<f32> {
    vec![f32::from(is_near), f32::from(!is_near)]
}

/// Builds the image to upsert, without its supplied embedding.
fn image(
    id: &str,
    ImageState {
        content_seed,
        is_public,
        ..
    }: ImageState,
) -> Result<NewImage> {
    let attributes = [("public".to_owned(), boolean(is_public))].into();
    Ok(NewImage {
        attributes,
        ..image_from_content(id, png(&draw(content_seed, 64, 48))?)
    })
}

struct Model {
    omma: Omma,
    images: BTreeMap<Id, ImageState>,
    cursor: String,
}

impl Model {
    fn random_step(&self, rng: &mut StdRng) -> Step {
        let any = IDS[rng.random_range(0..IDS.len())];
        let free = IDS.into_iter().filter(|id| !self.images.contains_key(id));
        match (
            rng.random_range(0..14),
            self.images.keys().copied().choose(rng),
            free.choose(rng),
        ) {
            (0, Some(id), _) => Step::Supply(id, rng.random()),
            (1 | 2, Some(id), Some(free)) => Step::Rename(id, free),
            (3, Some(id), _) => Step::Delete(id),
            (4, Some(id), _) => Step::Expire(id),
            (6 | 7, Some(id), _) => Step::Publish(id, rng.random()),
            (5, Some(id), _) => Step::Hide(id),
            _ => Step::Upsert(
                any,
                rng.random_range(0..DISTINCT_FILES),
                rng.random(),
                rng.random::<bool>().then(|| rng.random()),
            ),
        }
    }

    /// Applies a step to the collection and the model. Returns the ID of the image that it created or changed.
    async fn apply(&mut self, step: Step) -> Result<Option<Id>> {
        let (id, next, write) = match step {
            Step::Upsert(id, content_seed, is_public, is_near) => {
                let old = self
                    .images
                    .get(id)
                    .copied()
                    .filter(|old| old.content_seed == content_seed)
                    .unwrap_or_default();
                let next = ImageState {
                    content_seed,
                    is_public,
                    is_near: is_near.or(old.is_near),
                    ..old
                };
                let supply = |image, is_near| with_embedding(image, "own", embedding(is_near));
                (id, next, is_near.into_iter().fold(image(id, next)?, supply))
            }
            Step::Supply(id, is_near) => (
                id,
                ImageState {
                    is_near: Some(is_near),
                    ..self.images[id]
                },
                embedding_update(id, "own", embedding(is_near)),
            ),
            Step::Rename(from, to) => {
                let options = ReadOptions {
                    include_rename_token: true,
                    ..ReadOptions::default()
                };
                let rename_token = self
                    .omma
                    .batch_get_images(COLLECTION, vec![from.into()], &options)
                    .await?
                    .remove(0)
                    .rename_token;
                (
                    to,
                    self.images[from],
                    NewImage {
                        rename_token,
                        ..image(to, self.images[from])?
                    },
                )
            }
            Step::Publish(id, is_public) => {
                self.update(attribute_update(id, [("public", boolean(is_public))]))
                    .await?;
                let next = ImageState {
                    is_public,
                    ..self.images[id]
                };
                return Ok((self.images.insert(id, next) != Some(next)).then_some(id));
            }
            Step::Delete(id) => return self.delete(id).await.map(|()| None),
            Step::Expire(id) => return self.expire(id).await.map(|()| None),
            Step::Hide(id) => return self.hide(id).await.map(|()| None),
        };
        store(&self.omma, COLLECTION, vec![write]).await?;
        if let Step::Rename(from, _) = step {
            self.delete(from).await?;
        }
        Ok((self.images.insert(id, next) != Some(next)).then_some(id))
    }

    async fn delete(&mut self, id: Id) -> Result<()> {
        self.images.remove(id);
        ensure!(self.omma.delete_images(COLLECTION, vec![id.into()]).await? == 1);
        Ok(())
    }

    async fn expire(&mut self, id: Id) -> Result<()> {
        self.images.remove(id);
        let update = attribute_update(
            id,
            [("until", timestamp(prost_types::Timestamp { seconds: 1, nanos: 0 }))],
        );
        self.update(AttributeUpdate {
            remove_others: true,
            ..update
        })
        .await
    }

    async fn update(&self, update: AttributeUpdate) -> Result<()> {
        Ok(self
            .omma
            .update_attributes(COLLECTION, vec![update])
            .await?
            .remove(0)
            .result
            .map(drop)?)
    }

    async fn hide(&mut self, id: Id) -> Result<()> {
        group_duplicates(&self.omma, COLLECTION).await?;
        let searchable_ids = self.searchable_ids().await?;
        for content_seed in 0..DISTINCT_FILES {
            let mut copies: Vec<_> = self
                .images
                .iter_mut()
                .filter(|(_, state)| state.content_seed == content_seed)
                .collect();
            let is_grouped = copies.len() > 1;
            let are_all_marked = copies.iter().all(|(_, state)| state.is_marked);
            for (_, state) in &mut copies {
                state.is_grouped = is_grouped;
            }
            // The job chooses which of them is shown again.
            if let Some((_, state)) = copies
                .iter_mut()
                .find(|(id, _)| are_all_marked && searchable_ids.contains(**id))
            {
                state.is_marked = false;
            }
        }
        if self.has_kept_copy(id) {
            self.omma
                .decide_duplicates(DecideDuplicatesRequest {
                    hide: vec![id.into()],
                    ..empty_decisions(COLLECTION)
                })
                .await?;
            self.images.entry(id).or_default().is_marked = true;
        }
        Ok(())
    }

    fn has_kept_copy(&self, id: Id) -> bool {
        let mut others = self
            .images
            .iter()
            .filter(|(other, _)| **other != id)
            .map(|(_, state)| state);
        others.any(|other| other.content_seed == self.images[id].content_seed && other.is_grouped && !other.is_marked)
    }

    async fn searchable_ids(&self) -> Result<BTreeSet<String>> {
        found_ids(&self.omma, COLLECTION, query::image(png(&draw(0, 64, 48))?, 100)).await
    }

    async fn check(&mut self, changed: Option<Id>) -> Result<()> {
        let is_hidden = |id: &Id| self.images[id].is_marked && self.has_kept_copy(id);
        let (hidden, visible_ids): (Vec<Id>, Vec<Id>) = self.images.keys().copied().partition(is_hidden);
        let searchable_ids = self.searchable_ids().await?;
        ensure!(
            searchable_ids.iter().eq(&visible_ids),
            "a search finds {searchable_ids:?}, and not {visible_ids:?}"
        );
        let options = ListOptions {
            filter: Some(filter::exists(HIDDEN_ATTRIBUTE)),
            ..ListOptions::default()
        };
        let listed: Vec<_> = self
            .omma
            .list_images(COLLECTION, &options, "")
            .await?
            .images
            .into_iter()
            .map(|image| image.id)
            .collect();
        ensure!(listed == hidden, "{listed:?} are listed as hidden, and not {hidden:?}");

        let options = ListOptions {
            include_embeddings: true,
            ..ListOptions::default()
        };
        let listed = self.omma.list_images(COLLECTION, &options, "").await?.images;
        ensure!(
            listed.iter().map(|image| &image.id).eq(self.images.keys()),
            "{listed:?}"
        );
        for (image, state) in listed.iter().zip(self.images.values()) {
            let supplied = image.embeddings.get("own").map(|supplied| supplied.values.clone());
            ensure!(
                supplied == state.is_near.map(embedding),
                "{} has the embedding {supplied:?}",
                image.id
            );
        }

        let matching = changed.filter(|id| self.images[id].is_public && self.images[id].is_near == Some(true));
        let ids = events(&self.omma, COLLECTION, "near", &mut self.cursor).await?;
        ensure!(
            ids == matching.as_slice(),
            "the events are of {ids:?}, and not of {matching:?}"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn images_stay_searchable_and_keep_their_data_when_their_copies_change() -> Result<()> {
    let mut rng = generator(seed("succession"), 0);
    let (_cluster, omma) = start("succession", 2).await?;
    let fields = vec![
        Field {
            model: "clip".into(),
            ..Field::default()
        },
        sample::supplied(2),
    ];
    let options = CollectionOptions {
        fields,
        expiry_attribute: "until".into(),
        ..Default::default()
    };
    omma.create_collection_with(COLLECTION, options).await?;
    let request = CreateSubscriptionRequest {
        collection: COLLECTION.into(),
        subscription: "near".into(),
        field: "own".into(),
        embedding: Some(Embedding {
            values: embedding(true),
        }),
        filter: Some(filter::equals("public", boolean(true))),
        min_score: Some(0.9),
        ..Default::default()
    };
    omma.create_subscription(request).await?;
    let mut model = Model {
        omma,
        images: BTreeMap::new(),
        cursor: String::new(),
    };

    let mut steps = Vec::new();
    for n in 0..REGRESSION_STEPS.len() + RANDOM_STEPS {
        let step = REGRESSION_STEPS
            .get(n)
            .copied()
            .unwrap_or_else(|| model.random_step(&mut rng));
        steps.push(step);
        let changed = model
            .apply(step)
            .await
            .with_context(|| format!("the last of {steps:?}"))?;
        model
            .check(changed)
            .await
            .with_context(|| format!("after {steps:?}, with {:?}", model.images))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_follow_the_files_that_index_finds_renamed() -> Result<()> {
    let home = Home::start("renamed_decisions").await?;
    let form = png(&scene(1))?.to_vec();
    let cat = png(&scene(2))?.to_vec();
    let signed = [&form[..], b"\n"].concat();
    std::fs::create_dir_all(home.folder.join("files/old"))?;
    for (name, bytes) in [
        ("form", &form),
        ("form-signed", &signed),
        ("cat", &cat),
        ("cat-copy", &cat),
    ] {
        std::fs::write(home.folder.join(format!("files/old/{name}.png")), bytes)?;
    }

    let hidden = || {
        let listed = home.json(&format!("list --where {HIDDEN_ATTRIBUTE}=true"))?;
        anyhow::Ok(
            listed["images"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|image| image["id"].clone())
                .collect::<Vec<_>>(),
        )
    };
    home.expect_success("index files", "4 new")?;
    home.expect_success("duplicates", "form-signed.png")?;
    home.expect_success("duplicates separate old/form.png old/form-signed.png", "not duplicates")?;
    home.expect_success("duplicates hide --all", "1 image")?;
    ensure!(hidden()? == ["old/cat-copy.png"]);

    std::fs::rename(home.folder.join("files/old"), home.folder.join("files/new"))?;
    home.expect_success("index files --prune=all", "4 new")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the rename has lost a decision");
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide --all", "0 images")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the job has lost a decision");
    Ok(())
}
