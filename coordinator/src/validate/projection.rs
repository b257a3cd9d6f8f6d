//! Validates a new field that is a projection, and the weights of others.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PROJECTED_DIMENSION;
use omma_common::schema::{FieldView, Schema, source};
use omma_common::vector;
use omma_proto::v1::{Field, FieldKind, Projection, VectorSpace};

use super::{at_most, bytes_at_most, min_score};

/// Size of the weights of the largest one.
const MAX_BYTES: usize = MAX_PROJECTED_DIMENSION * (MAX_PROJECTED_DIMENSION + 1) * size_of::<f32>();

/// The field with its vector space, and with the digest and the size of its weights. `path` is empty, or its path with a dot.
pub(super) fn complete(path: &str, new: Field, schema: Schema) -> Result<Field, ApiError> {
    let at = |name: &str| format!("{path}{name}");
    let given = new
        .projection
        .ok_or_else(|| ApiError::field(at("projection"), "must be set"))?;
    let input = input(path, &new.input, schema)?;
    let from = input.dimension();
    at_most(
        &at("input"),
        ["has", "dimensions"],
        from,
        "projected dimension",
        MAX_PROJECTED_DIMENSION,
    )?;
    let (rows, form) = (
        (given.weights.len() / size_of::<f32>() / from).saturating_sub(1),
        format!("be a center and 1 to {from} rows of {from} floats each"),
    );
    let mut has_only_zeros = false;
    let projection = checked(path, given, &form, |weights| {
        has_only_zeros = weights.iter().skip(from).all(|x| !x.is_normal());
        weights.len() == from * (1 + rows) && (1..=from).contains(&rows)
    })?;
    if has_only_zeros {
        return Err(ApiError::field(
            at("projection.weights"),
            "has only rows of zeros, which tell no images apart",
        ));
    }
    let id = blake3::Hasher::new()
        .update(&projection.digest)
        .update(input.space_id().as_bytes())
        .finalize();
    Ok(Field {
        kind: FieldKind::Vector.into(),
        source: source::PROJECTION.to_owned(),
        input: new.input,
        vector_space: Some(VectorSpace {
            id: format!("omma-projection-{:.32}", id.to_hex().as_str()),
            dimension: rows as u32,
        }),
        projection: Some(projection),
        ..Field::default()
    })
}

/// Checks the sizes in the projection of any new field.
pub(super) fn sizes(path: &str, given: &Projection) -> Result<(), ApiError> {
    bytes_at_most(
        &format!("{path}projection.weights"),
        given.weights.len(),
        "projection bytes",
        MAX_BYTES,
    )?;
    bytes_at_most(
        &format!("{path}projection.digest"),
        given.digest.len(),
        "digest bytes",
        blake3::OUT_LEN,
    )
}

/// The field of this name, if others can be computed from it.
pub(super) fn input<'a>(path: &str, name: &str, schema: Schema<'a>) -> Result<FieldView<'a>, ApiError> {
    let input = schema
        .named(name)
        .filter(|input| input.is_vector() && input.input().is_none());
    let problem =
        "must name an earlier field of the collection, which has embeddings and is neither regions nor a projection";
    match input.ok_or_else(|| ApiError::bad_field(Reason::FieldNotFound, format!("{path}input"), problem))? {
        ready if ready.is_ready() => Ok(ready),
        _ => Err(ApiError::field(
            format!("{path}input"),
            "is still being backfilled: wait for its job",
        )),
    }
}

/// A projection with the digest and the size of its weights, if these have their `form`, as `fits` finds.
pub(super) fn checked(
    path: &str,
    given: Projection,
    form: &str,
    fits: impl FnOnce(&[f32]) -> bool,
) -> Result<Projection, ApiError> {
    let at = |name: &str| format!("{path}projection.{name}");
    let weights = vector::from_bytes(&given.weights).unwrap_or_default();
    // Larger ones could overflow.
    if !fits(&weights) || !weights.iter().all(|x| x.abs() < 1e9) {
        return Err(ApiError::field(
            at("weights"),
            format!("must {form}, all less than 1e9"),
        ));
    }
    min_score(&at("unrelated_score"), Some(given.unrelated_score))?;
    min_score(&at("match_threshold"), Some(given.match_threshold))?;
    let digest = blake3::hash(&given.weights).as_bytes().to_vec();
    let size_bytes = given.weights.len() as u64;
    Ok(Projection {
        digest,
        size_bytes,
        ..given
    })
}
