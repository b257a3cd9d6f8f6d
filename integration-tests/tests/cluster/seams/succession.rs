//! Compares a collection with a model of it after each put, update, rename, deletion and expiry: each picture is found, nothing that was
//! said about it is lost, and each change of a matching image makes one event.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{boolean, timestamp};
use omma_client::{
    CollectionOptions, ListOptions, Omma, ReadOptions, attribute_update, embedding_update, filter, image_from_content,
    query, with_embedding,
};
use omma_common::duplicates::state::HIDDEN;
use omma_integration_tests::images::{draw, png, scene};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::{AttributeUpdate, CreateSubscriptionRequest, DecideDuplicatesRequest, Embedding, Field, NewImage};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use super::{about, events, found_ids, group_duplicates, sample, start, store};
use crate::home::Home;

const NAME: &str = "succession";
const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const PICTURES: u64 = 2;
const RANDOM_STEPS: usize = 60;

type Id = &'static str;

/// What the model knows of an image.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Known {
    picture: u64,
    is_public: bool,
    /// Whether its supplied embedding, if it has one, is that of the subscription.
    is_near: Option<bool>,
    is_grouped: bool,
    /// Somebody has hidden it. That counts while another image stands in for it.
    is_marked: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// With [`Known::picture`], [`Known::is_public`] and [`Known::is_near`].
    Put(Id, u64, bool, Option<bool>),
    Supply(Id, bool),
    Publish(Id, bool),
    Rename(Id, Id),
    Delete(Id),
    Expire(Id),
    /// Forms the groups, and hides the image if another one can stand in for it.
    Hide(Id),
}

/// The stand-in is renamed, deleted, replaced, and expires. Then a put only inherits the embedding by which it matches.
#[rustfmt::skip]
const KNOWN_FAULTS: [Step; 17] = {
    use Step::*;
    [
        Put("a", 0, false, None), Put("b", 0, true, Some(true)), Hide("b"), Rename("a", "c"), Rename("b", "d"), Delete("c"),
        Put("a", 0, false, None), Hide("a"), Put("a", 1, true, None),
        Put("e", 1, false, None), Hide("e"), Expire("a"),
        Supply("e", true), Put("e", 1, true, None), Put("e", 1, true, None), Put("a", 1, true, None), Hide("e"),
    ]
};

fn embedding(is_near: bool) -> Vec<f32> {
    vec![f32::from(is_near), f32::from(!is_near)]
}

/// A put of an image, without its embedding.
fn image(id: &str, Known { picture, is_public, .. }: Known) -> Result<NewImage> {
    let attributes = [("public".to_owned(), boolean(is_public))].into();
    Ok(NewImage {
        attributes,
        ..image_from_content(id, png(&draw(picture, 64, 48))?)
    })
}

