//! Validates named vectors, their spaces, and quantization.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{InvalidName, check_request_id};
use omma_common::limits::MAX_DIMENSION;
use omma_proto::v1::{Model, NamedVector, NewVector, Quantization, VectorSpace};

use super::{collection_name, named};

/// The name of a vector that has neither a name nor a model.
const DEFAULT_NAME: &str = "default";

/// Checks a new vector, and completes its name, its model and its vector space. `path` is empty, or its field with a dot.
pub(crate) fn new_vector(path: &str, new: NewVector, models: &[Model]) -> Result<NewVector, ApiError> {
    let field = |name: &str| format!("{path}{name}");
    for (name, value) in [("name", &new.name), ("model", &new.model)].into_iter().filter(|(_, value)| !value.is_empty())
    {
        collection_name(&field(name), value)?;
    }
    new.vector_space.iter().try_for_each(|space| vector_space(&field("vector_space"), space))?;
    let model = match (new.model.as_str(), &new.vector_space) {
        ("", None) => return Err(ApiError::field(field("model"), "must be set, or else vector_space")),
        ("", Some(space)) => {
            models.iter().find(|model| model.vector_space.as_ref().is_some_and(|own| own.id == space.id))
        }
        (name, _) => Some(models.iter().find(|model| model.name == name).ok_or_else(|| {
            let problem =
                format!("is {name:?}, which the cluster does not have: `omma collection add-model` hands it over");
            ApiError::bad_field(Reason::ModelNotFound, field("model"), problem)
        })?),
    };
    if let (Some(own), Some(given)) = (model.and_then(|model| model.vector_space.as_ref()), &new.vector_space) {
        if own.id != given.id {
            let problem = format!("is {:?}; that of the cluster's model {} is {:?}", given.id, new.model, own.id);
            return Err(ApiError::bad_field(Reason::VectorSpaceMismatch, field("vector_space.id"), problem));
        }
        if own.dimension != given.dimension {
            let problem = format!("is {}; the model's space of this id has {}", given.dimension, own.dimension);
            return Err(ApiError::field(field("vector_space.dimension"), problem).with("expected", own.dimension));
        }
    }
    if new.background && model.is_none() {
        return Err(ApiError::field(field("background"), "is only for a vector with a model"));
    }
    let usual_name = || model.map_or(DEFAULT_NAME, |model| &model.name).to_owned();
    Ok(NewVector {
        name: Some(new.name).filter(|name| !name.is_empty()).unwrap_or_else(usual_name),
        model: model.map(|model| model.name.clone()).unwrap_or_default(),
        vector_space: model.map_or(new.vector_space, |model| model.vector_space.clone()),
        background: new.background,
    })
}

fn vector_space(field: &str, space: &VectorSpace) -> Result<(), ApiError> {
    named(&format!("{field}.id"), "vector space id bytes", check_request_id(&space.id))?;
    if space.id.is_empty() {
        return Err(ApiError::field(format!("{field}.id"), InvalidName::Empty));
    }
    if !(1..=MAX_DIMENSION).contains(&space.dimension) {
        let problem = format!("is {}; 1 to {MAX_DIMENSION} are allowed", space.dimension);
        return Err(ApiError::field(format!("{field}.dimension"), problem).with_limit("dimension", MAX_DIMENSION));
    }
    Ok(())
}

/// Checks that this version knows the quantization.
pub(crate) fn quantization(value: i32) -> Result<(), ApiError> {
    match Quantization::try_from(value) {
        Ok(_) => Ok(()),
        Err(_) => Err(ApiError::field("quantization", format!("is {value}, which this server does not know"))),
    }
}

/// The picture or text in `field` needs a model in one of the `vectors`.
pub(crate) fn encodable(field: &str, vectors: &[NamedVector]) -> Result<(), ApiError> {
    if vectors.iter().any(|vector| !vector.model.is_empty()) {
        return Ok(());
    }
    let names: Vec<_> = vectors.iter().map(|vector| format!("{:?}", vector.name)).collect();
    let problem = format!(
        "cannot be encoded: callers supply the vector {}, which has no model; send an embedding",
        names.join(", ")
    );
    Err(ApiError::bad_field(Reason::VectorSpaceMismatch, field, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(id: &str, dimension: u32) -> Option<VectorSpace> {
        Some(VectorSpace { id: id.into(), dimension })
    }

    fn completed(model: &str, vector_space: Option<VectorSpace>) -> Result<(String, String), Reason> {
        let models = [Model { name: "m".into(), vector_space: space("enc", 4), files: Vec::new() }];
        let new = NewVector { model: model.into(), vector_space, ..NewVector::default() };
        new_vector("", new, &models).map(|new| (new.name, new.model)).map_err(|error| error.reason)
    }

    #[test]
    fn a_model_is_found_by_its_name_or_its_space() {
        let of_model = Ok(("m".to_owned(), "m".to_owned()));
        assert_eq!([completed("m", None), completed("", space("enc", 4))], [of_model.clone(), of_model]);
        assert_eq!(completed("", space("mine", 8192)), Ok((DEFAULT_NAME.to_owned(), String::new())));
    }

    #[test]
    fn a_space_must_be_valid_and_that_of_its_model() {
        for wrong in
            [None, space("", 4), space("mine", 0), space("mine", 8193), space("enc", 5), space(&"x".repeat(65), 4)]
        {
            assert_eq!(completed("", wrong), Err(Reason::InvalidArgument));
        }
        assert_eq!(completed("m", space("mine", 4)), Err(Reason::VectorSpaceMismatch));
        assert_eq!(completed("other", None), Err(Reason::ModelNotFound));
    }
}
