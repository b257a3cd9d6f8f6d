//! A collection with every sort of field, and a few pictures for it.

use anyhow::{Context, Result};
use bytes::Bytes;
use image::imageops::crop_imm;
use omma_client::attributes::string;
use omma_client::{CollectionChanges, CollectionOptions, Omma, image_from_content, with_embedding};
use omma_common::schema::source;
use omma_common::{boxes, vector};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::models;
use omma_integration_tests::images::{draw, jpeg, scene};
use omma_proto::v1::{BoundingBox, Field, NewImage, Projection, VectorSpace};

use super::{backfilled, store};

/// In their order. `twin` has the bytes of `scene`, and `long` has views along its length.
pub(super) const IDS: [&str; 4] = ["long", "other", "scene", "twin"];
/// The fields that can be the default, each with the one in whose vector space its queries begin.
pub(super) const VECTORS: [(&str, &str); 6] = [
    ("whole", "whole"),
    ("published", "published"),
    ("background", "background"),
    ("own", "own"),
    ("learned", "whole"),
    ("own-learned", "own"),
];
pub(super) const REGIONS: &str = "whole-regions";

/// A cluster that has the models of the sample. A collection uses them, so that they stay when others drop their fields.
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

pub(super) fn picture(id: &str) -> Result<Bytes> {
    match id {
        "long" => jpeg(&draw(4, 720, 120), 90),
        "other" => jpeg(&scene(3), 90),
        _ => jpeg(&scene(2), 90),
    }
}

/// Where the [`detail`] is in `scene`.
pub(super) fn place() -> BoundingBox {
    boxes::from_array([0.6, 0.05, 0.35, 0.4])
}

pub(super) fn detail() -> Result<Bytes> {
    jpeg(&crop_imm(&scene(2), 240, 15, 140, 120).to_image(), 90)
}

/// An image with its supplied embedding. Ids that are not in [`IDS`] are further copies of `scene`.
pub(super) fn image(id: &str) -> Result<NewImage> {
    let axis = IDS[..2].iter().position(|known| *known == id).unwrap_or(2);
    let image = with_embedding(
        image_from_content(id, picture(id)?),
        "own",
        Vec::from_iter((0..4).map(|n| f32::from(n == axis))),
    );
    // A random model would not tell the detail from the cells of a grid.
    let boxes = if axis == 2 { vec![place()] } else { Vec::new() };
    Ok(NewImage {
        attributes: [("name".to_owned(), string(id))].into(),
        boxes,
        ..image
    })
}

/// A projection that reverses the numbers, and so keeps all scores.
fn projection(name: &str, input: &str, dimension: usize) -> Field {
    let rows = (0..dimension * dimension).map(|at| f32::from(at / dimension + at % dimension + 1 == dimension));
    let weights = vector::to_bytes(&Vec::from_iter(std::iter::repeat_n(0.0, dimension).chain(rows)));
    let projection = Some(Projection {
        weights,
        unrelated_score: 0.2,
        match_threshold: 0.6,
        ..Default::default()
    });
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

/// Whole, its regions and its projection; as published; in the background; supplied, and its projection.
async fn fields(omma: &Omma) -> Result<[Field; 7]> {
    let models = omma.list_models().await?.models;
    let space = |name: &str| {
        models
            .iter()
            .find(|model| model.name == name)
            .and_then(|model| model.vector_space.clone())
    };
    let of_model = |name: &str, model: &str| Field {
        name: name.into(),
        model: model.into(),
        ..Field::default()
    };
    Ok([
        of_model("whole", "clip"),
        Field {
            source: source::REGIONS.into(),
            input: "whole".into(),
            ..Field::default()
        },
        projection("learned", "whole", space("clip").context("no clip")?.dimension as usize),
        Field {
            vector_space: space("siglip"),
            ..of_model("published", "siglip")
        },
        Field {
            background: true,
            ..of_model("background", "dinov2")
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
    backfilled(omma, name).await
}

/// The same with the fields in another order, most of which are backfilled.
pub(super) async fn grow(omma: &Omma, name: &str) -> Result<()> {
    let [whole, regions, learned, published, background, own, own_learned] = fields(omma).await?;
    omma.create_collection_with(
        name,
        CollectionOptions {
            fields: vec![own, published],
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
    for some in [vec![own_learned, background, whole], vec![learned, regions]] {
        for field in some {
            omma.add_field(name, field).await?;
        }
        backfilled(omma, name).await?;
    }
    store(omma, name, images).await?;
    backfilled(omma, name).await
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
