//! Validates new projection fields, and the learned weights of projection, tags and map fields.
//!
//! A field holds one value for each image of a collection. These three types of fields are computed from the embeddings
//! of another field, called their input:
//!
//! - A projection field stores a linear transform of the embeddings. Its weights are a center vector, which is
//!   subtracted first, followed by the rows of a matrix.
//! - A tags field classifies images. Its weights are the embeddings of the tags.
//! - A map field places images on a two-dimensional map. Its weights describe the map's layout.
//!
//! In all functions, `path` is the location of the field's definition in the request, for error messages. It is either
//! empty or ends with a dot.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use omma_cluster::schema::{FieldView, Schema};
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PROJECTION_INPUT_DIMENSION;
use omma_common::{source, vector};
use omma_proto::v1::{Field, FieldKind, VectorSpace, Weights};

use super::{NamedLimit, bytes_at_most, check_limit, min_score};

/// The size of the largest possible projection: a square matrix and a center.
const MAX_WEIGHTS_BYTES: usize =
    MAX_PROJECTION_INPUT_DIMENSION * (MAX_PROJECTION_INPUT_DIMENSION + 1) * size_of::<f32>();
/// Larger weights could overflow when they are multiplied and summed.
const MAX_WEIGHT_MAGNITUDE: f32 = 1e9;

/// Validates a projection field, and derives its vector space from the weights and the input's space.
pub(super) fn define_field(path: &str, definition: Field, schema: Schema) -> Result<Field, ApiError> {
    let Some(mut settings) = definition.projection else {
        return Err(ApiError::invalid_field(format!("{path}projection"), "must be set"));
    };
    let input = input_field(path, &definition.input, schema)?;
    check_limit(
        &format!("{path}input"),
        input.dimension(),
        NamedLimit {
            name: "projected dimension",
            max: MAX_PROJECTION_INPUT_DIMENSION,
        },
        |count| format!("has {count} dimensions"),
    )?;
    // Both settings are similarity scores, so they have the same valid range as a query's `min_score`.
    min_score(
        &format!("{path}projection.unrelated_score"),
        Some(settings.unrelated_score),
    )?;
    min_score(
        &format!("{path}projection.match_threshold"),
        Some(settings.match_threshold),
    )?;

    let weights = settings.weights.get_or_insert_default();
    let dimension = output_dimension(&format!("{path}projection.weights"), weights, input.dimension())?;
    set_digest_and_size(weights);

    let space_digest = blake3::Hasher::new()
        .update(&weights.digest)
        .update(input.space_id().as_bytes())
        .finalize();
    Ok(Field {
        kind: FieldKind::Vector.into(),
        source: source::PROJECTION.to_owned(),
        input: definition.input,
        vector_space: Some(VectorSpace {
            id: format!("omma-projection-{:.32}", space_digest.to_hex().as_str()),
            dimension: dimension as u32,
        }),
        projection: Some(settings),
        ..Field::default()
    })
}

/// Checks that `weights` consist of a center and a nonzero matrix, and returns the number of rows in the matrix.
fn output_dimension(weights_path: &str, weights: &Weights, input_dimension: usize) -> Result<usize, ApiError> {
    let floats = decode_weights(weights_path, weights)?;
    let row_count = (floats.len() / input_dimension).saturating_sub(1);

    if floats.len() != input_dimension * (1 + row_count) || !(1..=input_dimension).contains(&row_count) {
        let problem = format!("must be a center and 1 to {input_dimension} rows of {input_dimension} floats each");
        return Err(ApiError::invalid_field(format!("{weights_path}.data"), problem));
    }
    if !floats[input_dimension..].iter().any(|weight| weight.is_normal()) {
        let problem = "has only rows of zeros, which would give every image the same embedding";
        return Err(ApiError::invalid_field(format!("{weights_path}.data"), problem));
    }
    Ok(row_count)
}

/// Checks the sizes of all weights in a new field's definition, even of weights that this type of field does not use.
pub(super) fn check_weight_sizes(path: &str, definition: &Field) -> Result<(), ApiError> {
    let check = |name: &str, weights: Option<&Weights>| {
        let Some(weights) = weights else { return Ok(()) };
        bytes_at_most(
            &format!("{path}{name}.data"),
            weights.data.len(),
            "projection bytes",
            MAX_WEIGHTS_BYTES,
        )?;
        bytes_at_most(
            &format!("{path}{name}.digest"),
            weights.digest.len(),
            "digest bytes",
            blake3::OUT_LEN,
        )
    };

    if let Some(projection) = &definition.projection {
        check("projection.weights", projection.weights.as_ref())?;
    }
    if let Some(tags) = &definition.tags {
        check("tags.embeddings", tags.embeddings.as_ref())?;
    }
    if let Some(map) = &definition.map {
        check("map.layout", map.layout.as_ref())?;
    }
    check("query_sample", definition.query_sample.as_ref())
}

/// Returns the field called `name`, if other fields can be derived from it. It must have one embedding per image, be
/// fully backfilled, and not be derived from another field itself.
pub(super) fn input_field<'a>(path: &str, name: &str, schema: Schema<'a>) -> Result<FieldView<'a>, ApiError> {
    let Some(input) = schema
        .field_by_name(name)
        .filter(|input| input.is_vector() && input.input().is_none())
    else {
        let problem = "must name an existing vector field that is neither regions nor a projection";
        return Err(ApiError::invalid_field_with_reason(
            Reason::FieldNotFound,
            format!("{path}input"),
            problem,
        ));
    };
    if !input.is_ready() {
        return Err(ApiError::invalid_field(
            format!("{path}input"),
            "is still being backfilled: wait for its job",
        ));
    }
    Ok(input)
}

/// Decodes the weights, and checks that all of them are finite and of moderate size.
pub(super) fn decode_weights(weights_path: &str, weights: &Weights) -> Result<Vec<f32>, ApiError> {
    match vector::from_bytes(&weights.data) {
        Ok(floats) if floats.iter().all(|weight| weight.abs() < MAX_WEIGHT_MAGNITUDE) => Ok(floats),
        _ => Err(ApiError::invalid_field(
            format!("{weights_path}.data"),
            format!("must be 32-bit floats with magnitudes below {MAX_WEIGHT_MAGNITUDE:e}"),
        )),
    }
}

/// Computes the digest and the size of `weights` from its data.
pub fn set_digest_and_size(weights: &mut Weights) {
    weights.digest = blake3::hash(&weights.data).as_bytes().to_vec();
    weights.size_bytes = weights.data.len() as u64;
}
