//! Checks that any data the cluster accepts can be restored, by round-tripping random collections and aliases.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use omma_client::{ListOptions, Omma};
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::values::encode_attributes;
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_DIMENSION};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{Alias, AttributeValue, BackupImage, BackupValue, Collection, CountImagesResponse, Image};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use rand::RngExt;

use super::{Backups, arbitrary, connect};

/// Exceeds the number of snapshots that a shard group can hold at once.
const COLLECTIONS: usize = 10;

/// The client-visible state of a collection.
#[derive(Debug)]
struct Content {
    settings: Collection,
    images: Vec<Image>,
    colors: CountImagesResponse,
}

#[tokio::test(flavor = "multi_thread")]
async fn random_collections_survive_backup_and_restore() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let source = Cluster::start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("restorable_source")
    })
    .await?;
    let omma = connect(&source).await?;
    let (contents, aliases) = fill(&omma, seed("restorable")).await?;
    check_all_settings_covered(&contents)?;

    let Alias {
        name: alias,
        collection,
    } = &aliases[0];
    let single_location = backups.location("one")?;
    let full_location = backups.location("all")?;
    backups
        .expect_success(&source, &["backup", "-c", alias, "--to", &single_location])
        .await?;
    backups
        .expect_success(&source, &["restore", "--from", &single_location, "--as", "again"])
        .await?;
    compare(&omma, "again", &contents[collection]).await?;
    omma.delete_collection("again").await?;
    backups
        .expect_success(&source, &["backup", "--all", "--to", &full_location])
        .await?;
    drop(source);

    let lower_limits = ["--max-attributes=1", "--max-attribute-bytes=9", "--max-id-bytes=1"];
    let options = ClusterOptions::single("restorable_target").coordinator_flags(&lower_limits);
    let target = Cluster::start(ClusterOptions { groups: 3, ..options }).await?;
    let omma = connect(&target).await?;
    // The second run finds all collections finished.
    for resume in [&[][..], &["--resume"]] {
        let restored = backups
            .expect_success(&target, &[&["restore", "--from", &full_location], resume].concat())
            .await?;
        let restored = restored["collections"].as_array().context("no collections")?;
        ensure!(omma.list_collections().await?.len() == COLLECTIONS && restored.len() == COLLECTIONS);
        for ((name, content), report) in contents.iter().zip(restored) {
            compare(&omma, name, content).await?;
            ensure!(report["already_restored"] != resume.is_empty(), "{report}");
            let live_count = report["images"]
                .as_u64()
                .zip(report["expired"].as_u64())
                .map(|(total, expired)| total - expired);
            ensure!(
                !resume.is_empty() || live_count == Some(content.images.len() as u64),
                "{report}"
            );
        }
        ensure!(omma.list_aliases().await? == aliases);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn largest_images_are_restored_with_smallest_message_limit() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    let options = ClusterOptions::single("restorable_largest").coordinator_flags(&["--max-message-bytes=17825792"]);
    let cluster = Cluster::start(options).await?;
    let omma = connect(&cluster).await?;
    let location = backups.location("a")?;
    let collection = cluster.client()?.create("a", Some(MAX_DIMENSION)).await?;
    let text = AttributeValue {
        kind: Some(Kind::StringValue("x".repeat(MAX_ATTRIBUTE_BYTES - 16))),
    };

    // 32-bit floats take twice as many bytes as the encoding that an upsert stores.
    let embedding =
        Embeddings::from((0..MAX_DIMENSION).map(|n| f32::from(n == 0)).collect::<Vec<_>>()).to_message(false);
    let values = [
        ("default", embedding.encode_to_vec().into()),
        (
            "omma.attributes",
            encode_attributes([("a".to_owned(), text)].into(), Default::default()),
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

    backups
        .expect_success(&cluster, &["backup", "-c", "a", "--to", &location])
        .await?;
    ensure!(
        backups
            .expect_success(&cluster, &["restore", "--from", &location, "--as", "b"])
            .await?["images"]
            == 20
    );
    Ok(())
}

/// Creates the collections and their aliases. The last collection stays empty. The first alias points to one with image
/// files.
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

/// Fails if the API gains a collection setting that this test does not cover.
fn check_all_settings_covered(contents: &BTreeMap<String, Content>) -> Result<()> {
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let descriptor = pool
        .get_message_by_name("omma.v1.Collection")
        .context("no such message")?;
    let mut merged = DynamicMessage::new(descriptor.clone());
    for content in contents.values() {
        merged.transcode_from(&content.settings)?;
    }

    let non_settings = [
        "name",
        "uid",
        "create_time",
        "image_count",
        "digest",
        "thumbnail_bytes",
        "memory_bytes",
        "restore",
    ];

    for field in descriptor
        .fields()
        .filter(|field| !non_settings.contains(&field.name()))
    {
        ensure!(
            merged.has_field(&field),
            "no collection has the setting {}: add it to `arbitrary`",
            field.name()
        );
    }
    Ok(())
}

async fn content(omma: &Omma, name: &str) -> Result<Content> {
    let mut settings = omma.get_collection(name).await?;
    settings.name.clear();
    settings.uid = 0;
    settings.create_time = None;
    settings.restore = None;
    // These statistics include expired images until they are deleted.
    settings.image_count = None;
    settings.digest = Default::default();
    settings.thumbnail_bytes = Default::default();
    settings.memory_bytes = Default::default();
    for field in &mut settings.fields {
        field.image_count = None;
    }

    let options = ListOptions {
        include_embeddings: true,
        include_thumbnail: true,
        ..ListOptions::default()
    };
    let mut images = Vec::new();
    let collect_image = |image| {
        images.push(image);
        true
    };
    omma.for_each_image(name, &options, collect_image).await?;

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
