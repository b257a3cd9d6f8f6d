//! Validates named vectors, their spaces, and quantization.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{InvalidName, check_request_id};
use omma_common::limits::{MAX_COLLECTION_NAME_BYTES, MAX_DIMENSION};
use omma_common::models::{has_views, own_space_id, whole_space};
use omma_proto::v1::{Model, NamedVector, NewVector, Quantization, VectorSpace};

use super::{collection_name, named};

/// The name of a vector that has neither a name nor a model.
const DEFAULT_NAME: &str = "default";

/// What a new vector is added to.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) models: &'a [Model],
    /// See [`ClusterMap::knows_regions`](crate::cluster_map::ClusterMap::knows_regions).
    pub(crate) knows_regions: bool,
    /// The collection's vectors, the default first.
    pub(crate) vectors: &'a [NewVector],
}

/// Checks a new vector, and completes its name, its model and its vector space. `path` is empty, or its field with a dot.
pub(crate) fn new_vector(path: &str, mut new: NewVector, within: Surroundings) -> Result<NewVector, ApiError> {
    let field = |name: &str| format!("{path}{name}");
    for (name, value) in [("name", &new.name), ("model", &new.model)].into_iter().filter(|(_, value)| !value.is_empty())
    {
        collection_name(&field(name), value)?;
    }
    new.vector_space.iter().try_for_each(|space| vector_space(&field("vector_space"), space))?;
    if new.regions {
        let whole = whole_of(&field("regions"), &new, within.vectors)?;
        (new.model, new.vector_space) = (whole.model.clone(), whole.vector_space.clone());
    }
    let model = model_of(path, &new, within.models)?;
    if new.background && model.is_none() {
        return Err(ApiError::field(field("background"), "is only for a vector with a model"));
    }
    let needs_upgrade = new.regions || new.vector_space.as_ref().is_some_and(|space| has_views(&space.id));
    if needs_upgrade && !within.knows_regions {
        let problem = "needs a newer version of Omma on some shard nodes: finish the upgrade first";
        return Err(ApiError::field(field(if new.regions { "regions" } else { "vector_space" }), problem));
    }
    let usual_space = |own: &VectorSpace| if within.knows_regions { whole_space(own) } else { own.clone() };
    new.vector_space = new.vector_space.or_else(|| model?.vector_space.as_ref().map(usual_space));
    new.model = model.map(|model| model.name.clone()).unwrap_or_default();
    if new.name.is_empty() {
        new.name = usual_name(&new, within.vectors);
    }
    Ok(new)
}

/// The vector whose regions `new` is to have.
fn whole_of<'a>(field: &str, new: &NewVector, vectors: &'a [NewVector]) -> Result<&'a NewVector, ApiError> {
    let is_meant = |vector: &&NewVector| match &new.vector_space {
        // A restore without models names only this.
        Some(_) => vector.vector_space == new.vector_space && (new.model.is_empty() || vector.model == new.model),
        None => !vector.model.is_empty() && (new.model.is_empty() || vector.model == new.model),
    };
    let found = vectors.iter().filter(|vector| !vector.regions).find(is_meant);
    found.ok_or_else(|| ApiError::field(field, "need a vector of their model in the collection: add that first"))
}

/// The model that `new` names, or whose vector space it has.
fn model_of<'a>(path: &str, new: &NewVector, models: &'a [Model]) -> Result<Option<&'a Model>, ApiError> {
    let field = |name: &str| format!("{path}{name}");
    let model = match (new.model.as_str(), &new.vector_space) {
        ("", None) => return Err(ApiError::field(field("model"), "must be set, or else vector_space")),
        ("", Some(space)) => {
            models.iter().find(|model| model.vector_space.as_ref().is_some_and(|own| own.id == own_space_id(&space.id)))
        }
        (name, _) => Some(models.iter().find(|model| model.name == name).ok_or_else(|| {
            let problem =
                format!("is {name:?}, which the cluster does not have: `omma collection add-model` hands it over");
            ApiError::bad_field(Reason::ModelNotFound, field("model"), problem)
        })?),
    };
    if let (Some(own), Some(given)) = (model.and_then(|model| model.vector_space.as_ref()), &new.vector_space) {
        if own.id != own_space_id(&given.id) {
            let problem = format!("is {:?}; that of the cluster's model {} is {:?}", given.id, new.model, own.id);
            return Err(ApiError::bad_field(Reason::VectorSpaceMismatch, field("vector_space.id"), problem));
        }
        if own.dimension != given.dimension {
            let problem = format!("is {}; the model's space of this id has {}", given.dimension, own.dimension);
            return Err(ApiError::field(field("vector_space.dimension"), problem).with("expected", own.dimension));
        }
    }
    Ok(model)
}

/// The name that such a vector has already, or else that of its model, with an ending if another vector has that.
fn usual_name(new: &NewVector, vectors: &[NewVector]) -> String {
    if new.model.is_empty() {
        return DEFAULT_NAME.to_owned();
    }
    let of_model = || vectors.iter().filter(|vector| vector.model == new.model && vector.regions == new.regions);
    if let Some(same) = of_model().find(|vector| vector.vector_space == new.vector_space) {
        return same.name.clone();
    }
    let is_whole = new.vector_space.as_ref().is_some_and(|space| has_views(&space.id));
    let ending = match (new.regions, of_model().next().is_some(), is_whole) {
        (false, false, _) => "",
        (false, true, true) => "-whole",
        (false, true, false) => "-published",
        (true, true, true) => "-whole-regions",
        (true, ..) => "-regions",
    };
    format!("{:.most$}{ending}", new.model, most = MAX_COLLECTION_NAME_BYTES - ending.len())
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
        let within = Surroundings { models: &models, knows_regions: true, vectors: &[] };
        new_vector("", new, within).map(|new| (new.name, new.model)).map_err(|error| error.reason)
    }

    #[test]
    fn a_model_is_found_by_its_name_or_its_space() {
        let of_model = Ok(("m".to_owned(), "m".to_owned()));
        assert_eq!([completed("m", None), completed("", space("enc", 4))], [of_model.clone(), of_model]);
        assert_eq!(completed("", space("mine", 8192)), Ok((DEFAULT_NAME.to_owned(), String::new())));
    }

    #[test]
    fn an_old_collection_gets_the_whole_picture_and_regions_under_names_of_their_own() {
        let models = [Model { name: "m".into(), vector_space: space("omma-enc-1", 4), files: Vec::new() }];
        let (plain, regions) =
            (NewVector { model: "m".into(), ..Default::default() }, NewVector { regions: true, ..Default::default() });
        let mut vectors = Vec::new();
        let mut add = |new: &NewVector, knows_regions| {
            let added =
                new_vector("", new.clone(), Surroundings { models: &models, knows_regions, vectors: &vectors }).ok()?;
            vectors.insert(0, added.clone());
            Some(format!("{} {}", added.name, added.vector_space?.id))
        };
        assert_eq!(add(&regions, true), None, "regions of nothing");
        assert_eq!(add(&plain, false).unwrap(), "m omma-enc-1");
        assert_eq!(add(&regions, false), None, "older nodes would refuse it");
        assert_eq!(add(&regions, true).unwrap(), "m-regions omma-enc-1");
        for _ in 0..2 {
            assert_eq!(add(&plain, true).unwrap(), "m-whole omma-enc-1-whole");
            assert_eq!(add(&regions, true).unwrap(), "m-whole-regions omma-enc-1-whole");
        }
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
