//! Validates a vector field's query sample: the embeddings of typical queries, for which its index is optimized.

use omma_common::error::ApiError;
use omma_common::limits::{MAX_SAMPLE_QUERIES, MIN_SAMPLE_QUERIES};
use omma_common::vector;
use omma_proto::v1::Weights;

use super::{NamedLimit, check_limit, projection};

/// Checks that `sample` is a matrix of shape `[queries, dimension]` whose rows can be normalized, and sets its digest
/// and size. The data is not changed, so a restored sample keeps its digest. `path` locates the sample in the request.
pub(super) fn resolve(path: &str, mut sample: Weights, dimension: usize) -> Result<Weights, ApiError> {
    let mut values = projection::decode_weights(path, &sample)?;
    let data_path = format!("{path}.data");
    if dimension == 0 || !values.len().is_multiple_of(dimension) {
        let problem = format!("must be rows of {dimension} floats each, which is the field's dimension");
        return Err(ApiError::invalid_field(data_path, problem));
    }

    let query_count = values.len() / dimension;
    if query_count < MIN_SAMPLE_QUERIES {
        let problem = format!("has {query_count} queries; at least {MIN_SAMPLE_QUERIES} are required");
        return Err(ApiError::invalid_field(data_path, problem));
    }
    check_limit(
        &data_path,
        query_count,
        NamedLimit {
            name: "sample queries",
            max: MAX_SAMPLE_QUERIES,
        },
        |count| format!("has {count} queries"),
    )?;

    for (row, query) in values.chunks_mut(dimension).enumerate() {
        if let Err(problem) = vector::normalize(query, dimension) {
            return Err(ApiError::invalid_field(
                data_path,
                format!("has a query in row {row} that {problem}"),
            ));
        }
    }
    projection::set_digest_and_size(&mut sample);
    Ok(sample)
}
