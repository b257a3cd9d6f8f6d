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
        Surroundings {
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

fn alone(model: &str, vector_space: Option<VectorSpace>) -> Result<String, Reason> {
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

fn of(source: &str) -> Field {
    Field {
        source: source.into(),
        ..Field::default()
    }
}

#[test]
fn a_model_is_found_by_its_name_or_its_space() {
    assert_eq!(alone("m", None).unwrap(), "m model omma-enc-1-whole");
    assert_eq!(alone("", space("omma-enc-1", 4)).unwrap(), "m model omma-enc-1");
    assert_eq!(alone("", space("mine", 8192)).unwrap(), "default supplied mine");
}

#[test]
fn two_spaces_of_one_model_and_their_regions_get_names_of_their_own() {
    let collection = &mut pb::Collection::default();
    let plain = Field {
        model: "m".into(),
        ..Field::default()
    };
    assert!(add(collection, of("regions")).is_err(), "regions of nothing");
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
    assert_eq!(add(collection, of("regions")).unwrap(), "m-regions regions omma-enc-1");
    for _ in 0..2 {
        assert_eq!(
            add(collection, plain.clone()).unwrap(),
            "m-whole model omma-enc-1-whole"
        );
        assert_eq!(
            add(collection, of("regions")).unwrap(),
            "m-whole-regions regions omma-enc-1-whole"
        );
    }
}

#[test]
fn a_space_must_be_valid_and_that_of_its_model() {
    for wrong in [
        None,
        space("", 4),
        space("mine", 0),
        space("mine", 8193),
        space("omma-enc-1", 5),
        space(&"x".repeat(65), 4),
    ] {
        assert_eq!(alone("", wrong), Err(Reason::InvalidArgument));
    }
    assert_eq!(alone("m", space("mine", 4)), Err(Reason::VectorSpaceMismatch));
    assert_eq!(alone("other", None), Err(Reason::ModelNotFound));
}

#[test]
fn a_source_of_the_nodes_needs_only_its_name_and_no_setting_is_ignored() {
    let collection = &mut pb::Collection::default();
    assert_eq!(add(collection, of("size")).unwrap(), "size size ");
    assert!(
        add(collection, of("sise"))
            .unwrap_err()
            .message
            .contains("size (how large)")
    );
    for (part, wrong) in [
        (
            "model",
            Field {
                model: "m".into(),
                ..of("size")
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
                ..of("size")
            },
        ),
    ] {
        assert_eq!(add(collection, wrong).unwrap_err().fields[0].0, part);
    }
}
