//! Scores outliers by their mean cosine distance to their nearest neighbors (Angiulli and Pizzuti, 2002).

use omma_cluster::schema::{FieldView, values};
use omma_proto::attributes::float;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Lets users add an `outlier` field to a collection. The server then computes this score for each image.
pub(super) const SOURCE: Source = Source::numeric(
    "outlier",
    "the distance to the nearest images, from 0 to 2",
    &OutlierDeriver,
);

/// The number of neighbors to average over. It is large because outliers often come in small clusters. With few
/// neighbors, the members of such a cluster would only be compared with each other, and would look normal.
const NEIGHBOR_COUNT: usize = 64;

struct OutlierDeriver;

impl Deriver for OutlierDeriver {
    fn input(&self) -> Input {
        Input::Neighbors
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let neighbors = image.neighbors(field, NEIGHBOR_COUNT, None).await?;
            let total_distance = neighbors
                .iter()
                .fold(0.0, |sum, hit| sum + f64::from(1.0 - hit.score).clamp(0.0, 2.0));
            Ok(values::encode_scalar(&float(
                total_distance / neighbors.len().max(1) as f64,
            )))
        })
    }
}
