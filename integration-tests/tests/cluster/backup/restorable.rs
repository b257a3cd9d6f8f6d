//! What was accepted can be restored: random collections and aliases are backed up, restored, and compared.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use omma_client::{ListOptions, Omma};
use omma_common::embeddings::Embeddings;
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_DIMENSION};
use omma_common::schema::values::of_attributes;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{Alias, AttributeValue, BackupImage, BackupValue, Collection, CountImagesResponse, Image};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use rand::RngExt;

use super::{Backups, arbitrary, connect};

/// More than the snapshots that a shard group can have at once.
const COLLECTIONS: usize = 10;

/// All that clients can see of a collection.
#[derive(Debug)]
struct Content {
    settings: Collection,
    images: Vec<Image>,
    colors: CountImagesResponse,
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_accepted_is_restored() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let source = Cluster::start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("restorable_source")
    })
    .await?;
    let omma = connect(&source).await?;
    let (contents, aliases) = fill(&omma, seed("restorable")).await?;
    every_setting_is_tried(&contents)?;

    let Alias {
        name: alias,
        collection,
    } = &aliases[0];
    let one = backups.place("one")?;
    let all = backups.place("all")?;
    backups.succeed(&source, &["backup", alias, "--to", &one]).await?;
    backups
        .succeed(&source, &["restore", "--from", &one, "--as", "again"])
        .await?;
    compare(&omma, "again", &contents[collection]).await?;
    omma.delete_collection("again").await?;
    backups.succeed(&source, &["backup", "--all", "--to", &all]).await?;
    drop(source);

    let lower = ["--max-attributes=1", "--max-attribute-bytes=9", "--max-id-bytes=1"];
    let options = ClusterOptions::single("restorable_target").coordinator_flags(&lower);
    let target = Cluster::start(ClusterOptions { groups: 3, ..options }).await?;
    let omma = connect(&target).await?;
    // The second time is as after an interruption.
    for resume in [&[][..], &["--resume"]] {
        let restored = backups
            .succeed(&target, &[&["restore", "--from", &all], resume].concat())
            .await?;
        let restored = restored["collections"].as_array().context("no collections")?;
        ensure!(omma.list_collections().await?.len() == COLLECTIONS && restored.len() == COLLECTIONS);
        for ((name, content), said) in contents.iter().zip(restored) {
            compare(&omma, name, content).await?;
            let alive = said["images"]
                .as_u64()
                .zip(said["expired"].as_u64())
                .map(|(all, expired)| all - expired);
            ensure!(alive == Some(content.images.len() as u64), "{said}");
        }
        ensure!(omma.list_aliases().await? == aliases);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_images_are_restored_at_the_lowest_limit_of_messages() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let options = ClusterOptions::single("restorable_largest").coordinator_flags(&["--max-message-bytes=17825792"]);
    let cluster = Cluster::start(options).await?;
    let omma = connect(&cluster).await?;
    let place = backups.place("a")?;
    let collection = cluster.client()?.create("a", Some(MAX_DIMENSION)).await?;
    let text = AttributeValue {
        kind: Some(Kind::StringValue("x".repeat(MAX_ATTRIBUTE_BYTES - 16))),
    };
    // Floats take twice the bytes of what a put stores.
    let embedding = Embeddings::from(Vec::from_iter((0..MAX_DIMENSION).map(|n| f32::from(n == 0)))).to_message(false);
    let values = [
        ("default", embedding.encode_to_vec().into()),
        (
            "omma.attributes",
            of_attributes([("a".to_owned(), text)].into(), Default::default()),
        ),
        ("omma.thumbnail", vec![7; 1 << 20].into()),
    ];
    let values = values
        .map(|(field, value)| BackupValue {
            field: field.into(),
            value,
        })
        .into();
    let image = BackupImage {
        values,
        ..BackupImage::default()
    };
    for id in 0..20 {
        omma.restore_images(
            &collection,
            vec![BackupImage {
                id: id.to_string(),
                ..image.clone()
            }],
        )
        .await?;
    }
    backups.succeed(&cluster, &["backup", "a", "--to", &place]).await?;
    ensure!(
        backups
            .succeed(&cluster, &["restore", "--from", &place, "--as", "b"])
            .await?["images"]
            == 20
    );
    Ok(())
}

