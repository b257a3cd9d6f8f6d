//! Vector datasets, and the `.fvecs` format that public benchmarks use. In that format, each row is its dimension as a
//! little-endian `i32`, followed by that many `f32` values.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use omma_common::vector::{normalize, to_bytes};

use crate::bucket::bucket;
use crate::generate::Generator;

/// A row-major matrix with `dimension` columns.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Vectors {
    pub(crate) dimension: usize,
    pub(crate) values: Vec<f32>,
}

impl Vectors {
    pub(crate) fn len(&self) -> usize {
        self.values.len().checked_div(self.dimension).unwrap_or(0)
    }

    /// Returns row `i`. Panics if it is out of range.
    pub(crate) fn row(&self, i: usize) -> &[f32] {
        &self.values[i * self.dimension..(i + 1) * self.dimension]
    }

    /// Reads at most `limit` rows, and normalizes them as the cluster does.
    pub(crate) fn read(path: &Path, limit: usize) -> Result<Self> {
        let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let rows = Self::read_rows(BufReader::with_capacity(1 << 20, file), limit);
        rows.with_context(|| format!("{} is not a .fvecs file", path.display()))
    }

    fn read_rows(mut input: impl BufRead, limit: usize) -> Result<Self> {
        let mut vectors = Self::default();
        while vectors.len() < limit && !input.fill_buf()?.is_empty() {
            let mut dimension = [0; 4];
            input.read_exact(&mut dimension)?;
            let dimension = u32::from_le_bytes(dimension) as usize;
            // The first row determines the dimension. `vectors.dimension` is 0 until that row has been read.
            let expected_dimension = if vectors.dimension == 0 {
                dimension
            } else {
                vectors.dimension
            };
            ensure!(
                dimension == expected_dimension,
                "it has vectors of dimension {expected_dimension} and {dimension}"
            );
            let mut bytes = Vec::new();
            input.by_ref().take(4 * dimension as u64).read_to_end(&mut bytes)?;
            let mut row: Vec<f32> = bytes
                .as_chunks::<4>()
                .0
                .iter()
                .map(|&number| f32::from_le_bytes(number))
                .collect();
            normalize(&mut row, dimension).with_context(|| format!("vector {}", vectors.len()))?;
            vectors.dimension = dimension;
            vectors.values.append(&mut row);
        }
        Ok(vectors)
    }
}

impl FromIterator<Vec<f32>> for Vectors {
    fn from_iter<I: IntoIterator<Item = Vec<f32>>>(rows: I) -> Self {
        let mut vectors = Self::default();
        for mut row in rows {
            vectors.dimension = row.len();
            vectors.values.append(&mut row);
        }
        vectors
    }
}

/// A set of vectors that is either held in memory, or generated on demand because it may not fit in memory.
#[derive(Debug, Clone)]
pub(crate) enum VectorSource {
    InMemory(Vectors),
    /// Generated rows. To simulate data drift, `drift_percent` percent of them come from the second generator.
    Generated {
        count: usize,
        generators: Box<[Generator; 2]>,
        drift_percent: i64,
    },
}

impl VectorSource {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::InMemory(vectors) => vectors.len(),
            Self::Generated { count, .. } => *count,
        }
    }

    pub(crate) fn dimension(&self) -> usize {
        match self {
            Self::InMemory(vectors) => vectors.dimension,
            Self::Generated { generators, .. } => generators[0].dimension(),
        }
    }

    /// Returns row `i`, which must be in range.
    pub(crate) fn row(&self, i: usize) -> Vec<f32> {
        match self {
            Self::InMemory(vectors) => vectors.row(i).to_vec(),
            Self::Generated {
                generators,
                drift_percent,
                ..
            } => {
                let [original, drifted] = &**generators;
                // `bucket` hashes the row to a number from 0 to 99.
                let generator = if bucket(i) < *drift_percent { drifted } else { original };
                generator.row(i as u64)
            }
        }
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let write_context = || format!("cannot write {}", path.display());
        let mut file = BufWriter::with_capacity(1 << 20, File::create(path).with_context(write_context)?);
        for i in 0..self.len() {
            file.write_all(&(self.dimension() as u32).to_le_bytes())
                .with_context(write_context)?;
            file.write_all(&to_bytes(&self.row(i))).with_context(write_context)?;
        }
        file.flush().with_context(write_context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_normalized_and_corrupt_files_are_rejected() {
        let row = |dimension: i32, values: &[f32]| [&dimension.to_le_bytes()[..], &to_bytes(values)].concat();
        let content = [row(2, &[3.0, 4.0]), row(2, &[0.0, 2.0])].concat();
        let read = |bytes: &[u8], limit| Vectors::read_rows(bytes, limit);
        assert_eq!(
            read(&content, 9).unwrap(),
            Vectors {
                dimension: 2,
                values: vec![0.6, 0.8, 0.0, 1.0]
            }
        );
        assert_eq!((read(&content, 1).unwrap().len(), read(&[], 1).unwrap().len()), (1, 0));
        assert!(read(&content[..content.len() - 1], 9).is_err() && read(&content[..14], 9).is_err());
        let error = read(&[&content[..], &row(3, &[1.0; 3])].concat(), 9).unwrap_err();
        assert!(error.to_string().contains("dimension 2 and 3"), "{error}");
    }
}
