//! A snapshot of everything that the API exposes about a collection, for comparison with a restored copy.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use omma_client::{ListOptions, Omma, query};
use omma_proto::v1::{BackupImage, Collection, DuplicateGroup, DuplicateKind, Image, Subscription, Weights};

use super::{found_ids, wait_for_backfills};

pub(super) struct Content {
    settings: Collection,
    weights: Vec<Weights>,
    subscriptions: Vec<Subscription>,
    groups: Vec<DuplicateGroup>,
    /// The IDs returned by a search for the image `other`.
    pub(super) found: BTreeSet<String>,
    images: Vec<Image>,
    /// The backup records. Unlike `images`, they include regions, the crops of wide images, and all duplicate
    /// decisions.
    pub(super) stored: Vec<BackupImage>,
}

impl Content {
    /// Waits for the collection's backfills, and then reads its content.
    pub(super) async fn read(omma: &Omma, name: &str) -> Result<Self> {
        wait_for_backfills(omma, name).await?;
        let mut settings = omma.get_collection(name).await?;
        let mut weights = Vec::new();
        (
            settings.name,
            settings.uid,
            settings.create_time,
            settings.digest,
            settings.memory_bytes,
            settings.restore,
        ) = Default::default();
        for field in &mut settings.fields {
            field.id = 0;
            if field.weights().is_some() {
                weights.push(omma.get_field_weights(name, &field.name).await?);
            }
        }
        let options = ListOptions {
            include_embeddings: true,
            include_thumbnail: true,
            ..ListOptions::default()
        };
        Ok(Self {
            settings,
            weights,
            subscriptions: omma.list_subscriptions(name).await?,
            groups: omma
                .list_duplicates(name, DuplicateKind::Unspecified, String::new())
                .await?
                .groups,
            found: found_ids(omma, name, query::image_id("other", 100)).await?,
            images: omma.list_images(name, &options, "").await?.images,
            stored: stored(omma, name).await?,
        })
    }

    /// Checks that the collection `name` has exactly this content.
    pub(super) async fn check_matches(&self, omma: &Omma, name: &str) -> Result<()> {
        let Self {
            settings,
            weights,
            subscriptions,
            groups,
            found,
            images,
            stored,
        } = Self::read(omma, name).await?;
        ensure!(settings == self.settings, "{settings:?} was {:?}", self.settings);
        ensure!(weights == self.weights, "the weights have changed");
        ensure!(
            subscriptions == self.subscriptions,
            "{subscriptions:?} was {:?}",
            self.subscriptions
        );
        ensure!(groups == self.groups, "{groups:?} was {:?}", self.groups);
        ensure!(found == self.found, "{found:?} was {:?}", self.found);
        ensure!(images == self.images, "the images have changed");
        ensure!(stored == self.stored, "the stored values have changed");
        Ok(())
    }
}

async fn stored(omma: &Omma, name: &str) -> Result<Vec<BackupImage>> {
    let mut images = Vec::new();
    for snapshot in omma.begin_backup(name, &[]).await?.group_backups {
        let mut next = Some(String::new());
        while let Some(token) = next {
            let page = omma.read_backup(name, &snapshot.backup_token, &token).await?;
            images.extend(page.images);
            next = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
    }
    images.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(images)
}
