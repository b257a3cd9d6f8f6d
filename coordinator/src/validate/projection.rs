//! Validates a new field that is a projection.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_PROJECTED_DIMENSION;
use omma_common::schema::{Schema, source};
use omma_common::vector;
use omma_proto::v1::{Field, FieldKind, Projection, VectorSpace};

use super::{at_most, bytes_at_most, min_score};

/// Size of the weights of the largest one.
const MAX_BYTES: usize = MAX_PROJECTED_DIMENSION * (MAX_PROJECTED_DIMENSION + 1) * size_of::<f32>();

/// The field with its vector space, and with the digest and the size of its weights. `path` is empty, or its path with a dot.
pub(super) fn complete(path: &str, new: Field, schema: Schema) -> Result<Field, ApiError> {
    let at = |name: &str| format!("{path}{name}");
    let projection = new.projection.ok_or_else(|| ApiError::field(at("projection"), "must be set"))?;
    bytes_at_most(&at("projection.weights"), projection.weights.len(), "projection bytes", MAX_BYTES)?;
    bytes_at_most(&at("projection.digest"), projection.digest.len(), "digest bytes", blake3::OUT_LEN)?;
    let input = schema.named(&new.input).filter(|input| input.is_vector() && input.input().is_none());
    let problem =
        "must name an earlier field of the collection, which has embeddings and is neither regions nor a projection";
    let input = input.ok_or_else(|| ApiError::bad_field(Reason::FieldNotFound, at("input"), problem))?;
    if !input.is_ready() {
        return Err(ApiError::field(at("input"), "is still being backfilled: wait for its job"));
    }
    let from = input.dimension();
    at_most(&at("input"), ["has", "dimensions"], from, "projected dimension", MAX_PROJECTED_DIMENSION)?;
    let weights = vector::from_bytes(&projection.weights).unwrap_or_default();
    let rows = (weights.len() / from).saturating_sub(1);
    // Larger ones could overflow.
    if weights.len() != from * (1 + rows) || !(1..=from).contains(&rows) || !weights.iter().all(|x| x.abs() < 1e9) {
        let problem = format!("must be a centre and 1 to {from} rows of {from} floats each, all less than 1e9");
        return Err(ApiError::field(at("projection.weights"), problem));
    }
    if weights[from..].iter().all(|x| !x.is_normal()) {
        return Err(ApiError::field(at("projection.weights"), "has only rows of zeros, which tell no images apart"));
    }
    min_score(&at("projection.unrelated_score"), Some(projection.unrelated_score))?;
    min_score(&at("projection.match_threshold"), Some(projection.match_threshold))?;
    let digest = blake3::hash(&projection.weights);
    let id = blake3::Hasher::new().update(digest.as_bytes()).update(input.space_id().as_bytes()).finalize();
    let (digest, size_bytes) = (digest.as_bytes().to_vec(), projection.weights.len() as u64);
    Ok(Field {
        kind: FieldKind::Vector.into(),
        source: source::PROJECTION.to_owned(),
        input: new.input,
        vector_space: Some(VectorSpace {
            id: format!("omma-projection-{:.32}", id.to_hex().as_str()),
            dimension: rows as u32,
        }),
        projection: Some(Projection { digest, size_bytes, ..projection }),
        ..Field::default()
    })
}
