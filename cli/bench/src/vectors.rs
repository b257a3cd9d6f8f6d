//! Many vectors of one dimension, and the `.fvecs` format of public data sets: each row is its dimension as a
//! little-endian i32, followed by that many f32.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use omma_common::vector::{normalise, to_bytes};

use crate::data::hundredth;
use crate::generate::Generator;

/// Rows of `dimension` numbers each, one after the other.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Vectors {
    pub(crate) dimension: usize,
    pub(crate) numbers: Vec<f32>,
}

impl Vectors {
    pub(crate) fn len(&self) -> usize {
        self.numbers.len().checked_div(self.dimension).unwrap_or(0)
    }

    /// Row `i`, which must exist.
    pub(crate) fn row(&self, i: usize) -> &[f32] {
        &self.numbers[i * self.dimension..(i + 1) * self.dimension]
    }

    /// Reads at most `most` rows, and scales them to unit length, as the cluster does.
    pub(crate) fn read(path: &Path, most: usize) -> Result<Self> {
        let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let rows = Self::read_rows(BufReader::with_capacity(1 << 20, file), most);
        rows.with_context(|| format!("{} is not a .fvecs file", path.display()))
    }

    fn read_rows(mut input: impl BufRead, most: usize) -> Result<Self> {
        let mut read = Self::default();
        while read.len() < most && !input.fill_buf()?.is_empty() {
            let mut dimension = [0; 4];
            input.read_exact(&mut dimension)?;
            let dimension = u32::from_le_bytes(dimension) as usize;
            let first = if read.dimension == 0 { dimension } else { read.dimension };
            ensure!(
                dimension == first,
                "it has vectors of dimension {first} and {dimension}"
            );
            let mut bytes = Vec::new();
            input.by_ref().take(4 * dimension as u64).read_to_end(&mut bytes)?;
            let mut row: Vec<f32> = bytes
                .as_chunks::<4>()
                .0
                .iter()
                .map(|&number| f32::from_le_bytes(number))
                .collect();
            normalise(&mut row, dimension).with_context(|| format!("vector {}", read.len()))?;
            read.dimension = dimension;
            read.numbers.append(&mut row);
        }
        Ok(read)
    }
}

impl FromIterator<Vec<f32>> for Vectors {
    fn from_iter<I: IntoIterator<Item = Vec<f32>>>(rows: I) -> Self {
        let mut all = Self::default();
        for mut row in rows {
            all.dimension = row.len();
            all.numbers.append(&mut row);
        }
        all
    }
}

/// Vectors that are in memory, or are generated whenever they are needed: millions of them would not fit.
#[derive(Debug, Clone)]
pub(crate) enum Rows {
    Held(Vectors),
    /// The rows whose [`hundredth`] is below `replaced` come from the second generator.
    Generated {
        count: usize,
        generators: Box<[Generator; 2]>,
        replaced: i64,
    },
}

impl Rows {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Held(vectors) => vectors.len(),
            Self::Generated { count, .. } => *count,
        }
    }

    pub(crate) fn dimension(&self) -> usize {
        match self {
            Self::Held(vectors) => vectors.dimension,
            Self::Generated { generators, .. } => generators[0].dimension(),
        }
    }

    /// Row `i`, which must exist.
    pub(crate) fn row(&self, i: usize) -> Vec<f32> {
        match self {
            Self::Held(vectors) => vectors.row(i).to_vec(),
            Self::Generated {
                generators, replaced, ..
            } => generators[usize::from(hundredth(i) < *replaced)].row(i as u64),
        }
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let writing = || format!("cannot write {}", path.display());
        let mut file = BufWriter::with_capacity(1 << 20, File::create(path).with_context(writing)?);
        for i in 0..self.len() {
            file.write_all(&(self.dimension() as u32).to_le_bytes())
                .with_context(writing)?;
            file.write_all(&to_bytes(&self.row(i))).with_context(writing)?;
        }
        file.flush().with_context(writing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_normalised_and_damaged_files_refused() {
        let row = |dimension: i32, numbers: &[f32]| [&dimension.to_le_bytes()[..], &to_bytes(numbers)].concat();
        let whole = [row(2, &[3.0, 4.0]), row(2, &[0.0, 2.0])].concat();
        let read = |bytes: &[u8], most| Vectors::read_rows(bytes, most);
        assert_eq!(
            read(&whole, 9).unwrap(),
            Vectors {
                dimension: 2,
                numbers: vec![0.6, 0.8, 0.0, 1.0]
            }
        );
        assert_eq!((read(&whole, 1).unwrap().len(), read(&[], 1).unwrap().len()), (1, 0));
        assert!(read(&whole[..whole.len() - 1], 9).is_err() && read(&whole[..14], 9).is_err());
        let error = read(&[&whole[..], &row(3, &[1.0; 3])].concat(), 9).unwrap_err();
        assert!(error.to_string().contains("dimension 2 and 3"), "{error}");
    }
}
