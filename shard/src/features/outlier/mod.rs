//! How odd an image is: its mean cosine distance to its nearest neighbors (Angiulli and Pizzuti, 2002).

use omma_common::schema::{FieldView, values};
use omma_proto::attributes::float;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};

pub(super) const SOURCE: Source =
    Source::number("outlier", "the distance to the nearest images, from 0 to 2", &Outlier);

/// Strangers often come in numbers. With only ten neighbors, they would vouch for each other.
const NEIGHBORS: usize = 64;

struct Outlier;

impl Deriver for Outlier {
    fn input(&self) -> Input {
        Input::Neighbors
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let near = image.neighbors(field, NEIGHBORS, None).await?;
            let distances = near
                .iter()
                .fold(0.0, |sum, hit| sum + f64::from(1.0 - hit.score).clamp(0.0, 2.0));
            Ok(values::of_scalar(&float(distances / near.len().max(1) as f64)))
        })
    }
}