struct Model {
    omma: Omma,
    images: BTreeMap<Id, Known>,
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
            _ => Step::Put(
                any,
                rng.random_range(0..PICTURES),
                rng.random(),
                rng.random::<bool>().then(|| rng.random()),
            ),
        }
    }

    /// Takes a step in the collection and in the model. Returns the image that it has created or changed.
    async fn take(&mut self, step: Step) -> Result<Option<Id>> {
        let (id, next, write) = match step {
            Step::Put(id, picture, is_public, is_near) => {
                let old = self
                    .images
                    .get(id)
                    .copied()
                    .filter(|old| old.picture == picture)
                    .unwrap_or_default();
                let next = Known {
                    picture,
                    is_public,
                    is_near: is_near.or(old.is_near),
                    ..old
                };
                let supply = |image, is_near| with_embedding(image, "own", embedding(is_near));
                (id, next, is_near.into_iter().fold(image(id, next)?, supply))
            }
            Step::Supply(id, is_near) => (
                id,
                Known {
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
                    .batch_get_images(NAME, vec![from.into()], &options)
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
                let next = Known {
                    is_public,
                    ..self.images[id]
                };
                return Ok((self.images.insert(id, next) != Some(next)).then_some(id));
            }
            Step::Delete(id) => return self.delete(id).await.map(|()| None),
            Step::Expire(id) => return self.expire(id).await.map(|()| None),
            Step::Hide(id) => return self.hide(id).await.map(|()| None),
        };
        store(&self.omma, NAME, vec![write]).await?;
        if let Step::Rename(from, _) = step {
            self.delete(from).await?;
        }
        Ok((self.images.insert(id, next) != Some(next)).then_some(id))
    }

    async fn delete(&mut self, id: Id) -> Result<()> {
        self.images.remove(id);
        ensure!(self.omma.delete_images(NAME, vec![id.into()]).await? == 1);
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
            .update_attributes(NAME, vec![update])
            .await?
            .remove(0)
            .result
            .map(drop)?)
    }

    async fn hide(&mut self, id: Id) -> Result<()> {
        group_duplicates(&self.omma, NAME).await?;
        let found = self.found().await?;
        for picture in 0..PICTURES {
            let mut copies = Vec::from_iter(self.images.iter_mut().filter(|(_, known)| known.picture == picture));
            let is_grouped = copies.len() > 1;
            let are_all_marked = copies.iter().all(|(_, known)| known.is_marked);
            copies.iter_mut().for_each(|(_, known)| known.is_grouped = is_grouped);
            // The job chooses which of them is shown again.
            if let Some((_, known)) = copies.iter_mut().find(|(id, _)| are_all_marked && found.contains(**id)) {
                known.is_marked = false;
            }
        }
        if self.has_stand_in(id) {
            self.omma
                .decide_duplicates(DecideDuplicatesRequest {
                    hide: vec![id.into()],
                    ..about(NAME)
                })
                .await?;
            self.images.entry(id).or_default().is_marked = true;
        }
        Ok(())
    }

    fn has_stand_in(&self, id: Id) -> bool {
        let mut others = self
            .images
            .iter()
            .filter(|(other, _)| **other != id)
            .map(|(_, known)| known);
        others.any(|other| other.picture == self.images[id].picture && other.is_grouped && !other.is_marked)
    }

    async fn found(&self) -> Result<BTreeSet<String>> {
        found_ids(&self.omma, NAME, query::picture(png(&draw(0, 64, 48))?, 100)).await
    }

    async fn check(&mut self, changed: Option<Id>) -> Result<()> {
        let is_hidden = |id: &Id| self.images[id].is_marked && self.has_stand_in(id);
        let (hidden, shown): (Vec<Id>, Vec<Id>) = self.images.keys().copied().partition(is_hidden);
        let found = self.found().await?;
        ensure!(found.iter().eq(&shown), "a search finds {found:?}, and not {shown:?}");
        let options = ListOptions {
            filter: Some(filter::exists(HIDDEN)),
            ..ListOptions::default()
        };
        let listed = Vec::from_iter(
            self.omma
                .list_images(NAME, &options, "")
                .await?
                .images
                .into_iter()
                .map(|image| image.id),
        );
        ensure!(listed == hidden, "{listed:?} are listed as hidden, and not {hidden:?}");

        let options = ListOptions {
            include_embeddings: true,
            ..ListOptions::default()
        };
        let listed = self.omma.list_images(NAME, &options, "").await?.images;
        ensure!(
            listed.iter().map(|image| &image.id).eq(self.images.keys()),
            "{listed:?}"
        );
        for (image, known) in listed.iter().zip(self.images.values()) {
            let own = image.embeddings.get("own").map(|own| own.values.clone());
            ensure!(
                own == known.is_near.map(embedding),
                "{} has the embedding {own:?}",
                image.id
            );
        }

        let matching = changed.filter(|id| self.images[id].is_public && self.images[id].is_near == Some(true));
        let ids = events(&self.omma, NAME, "near", &mut self.cursor).await?;
        ensure!(
            ids == matching.as_slice(),
            "the events are of {ids:?}, and not of {matching:?}"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_picture_is_found_and_keeps_what_was_said_whatever_happens_to_its_copies() -> Result<()> {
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
    omma.create_collection_with(NAME, options).await?;
    let request = CreateSubscriptionRequest {
        collection: NAME.into(),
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
    for n in 0..KNOWN_FAULTS.len() + RANDOM_STEPS {
        let step = KNOWN_FAULTS
            .get(n)
            .copied()
            .unwrap_or_else(|| model.random_step(&mut rng));
        steps.push(step);
        let changed = model
            .take(step)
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
        let listed = home.json(&format!("list --where {HIDDEN}=true"))?;
        anyhow::Ok(Vec::from_iter(
            listed["images"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|image| image["id"].clone()),
        ))
    };
    home.says("index files", "4 new")?;
    home.says("duplicates", "form-signed.png")?;
    home.says("duplicates separate old/form.png old/form-signed.png", "no duplicates")?;
    home.says("duplicates hide --all", "1 image")?;
    ensure!(hidden()? == ["old/cat-copy.png"]);

    std::fs::rename(home.folder.join("files/old"), home.folder.join("files/new"))?;
    home.says("index files --prune=all", "4 new")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the rename has lost a decision");
    home.says("duplicates", "")?;
    home.says("duplicates hide --all", "0 images")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the job has lost a decision");
    Ok(())
}
