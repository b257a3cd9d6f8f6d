//! What a coordinator learns from embeddings. Pure, and too slow for an async worker.
//!
//! | | from | |
//! |---|---|---|
//! | [`learn`] | labels | a projection, if one does better in a trial |
//! | [`interests`] | likes | clusters, and their turns among the hits |
//! | [`hubs_last`] | candidates | those that are peculiar to an interest |
//! | [`diverse`] | candidates | hits that differ from each other |
//! | [`lay_out`] | a sample | its places on a map, and its clusters |
//!
//! All embeddings of a call have unit length, finite numbers and the same dimension.

#![forbid(unsafe_code)]

mod diversity;
mod fit;
mod hubness;
mod interests;
mod map;
mod quality;
#[cfg(test)]
mod tests;
mod trial;

pub use diversity::diverse;
pub use fit::Method;
pub use hubness::hubs_last;
pub use interests::{Interest, interests, nearest, turns};
pub use map::{Cluster, Landmark, Layout, lay_out};
pub use quality::Quality;
pub use trial::{Chosen, Evaluation, Learned, MIN_CLASSES, MIN_IMAGES, learn};

/// Embeddings as columns.
type Matrix = nalgebra::DMatrix<f32>;

fn columns<E: AsRef<[f32]>>(embeddings: &[E]) -> Matrix {
    let dimension = embeddings.first().map_or(0, |first| first.as_ref().len());
    Matrix::from_iterator(
        dimension,
        embeddings.len(),
        embeddings.iter().flat_map(AsRef::as_ref).copied(),
    )
}

/// The inner product of each column of `a` (rows of the result) with each one of `b`.
fn products(a: &Matrix, b: &Matrix) -> Matrix {
    // `tr_mul` takes no advantage of the caches.
    a.transpose() * b
}
