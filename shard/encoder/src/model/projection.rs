//! Projects the built-in model's embeddings to fewer dimensions with little loss. `projection.py` in the model's folder
//! computes the matrix. The projection is linear, so it also applies to word vectors.

/// Dimension of the projected vectors.
const DIMENSION: usize = 512;

/// The projection matrix.
#[derive(Debug)]
pub(crate) struct Projection {
    /// For each input dimension, its weight in each output dimension.
    weights: Vec<[f32; DIMENSION]>,
    /// The BLAKE3 digest of the file.
    pub digest: blake3::Hash,
}

impl Projection {
    /// Parses `file`: scales (32-bit floats), then rows of 8-bit weights. `None` if it is truncated.
    pub(crate) fn read(file: &[u8]) -> Option<Self> {
        let (scales, rows) = file.split_at_checked(DIMENSION * 4)?;
        let scales: Vec<f32> = scales
            .as_chunks()
            .0
            .iter()
            .map(|bytes| f32::from_le_bytes(*bytes))
            .collect();
        let (rows, rest) = rows.as_chunks::<DIMENSION>();
        let row = |row: &[u8; DIMENSION]| std::array::from_fn(|n| f32::from(row[n].cast_signed()) * scales[n]);
        let is_complete = rest.is_empty() && !rows.is_empty();
        is_complete.then(|| Self {
            weights: rows.iter().map(row).collect(),
            digest: blake3::hash(file),
        })
    }

    /// Projects `vector`. The result is not normalized.
    pub(crate) fn apply(&self, vector: &[f32]) -> Vec<f32> {
        let mut projected = vec![0.0; DIMENSION];
        for (value, weights) in vector.iter().zip(&self.weights) {
            for (sum, weight) in projected.iter_mut().zip(weights) {
                *sum += value * weight;
            }
        }
        projected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applies_scales_and_weights() {
        let mut file = 0.5f32.to_le_bytes().repeat(DIMENSION);
        file.extend((0..3 * DIMENSION).map(|index| [2, 0xFF, 0][index / DIMENSION]));
        let projection = Projection::read(&file).unwrap();
        assert_eq!(projection.apply(&[10.0, 4.0, 7.0]), [8.0; DIMENSION]);
        for damaged in [&file[..file.len() - 1], &file[..DIMENSION * 4], &file[..9]] {
            assert!(Projection::read(damaged).is_none());
        }
    }
}
