//! The centroids of a segment's posting lists, quantized to one byte per dimension.
//!
//! Residuals are computed from the quantized centroids, so this quantization adds no error to a score.

use std::io;

use super::transform::{Transformed, padded_dimension};
use crate::IndexError;
use crate::binary::{Reader, Writer, corrupt};
use crate::simd::int8::{QuantizedQuery, dot_i8, dot_i16_i8};

pub(super) struct Centroids {
    padded_dimension: usize,
    /// The quantized [`Transformed::rotated`] parts, concatenated.
    values: Vec<i8>,
    /// For each centroid, the factor that dequantizes its `values`.
    scales: Vec<f32>,
    /// The [`Transformed::exact`] part of each centroid.
    exact: Vec<[f32; 2]>,
    /// The squared norm of each centroid's rotated part.
    squared_norms: Vec<f32>,
}

/// How a query relates to one centroid.
#[derive(Clone, Copy)]
pub(super) struct CentroidScore {
    /// The inner product of the query and the centroid.
    pub(super) score: f32,
    /// The inner product of their rotated parts.
    pub(super) rotated_product: f32,
    /// The squared norm of the centroid's rotated part.
    pub(super) squared_norm: f32,
}

impl Centroids {
    pub(super) fn new(dimension: usize, centroids: impl Iterator<Item = Transformed>) -> Self {
        let mut values = Vec::new();
        let mut scales = Vec::new();
        let mut exact = Vec::new();
        for centroid in centroids {
            let max_magnitude = centroid.rotated.iter().fold(1e-12, |max, value| value.abs().max(max));
            let scale = max_magnitude / f32::from(i8::MAX);
            values.extend(centroid.rotated.iter().map(|value| (value / scale).round() as i8));
            scales.push(scale);
            exact.push(centroid.exact);
        }
        values.shrink_to_fit();
        Self::from_parts(padded_dimension(dimension), values, scales, exact)
    }

    fn from_parts(padded_dimension: usize, values: Vec<i8>, scales: Vec<f32>, exact: Vec<[f32; 2]>) -> Self {
        let squared_norms = values
            .chunks_exact(padded_dimension)
            .zip(&scales)
            .map(|(values, scale)| dot_i8(values, values) as f32 * scale * scale)
            .collect();
        Self {
            padded_dimension,
            values,
            scales,
            exact,
            squared_norms,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.scales.len()
    }

    fn values(&self, list: usize) -> &[i8] {
        &self.values[list * self.padded_dimension..][..self.padded_dimension]
    }

    pub(super) fn get(&self, list: usize) -> Transformed {
        let scale = self.scales[list];
        Transformed {
            exact: self.exact[list],
            rotated: self
                .values(list)
                .iter()
                .map(|value| f32::from(*value) * scale)
                .collect(),
        }
    }

    /// Compares `query` with every centroid.
    pub(super) fn score_all(&self, query: &Transformed) -> Vec<CentroidScore> {
        let quantized = QuantizedQuery::new(&query.rotated);
        let score = |list: usize| {
            let scale = quantized.scale * self.scales[list];
            let rotated_product = dot_i16_i8(&quantized.values, self.values(list)) as f32 * scale;
            let exact = self.exact[list];
            CentroidScore {
                score: rotated_product + query.exact[0] * exact[0] + query.exact[1] * exact[1],
                rotated_product,
                squared_norm: self.squared_norms[list],
            }
        };
        (0..self.len()).map(score).collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.values.len() + size_of_val(&*self.scales) + size_of_val(&*self.exact) + size_of_val(&*self.squared_norms)
    }

    pub(super) fn write(&self, writer: &mut Writer) -> io::Result<()> {
        writer.write_list(&self.values, i8::to_le_bytes)?;
        writer.write_list(&self.scales, f32::to_le_bytes)?;
        writer.write_list(self.exact.as_flattened(), f32::to_le_bytes)
    }

    pub(super) fn read(reader: &mut Reader, dimension: usize) -> Result<Self, IndexError> {
        let padded_dimension = padded_dimension(dimension);
        let values = reader.read_list(i8::from_le_bytes)?;
        let scales = reader.read_list(f32::from_le_bytes)?;
        let exact = reader.read_list(f32::from_le_bytes)?.as_chunks().0.to_vec();
        if values.len() != scales.len() * padded_dimension || exact.len() != scales.len() {
            return Err(corrupt("the arrays of the centroids have inconsistent lengths"));
        }
        Ok(Self::from_parts(padded_dimension, values, scales, exact))
    }
}