/// Creates the collections, of which the last stays empty, and their aliases. The first alias leads to pictures.
async fn fill(omma: &Omma, seed: u64) -> Result<(BTreeMap<String, Content>, Vec<Alias>)> {
    let mut rng = generator(seed, 0);
    let mut contents = BTreeMap::new();
    for n in 0..COLLECTIONS {
        let name = format!("{n}{}", "-".repeat(rng.random_range(0..64)));
        let collection = omma
            .create_collection_with(&name, arbitrary::settings(&mut rng, n))
            .await?;
        if n + 1 < COLLECTIONS {
            for outcome in omma
                .upsert_images(&name, arbitrary::images(&mut rng, &collection, n < 2)?)
                .await?
            {
                outcome.result.with_context(|| outcome.id.clone())?;
            }
        }
        for alias in 0..rng.random_range(usize::from(n == 0)..3) {
            omma.set_alias(&format!("alias-{n}-{alias}"), &name).await?;
        }
        contents.insert(name.clone(), content(omma, &name).await?);
    }
    Ok((contents, omma.list_aliases().await?))
}

/// Fails when the protocol gets a setting that no collection of this test has.
fn every_setting_is_tried(contents: &BTreeMap<String, Content>) -> Result<()> {
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let descriptor = pool
        .get_message_by_name("omma.v1.Collection")
        .context("no such message")?;
    let mut all = DynamicMessage::new(descriptor.clone());
    contents
        .values()
        .try_for_each(|content| all.transcode_from(&content.settings))?;
    let no_settings = [
        "name",
        "uid",
        "create_time",
        "image_count",
        "digest",
        "thumbnail_bytes",
        "memory_bytes",
    ];
    for field in descriptor.fields().filter(|field| !no_settings.contains(&field.name())) {
        ensure!(
            all.has_field(&field),
            "no collection has the setting {}: add it to `arbitrary`",
            field.name()
        );
    }
    Ok(())
}

async fn content(omma: &Omma, name: &str) -> Result<Content> {
    let mut settings = omma.get_collection(name).await?;
    (settings.name, settings.uid, settings.create_time) = Default::default();
    // These include expired images until they are deleted.
    (
        settings.image_count,
        settings.digest,
        settings.thumbnail_bytes,
        settings.memory_bytes,
    ) = Default::default();
    settings.fields.iter_mut().for_each(|field| field.image_count = None);
    let options = ListOptions {
        include_embeddings: true,
        include_thumbnail: true,
        ..ListOptions::default()
    };
    let mut images = Vec::new();
    let take = |image| {
        images.push(image);
        true
    };
    omma.each_image(name, &options, take).await?;
    let colors = omma.count_images(name, None, vec!["omma.colors".to_owned()], 0).await?;
    Ok(Content {
        settings,
        images,
        colors,
    })
}

async fn compare(omma: &Omma, name: &str, before: &Content) -> Result<()> {
    let Content {
        settings,
        images,
        colors,
    } = content(omma, name).await?;
    ensure!(
        settings == before.settings,
        "{name}: {settings:?} was {:?}",
        before.settings
    );
    ensure!(
        images.len() == before.images.len(),
        "{name}: {} of {} images",
        images.len(),
        before.images.len()
    );
    for (image, before) in images.iter().zip(&before.images) {
        ensure!(image == before, "{name}: the image {:?} has changed", before.id);
    }
    ensure!(colors == before.colors, "{name}: {colors:?} was {:?}", before.colors);
    Ok(())
}
