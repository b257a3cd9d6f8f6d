//! Projects the built-in model's embeddings to fewer dimensions with little loss. `projection.py` in the model's folder
//! computes the matrix. The projection is linear, so it also applies to the precomputed word embeddings from which the
//! built-in model embeds text.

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
    /// Parses a quantized matrix. Returns `None` if `file` is truncated.
    ///
    /// The file starts with a scale factor (a 32-bit float) for each output dimension. A row of signed 8-bit integers
    /// follows for each input dimension. A weight is such an integer times the scale factor of its column.
    pub(crate) fn read(file: &[u8]) -> Option<Self> {
        let (scales, rows) = file.split_at_checked(DIMENSION * size_of::<f32>())?;
        let scales: Vec<f32> = scales
            .as_chunks()
            .0
            .iter()
            .map(|bytes| f32::from_le_bytes(*bytes))
            .collect();
        let (rows, rest) = rows.as_chunks::<DIMENSION>();
        let dequantize_row =
            |row: &[u8; DIMENSION]| std::array::from_fn(|n| f32::from(row[n].cast_signed()) * scales[n]);
        let is_complete = rest.is_empty() && !rows.is_empty();
        is_complete.then(|| Self {
            weights: rows.iter().map(dequantize_row).collect(),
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
        // The three rows are filled with 2, -1 (0xFF) and 0. For the input [10, 4, 7], each output is therefore
        // 0.5 * (2 * 10 - 1 * 4 + 0 * 7) = 8.
        file.extend((0..3 * DIMENSION).map(|index| [2, 0xFF, 0][index / DIMENSION]));
        let projection = Projection::read(&file).unwrap();
        assert_eq!(projection.apply(&[10.0, 4.0, 7.0]), [8.0; DIMENSION]);
        for damaged in [
            &file[..file.len() - 1],
            &file[..DIMENSION * size_of::<f32>()],
            &file[..9],
        ] {
            assert!(Projection::read(damaged).is_none());
        }
    }
}
