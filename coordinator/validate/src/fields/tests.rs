// A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use super::*;

fn space(id: &str, dimension: u32) -> Option<VectorSpace> {
    Some(VectorSpace {
        id: id.into(),
        dimension,
    })
}

/// Adds a field, which becomes the default if it can. Returns its name, source and vector space.
fn add(collection: &mut pb::Collection, new: Field) -> Result<String, ApiError> {
    let models = &[Model {
        name: "m".into(),
        vector_space: space("omma-enc-1", 4),
        files: Vec::new(),
    }];
    let sources = &[FieldSource {
        name: "size".into(),
        kind: FieldKind::Number.into(),
        description: "how large".into(),
        ..Default::default()
    }];
    let added = new_field(
        "",
        new,
        FieldContext {
            collection,
            models,
            sources,
        },
    )?;
    if added.kind() == FieldKind::Vector {
        collection.default_field.clone_from(&added.name);
    }
    collection.fields.push(added.clone());
    Ok(format!(
        "{} {} {}",
        added.name,
        added.source,
        added.vector_space.unwrap_or_default().id
    ))
}

fn add_to_empty_collection(model: &str, vector_space: Option<VectorSpace>) -> Result<String, Reason> {
    add(
        &mut pb::Collection::default(),
        Field {
            model: model.into(),
            vector_space,
            ..Field::default()
        },
    )
    .map_err(|error| error.reason)
}

fn with_source(source: &str) -> Field {
    Field {
        source: source.into(),
        ..Field::default()
    }
}

#[test]
fn a_model_is_found_by_its_name_or_its_space() {
    assert_eq!(add_to_empty_collection("m", None).unwrap(), "m model omma-enc-1-whole");
    assert_eq!(
        add_to_empty_collection("", space("omma-enc-1", 4)).unwrap(),
        "m model omma-enc-1"
    );
    assert_eq!(
        add_to_empty_collection("", space("mine", 8192)).unwrap(),
        "default supplied mine"
    );
}

#[test]
fn fields_of_one_model_get_distinct_default_names() {
    let collection = &mut pb::Collection::default();
    let plain = Field {
        model: "m".into(),
        ..Field::default()
    };
    assert!(
        add(collection, with_source("regions")).is_err(),
        "regions without an input field"
    );
    assert_eq!(
        add(
            collection,
            Field {
                vector_space: space("omma-enc-1", 4),
                ..plain.clone()
            }
        )
        .unwrap(),
        "m model omma-enc-1"
    );
    assert_eq!(
        add(collection, with_source("regions")).unwrap(),
        "m-regions regions omma-enc-1"
    );
    for _ in 0..2 {
        assert_eq!(
            add(collection, plain.clone()).unwrap(),
            "m-whole model omma-enc-1-whole"
        );
        assert_eq!(
            add(collection, with_source("regions")).unwrap(),
            "m-whole-regions regions omma-enc-1-whole"
        );
    }
}

#[test]
fn a_space_must_be_valid_and_match_its_model() {
    for wrong in [
        None,
        space("", 4),
        space("mine", 0),
        space("mine", 8193),
        space("omma-enc-1", 5),
        space(&"x".repeat(65), 4),
    ] {
        assert_eq!(add_to_empty_collection("", wrong), Err(Reason::InvalidArgument));
    }
    assert_eq!(
        add_to_empty_collection("m", space("mine", 4)),
        Err(Reason::VectorSpaceMismatch)
    );
    assert_eq!(add_to_empty_collection("other", None), Err(Reason::ModelNotFound));
}

#[test]
fn a_registry_source_needs_only_its_name_and_no_setting_is_ignored() {
    let collection = &mut pb::Collection::default();
    assert_eq!(add(collection, with_source("size")).unwrap(), "size size ");
    assert!(
        add(collection, with_source("sise"))
            .unwrap_err()
            .message
            .contains("size (how large)")
    );
    for (part, wrong) in [
        (
            "model",
            Field {
                model: "m".into(),
                ..with_source("size")
            },
        ),
        (
            "input",
            Field {
                input: "size".into(),
                model: "m".into(),
                ..Field::default()
            },
        ),
        (
            "background",
            Field {
                vector_space: space("mine", 2),
                background: true,
                ..Field::default()
            },
        ),
        (
            "name",
            Field {
                name: "width".into(),
                ..with_source("size")
            },
        ),
    ] {
        assert_eq!(add(collection, wrong).unwrap_err().fields[0].0, part);
    }
}

#[test]
fn the_settings_of_another_source_are_rejected() {
    let field = with_source("size");
    for (path, invalid) in [
        (
            "projection",
            Field {
                projection: Some(Box::default()),
                ..field.clone()
            },
        ),
        (
            "ocr",
            Field {
                ocr: Some(pb::OcrSettings::default()),
                ..field.clone()
            },
        ),
        (
            "tags",
            Field {
                tags: Some(Box::default()),
                ..field.clone()
            },
        ),
        (
            "map",
            Field {
                map: Some(Box::default()),
                ..field.clone()
            },
        ),
        (
            "mislabeled",
            Field {
                mislabeled: Some(pb::MislabeledSettings::default()),
                ..field.clone()
            },
        ),
    ] {
        let error = add(&mut pb::Collection::default(), invalid).unwrap_err();
        assert_eq!(error.fields[0].0, path);
    }
}

fn with_query_sample(source: &str, values: &[f32]) -> Field {
    Field {
        vector_space: space("omma-enc-1", 4),
        query_sample: Some(pb::Weights::new(omma_common::vector::to_bytes(values))),
        ..with_source(source)
    }
}

#[test]
fn a_query_sample_becomes_the_weights_of_a_vector_field() {
    for (source, query_count) in [("supplied", 32), ("model", 1024), ("", 100)] {
        let mut collection = pb::Collection::default();
        add(&mut collection, with_query_sample(source, &vec![2.0; 4 * query_count])).unwrap();

        let field = Schema::from(&collection).default_field().unwrap();
        let weights = field.weights().unwrap();
        assert_eq!(weights.digest, blake3::hash(&weights.data).as_bytes());
        assert_eq!(weights.size_bytes, 16 * query_count as u64);
        assert!(field.is_valid_weight_count(4 * query_count));
        assert!(field.computed_from().is_none());
    }
}

#[test]
fn invalid_query_samples_are_rejected() {
    let ending_with = |value: f32| [vec![1.0; 4 * 32], vec![value; 4]].concat();
    for (source, values, expected) in [
        ("supplied", Vec::new(), "at least 32"),
        ("supplied", vec![1.0; 4 * 31], "at least 32"),
        ("supplied", vec![1.0; 4 * 1025], "at most 1024"),
        ("supplied", vec![1.0; 4 * 32 + 1], "rows of 4 floats"),
        ("supplied", ending_with(0.0), "row 32"),
        ("supplied", ending_with(f32::NAN), "magnitudes below"),
        ("supplied", ending_with(f32::INFINITY), "magnitudes below"),
        ("regions", ending_with(1.0), "query_sample does not apply"),
    ] {
        let mut collection = pb::Collection::default();
        add(&mut collection, with_query_sample("model", &ending_with(1.0))).unwrap();

        let error = add(&mut collection, with_query_sample(source, &values)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn an_unknown_index_type_is_rejected() {
    assert!(enum_value::<pb::IndexType>("index", pb::IndexType::Hnsw.into()).is_ok());
    assert!(enum_value::<pb::IndexType>("index", 3).is_err());
}
