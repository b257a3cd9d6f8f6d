//! A sample collection with every kind of field and a few images.

use anyhow::{Context, Result};
use bytes::Bytes;
use image::imageops::crop_imm;
use omma_client::attributes::string;
use omma_client::{CollectionChanges, CollectionOptions, Omma, image_from_content, with_embedding};
use omma_common::source;
use omma_common::{boxes, vector};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{draw, jpeg, scene};
use omma_integration_tests::models;
use omma_proto::v1::{BoundingBox, Field, NewImage, ProjectionSettings, VectorSpace, Weights};

use super::{store, wait_for_backfills};

/// The image IDs, sorted. `twin` is an exact copy of `scene`, and `long` is wide enough to be embedded as several
/// crops.
pub(super) const IDS: [&str; 4] = ["long", "other", "scene", "twin"];
/// The fields that can be the default, each paired with its input field if it is a projection, or else with itself.
pub(super) const VECTOR_FIELDS: [(&str, &str); 6] = [
    ("whole", "whole"),
    ("published", "published"),
    ("background", "background"),
    ("own", "own"),
    ("learned", "whole"),
    ("own-learned", "own"),
];
pub(super) const REGIONS: &str = "whole-regions";

/// Starts a cluster with the sample's models. A placeholder collection keeps them loaded when tests drop fields.
pub(super) async fn start(name: &str, groups: usize) -> Result<(Cluster, Omma)> {
    let (cluster, omma) = super::start(name, groups).await?;
    let mut fields = Vec::new();
    for model in ["siglip", "dinov2"] {
        models::load(&omma, model, &models::tiny(model)).await?;
        fields.push(Field {
            model: model.into(),
            ..Field::default()
        });
    }
    omma.create_collection_with(
        "keeps-models",
        CollectionOptions {
            fields,
            ..Default::default()
        },
    )
    .await?;
    Ok((cluster, omma))
}

pub(super) fn image_file(id: &str) -> Result<Bytes> {
    match id {
        "long" => jpeg(&draw(4, 720, 120), 90),
        "other" => jpeg(&scene(3), 90),
        _ => jpeg(&scene(2), 90),
    }
}

/// Returns the bounding box of [`detail`] in `scene`.
pub(super) fn place() -> BoundingBox {
    boxes::from_array([0.6, 0.05, 0.35, 0.4])
}

pub(super) fn detail() -> Result<Bytes> {
    jpeg(&crop_imm(&scene(2), 240, 15, 140, 120).to_image(), 90)
}

/// Returns an image with its supplied embedding. IDs that are not in [`IDS`] yield copies of `scene`.
pub(super) fn image(id: &str) -> Result<NewImage> {
    let axis = IDS[..2].iter().position(|known| *known == id).unwrap_or(2);
    let image = with_embedding(
        image_from_content(id, image_file(id)?),
        "own",
        (0..4).map(|n| f32::from(n == axis)).collect::<Vec<_>>(),
    );

    // Supply the box, because a model with random weights cannot locate the detail among the grid cells.
    let boxes = if axis == 2 { vec![place()] } else { Vec::new() };
    Ok(NewImage {
        attributes: [("name".to_owned(), string(id))].into(),
        boxes,
        ..image
    })
}

/// Returns a projection that reverses the order of the dimensions, which preserves all scores.
fn projection(name: &str, input: &str, dimension: usize) -> Field {
    let rows =
        (0..dimension * dimension).map(|index| f32::from(index / dimension + index % dimension + 1 == dimension));
    let weights = vector::to_bytes(&std::iter::repeat_n(0.0, dimension).chain(rows).collect::<Vec<_>>());
    let projection = Some(Box::new(ProjectionSettings {
        weights: Some(Weights::new(weights)),
        unrelated_score: 0.2,
        match_threshold: 0.6,
    }));
    Field {
        name: name.into(),
        input: input.into(),
        projection,
        ..Field::default()
    }
}

pub(super) fn supplied(dimension: u32) -> Field {
    Field {
        name: "own".into(),
        vector_space: Some(VectorSpace {
            id: "own".into(),
            dimension,
        }),
        ..Field::default()
    }
}

/// Returns a whole-image field with its regions and projection, a field with the model's original preprocessing, a
/// background field, and a supplied field with its projection.
async fn fields(omma: &Omma) -> Result<[Field; 7]> {
    let models = omma.list_models().await?.models;
    let space = |name: &str| {
        models
            .iter()
            .find(|model| model.name == name)
            .and_then(|model| model.vector_space.clone())
    };

    let model_field = |name: &str, model: &str| Field {
        name: name.into(),
        model: model.into(),
        ..Field::default()
    };
    Ok([
        model_field("whole", "clip"),
        Field {
            source: source::REGIONS.into(),
            input: "whole".into(),
            ..Field::default()
        },
        projection("learned", "whole", space("clip").context("no clip")?.dimension as usize),
        Field {
            vector_space: space("siglip"),
            ..model_field("published", "siglip")
        },
        Field {
            background: true,
            ..model_field("background", "dinov2")
        },
        supplied(4),
        projection("own-learned", "own", 4),
    ])
}

/// Creates the collection with all its fields, and then stores its images.
pub(super) async fn create(omma: &Omma, name: &str) -> Result<()> {
    let fields = fields(omma).await?.into();
    omma.create_collection_with(
        name,
        CollectionOptions {
            fields,
            ..Default::default()
        },
    )
    .await?;
    store(omma, name, IDS.into_iter().map(image).collect::<Result<_>>()?).await?;
    wait_for_backfills(omma, name).await
}

/// Creates the same collection as [`create`], but adds the fields in a different order and backfills most of them.
pub(super) async fn grow(omma: &Omma, name: &str) -> Result<()> {
    let [whole, regions, learned, published, background, custom, custom_learned] = fields(omma).await?;
    omma.create_collection_with(
        name,
        CollectionOptions {
            fields: vec![custom, published],
            ..Default::default()
        },
    )
    .await?;
    let images = IDS.into_iter().map(image).collect::<Result<Vec<_>>>()?;
    store(
        omma,
        name,
        images
            .iter()
            .map(|image| NewImage {
                boxes: Vec::new(),
                ..image.clone()
            })
            .collect(),
    )
    .await?;

    // An input must be ready before a field is added to it.
    for batch in [vec![custom_learned, background, whole], vec![learned, regions]] {
        for field in batch {
            omma.add_field(name, field).await?;
        }
        wait_for_backfills(omma, name).await?;
    }
    store(omma, name, images).await?;
    wait_for_backfills(omma, name).await
}

pub(super) async fn set_default(omma: &Omma, name: &str, field: &str) -> Result<()> {
    omma.update_collection(
        name,
        CollectionChanges {
            default_field: Some(field.into()),
            ..Default::default()
        },
    )
    .await?;
    Ok(())
}
