//! A sample of the queries that an index should expect.

use xxhash_rust::xxh3::xxh3_64;

use crate::matrix::Matrix;
use crate::simd::dot::normalize;
use crate::{IndexError, validate};

/// One in this many queries is held out for calibration.
const HOLDOUT_INTERVAL: usize = 3;

/// Typical queries, such as the embeddings of a few hundred search phrases.
///
/// Text embeddings are distributed differently from the image embeddings that they are compared with. An index uses
/// the sample to cluster and quantize its vectors so that such queries are cheap, and to measure their recall.
#[derive(Debug, Clone, PartialEq)]
pub struct QuerySample {
    /// The queries that IVF segments are optimized for.
    pub(crate) training: Matrix,
    /// The queries that recall is measured with. The training queries would overestimate it.
    pub(crate) holdout: Matrix,
    /// The hash that an index stores, to notice that its sample has been replaced.
    pub(crate) digest: u64,
    /// A hash of all queries. It is also the `digest`, unless the sample has an origin.
    content_digest: u64,
}

impl QuerySample {
    /// Creates a sample from `values`, a row-major matrix of shape `[queries, dimension]`. The queries are normalized.
    ///
    /// # Errors
    /// Fails if there are fewer than two queries, if the last one is incomplete, or if a value is not finite.
    pub fn new(dimension: usize, values: &[f32]) -> Result<Self, IndexError> {
        if dimension == 0 || values.len() < 2 * dimension {
            return Err(IndexError::Config("a query sample needs at least two queries"));
        }

        let mut training = Matrix::zeros(0, dimension);
        let mut holdout = Matrix::zeros(0, dimension);
        for (index, query) in values.chunks(dimension).enumerate() {
            validate(query, dimension)?;
            let mut query = query.to_vec();
            normalize(&mut query);
            if index.is_multiple_of(HOLDOUT_INTERVAL) {
                holdout.push_row(&query);
            } else {
                training.push_row(&query);
            }
        }

        let bytes: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
        let digest = xxh3_64(&bytes);
        Ok(Self {
            training,
            holdout,
            digest,
            content_digest: digest,
        })
    }

    /// Makes the sample interchangeable with all others that have the same `origin`. Replicas that compute their
    /// samples on different hardware get different rounding errors, but can then still use each other's segments.
    pub fn with_origin(self, origin: &[u8]) -> Self {
        Self {
            digest: xxh3_64(origin),
            ..self
        }
    }

    /// Whether work that was done for the sample with this `digest` is also valid for this one.
    pub(crate) fn matches(&self, digest: Option<u64>) -> bool {
        digest == Some(self.digest) || digest == Some(self.content_digest)
    }

    /// The dimension of the queries.
    pub fn dimension(&self) -> usize {
        self.training.column_count()
    }
}
