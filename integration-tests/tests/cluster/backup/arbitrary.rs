//! Generates random collections and images, many of them at the size limits.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use omma_client::CollectionOptions;
use omma_client::attributes::{boolean, float, integer, numbers, string, strings, timestamp};
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES, MAX_DIMENSION, MAX_ID_BYTES, MAX_LIST_VALUES};
use omma_integration_tests::client::{image_with_content, vector_image};
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::vectors::unit_vector;
use omma_proto::v1::{
    AttributeDeclaration, AttributeType, AttributeValue, Collection, IndexType, NewImage, Quantization, VectorSpace,
};
use prost::Message;
use prost_types::Timestamp;
use rand::RngExt;
use rand::rngs::StdRng;

type Attributes = BTreeMap<String, AttributeValue>;

/// Generates attributes, given the name of the collection's expiry attribute.
type AttributeGenerator = fn(&mut StdRng, &str) -> Attributes;

const ATTRIBUTE_GENERATORS: [AttributeGenerator; 9] = [
    |_, _| Attributes::new(),
    |rng, _| random_attributes(rng, 5),
    |rng, _| random_attributes(rng, MAX_ATTRIBUTES),
    |rng, _| pad_to_limit(random_attributes(rng, MAX_ATTRIBUTES - 2)),
    |rng, _| pad_to_limit([("tags".to_owned(), strings((0..MAX_LIST_VALUES).map(|_| text(rng, 9))))].into()),
    // A client attribute may have the same name as a file metadata attribute.
    |rng, _| pad_to_limit([("width".to_owned(), value(rng))].into()),
    |_, expiry_attribute| [(expiry_attribute.to_owned(), timestamp(SystemTime::now().into()))].into(),
    |_, expiry_attribute| {
        [(
            expiry_attribute.to_owned(),
            timestamp((SystemTime::now() + Duration::from_secs(86_400)).into()),
        )]
        .into()
    },
    // A string that looks like a time must stay a string.
    |_, _| [("created".to_owned(), string("2001-01-01T00:00:00Z"))].into(),
];

fn one_of<T: Clone, const N: usize>(rng: &mut StdRng, choices: [T; N]) -> T {
    choices[rng.random_range(0..N)].clone()
}

/// Generates a string of exactly `bytes` bytes.
fn text(rng: &mut StdRng, bytes: usize) -> String {
    let mut text = String::new();
    while text.len() + 4 <= bytes {
        text.push(one_of(rng, ['a', 'Z', ' ', '"', '\\', '/', '%', 'ß', '写', '👁']));
    }
    format!("{text}{}", "x".repeat(bytes - text.len()))
}

fn value(rng: &mut StdRng) -> AttributeValue {
    let times = [(-62_135_596_800, 0), (0, 0), (253_402_300_799, 999_999_999)];
    let choices = [
        string(""),
        string(text(rng, 40)),
        integer(one_of(rng, [i64::MIN, 0, i64::MAX])),
        float(one_of(rng, [f64::MIN, -0.0, 5e-324, 0.1, f64::MAX])),
        boolean(rng.random()),
        numbers([f64::MIN, 0.1, 38.0].into_iter().take(rng.random_range(0..4))),
        timestamp(one_of(rng, times.map(|(seconds, nanos)| Timestamp { seconds, nanos }))),
        strings((0..rng.random_range(0..4)).map(|_| text(rng, 5))),
    ];
    one_of(rng, choices)
}

fn random_attributes(rng: &mut StdRng, count: usize) -> Attributes {
    (0..count)
        .map(|n| (format!("{n}{}", text(rng, 12)), value(rng)))
        .collect()
}

/// Adds a string attribute that brings the attributes to their maximum size.
fn pad_to_limit(mut attributes: Attributes) -> Attributes {
    // The attribute's name, and the Protobuf tag and length of its value.
    const OVERHEAD: usize = 4 + 1 + 3;
    let bytes: usize = attributes
        .iter()
        .map(|(name, value)| name.len() + value.encoded_len())
        .sum();
    attributes.insert(
        "text".to_owned(),
        string("x".repeat(MAX_ATTRIBUTE_BYTES - bytes - OVERHEAD)),
    );
    attributes
}

/// Generates the settings of collection `n`. Collection 0 uses every setting. Collections 0 and 1 store image files.
pub(super) fn settings(rng: &mut StdRng, n: usize) -> CollectionOptions {
    let [without_thumbnails, has_optional_settings, expires, quantized] = [(); 4].map(|()| n == 0 || rng.random());
    let space = VectorSpace {
        id: format!("space-{n}"),
        dimension: one_of(rng, [1, 3, 64, MAX_DIMENSION]),
    };
    let quantization = one_of(rng, [Quantization::I8, Quantization::I16]);
    let image_url = format!("https://pictures.example/{{id}}?{}", text(rng, 990));
    let optional_list = |entries: [&str; 2]| {
        if has_optional_settings {
            entries.map(str::to_owned).to_vec()
        } else {
            Vec::new()
        }
    };
    let declare_string = |attribute| AttributeDeclaration {
        attribute,
        r#type: AttributeType::String.into(),
    };
    CollectionOptions {
        tenant: ["", "acme"][rng.random_range(0..2)].to_owned(),
        vector_space: (n > 1).then_some(space),
        fields: Vec::new(),
        quantization: if quantized {
            quantization
        } else {
            Quantization::Unspecified
        },
        index: [IndexType::Hnsw, IndexType::Auto, IndexType::Unspecified][n % 3],
        without_thumbnails: without_thumbnails && n != 1,
        keep_gps: has_optional_settings,
        text_attributes: optional_list(["brand", "title^2.5"]),
        languages: optional_list(["en", "de"]),
        synonyms: optional_list(["tv, television set", "sofa, couch"]),
        attribute_types: optional_list(["tags", "created"])
            .into_iter()
            .map(declare_string)
            .collect(),
        target_recall: has_optional_settings.then_some(0.9),
        tombstone_retention: has_optional_settings.then_some(std::time::Duration::from_hours(1)),
        namespaced: has_optional_settings,
        image_url: if has_optional_settings {
            image_url
        } else {
            String::new()
        },
        expiry_attribute: if expires { text(rng, 20) } else { String::new() },
    }
}

/// Generates one image for each attribute generator, with either an image file or an embedding.
pub(super) fn images(rng: &mut StdRng, collection: &Collection, with_content: bool) -> Result<Vec<NewImage>> {
    let dimension = collection
        .vector_space
        .as_ref()
        .map_or(0, |space| space.dimension as usize);
    let expiry_attribute = if collection.expiry_attribute.is_empty() {
        "until"
    } else {
        &collection.expiry_attribute
    };
    let image = |(n, generate): (usize, &AttributeGenerator)| {
        let bytes = one_of(rng, [0, 20, MAX_ID_BYTES - 1]);
        let id = format!("{n}{}", text(rng, bytes));
        let image = if with_content {
            image_with_content(&id, png(&draw(rng.random(), 64, 48))?)
        } else {
            vector_image(&id, unit_vector(rng, dimension))
        };
        Ok(NewImage {
            attributes: generate(rng, expiry_attribute),
            ..image
        })
    };
    ATTRIBUTE_GENERATORS.iter().enumerate().map(image).collect()
}
