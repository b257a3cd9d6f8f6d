//! Several embeddings of one image in one named vector, each with its box: see `BackupEmbedding.values` for their layout.

use omma_proto::v1::{BoundingBox, NamedVector};

use crate::boxes;
use crate::limits::MAX_REGIONS;

/// The numbers of a box, before the embedding of its region.
const BOX_NUMBERS: usize = 4;

/// Whether so many numbers begin with an embedding of the whole image, and how many regions follow. `None` if they are not
/// 1 to [`MAX_REGIONS`] + 1 embeddings of this `dimension`.
pub fn layout(numbers: usize, dimension: usize) -> Option<(bool, usize)> {
    let (regions, rest) = (numbers / (dimension + BOX_NUMBERS), numbers % (dimension + BOX_NUMBERS));
    (dimension > 0 && numbers > 0 && regions <= MAX_REGIONS && (rest == 0 || rest == dimension))
        .then_some((rest > 0, regions))
}

/// Each embedding with its box; that of the whole image has none. Nothing if the numbers have no valid [`layout`].
pub fn embeddings(numbers: &[f32], dimension: usize) -> impl Iterator<Item = (Option<BoundingBox>, &[f32])> {
    let (whole, regions) = match layout(numbers.len(), dimension) {
        Some((has_whole, _)) => numbers.split_at(if has_whole { dimension } else { 0 }),
        None => Default::default(),
    };
    let regions = regions.chunks_exact(dimension + BOX_NUMBERS).filter_map(<[f32]>::split_first_chunk);
    let regions = regions.map(|(place, embedding)| (Some(boxes::from_array(*place)), embedding));
    (!whole.is_empty()).then_some((None, whole)).into_iter().chain(regions)
}

/// The embeddings without their boxes, for changes. The numbers must have a valid [`layout`].
pub fn embeddings_mut(numbers: &mut [f32], dimension: usize) -> impl Iterator<Item = &mut [f32]> {
    numbers.rchunks_mut(dimension + BOX_NUMBERS).filter_map(move |numbers| numbers.rchunks_mut(dimension).next())
}

/// The embedding of the whole image, if there is one.
pub fn whole(numbers: &[f32], dimension: usize) -> Option<&[f32]> {
    embeddings(numbers, dimension).next().filter(|(place, _)| place.is_none()).map(|(_, embedding)| embedding)
}

/// Appends a region.
pub fn push(numbers: &mut Vec<f32>, place: BoundingBox, embedding: &[f32]) {
    numbers.extend(boxes::to_array(place).iter().chain(embedding));
}

/// The one among `vectors` that has the regions of `vector`.
pub fn regions_of<'a>(vector: &NamedVector, vectors: &'a [NamedVector]) -> Option<&'a NamedVector> {
    vectors.iter().find(|other| other.regions && !vector.regions && other.vector_space == vector.vector_space)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn embeddings_are_read_as_they_were_written(dimension in 1usize..12, has_whole: bool, regions in 0..=MAX_REGIONS) {
            let place = |n: usize| BoundingBox { left: n as f32, ..boxes::WHOLE };
            let mut expected: Vec<_> = (0..regions).map(|n| (Some(place(n)), vec![n as f32; dimension])).collect();
            let mut numbers = vec![-1.0; if has_whole { dimension } else { 0 }];
            (0..regions).for_each(|n| push(&mut numbers, place(n), &expected[n].1));
            expected.splice(..0, has_whole.then(|| (None, vec![-1.0; dimension])));
            let read: Vec<_> = embeddings(&numbers, dimension).map(|(place, values)| (place, values.to_vec())).collect();
            prop_assert_eq!(read, expected);
            prop_assert_eq!(whole(&numbers, dimension).is_some(), has_whole);
        }
    }

    #[test]
    fn other_lengths_are_refused() {
        for numbers in [0, 7, 9, 13, 12 * (MAX_REGIONS + 1)] {
            assert_eq!((layout(numbers, 8), embeddings(&vec![0.0; numbers], 8).count()), (None, 0), "{numbers}");
        }
    }
}
