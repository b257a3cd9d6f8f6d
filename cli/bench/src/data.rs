//! The data to store and to search for.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use omma_client::attributes::integer;
use omma_client::proto::NewImage;
use omma_client::{image_from_content, image_from_embedding};
use walkdir::WalkDir;

use crate::generate::Recipe;
use crate::vectors::{Rows, Vectors};

/// Attribute of each vector with its [`hundredth`], by which searches select a share of all vectors.
pub(crate) const HUNDREDTH: &str = "hundredth";

/// Assigns each row to one of a hundred parts, 0 to 99, whose rows are scattered over all (Knuth's multiplicative
/// hash).
pub(crate) fn hundredth(row: usize) -> i64 {
    ((u64::from((row as u32).wrapping_mul(2_654_435_761)) * 100) >> 32) as i64
}

/// Data to store and to search for. Generated vectors, unless files are named.
#[derive(Debug, Clone, Args)]
pub(crate) struct DataArgs {
    /// Read the vectors to store from this .fvecs file.
    #[arg(long, value_name = "FILE", requires = "query_vectors")]
    vectors: Option<PathBuf>,
    /// Read the query vectors from this .fvecs file.
    #[arg(long, value_name = "FILE", requires = "vectors")]
    query_vectors: Option<PathBuf>,
    /// Use the files of this folder and its subfolders, which must be pictures. They are the queries, too.
    #[arg(long, value_name = "FOLDER", conflicts_with = "vectors")]
    pictures: Option<PathBuf>,
    /// Number of vectors or pictures to store. If left out: all of a file or folder, or 100000 generated vectors.
    #[arg(long, value_name = "N")]
    count: Option<usize>,
    /// Number of different queries.
    #[arg(long, value_name = "N", default_value_t = 500)]
    pub(crate) queries: usize,
    /// Generate this share of the vectors, and of the queries, in other clusters. `ingest` then stores only these rows,
    /// also of a file.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, conflicts_with = "pictures")]
    pub(crate) replaced: i64,
    #[command(flatten)]
    recipe: Recipe,
}

#[derive(Debug)]
pub(crate) enum Stored {
    /// Row `i` has the id `v<i>`.
    Vectors(Rows),
    /// Names and contents. They are held in memory, so that the measurement does not include reading them.
    Pictures(Vec<(String, Bytes)>),
}

impl Stored {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Vectors(vectors) => vectors.len(),
            Self::Pictures(pictures) => pictures.len(),
        }
    }

    /// Image `i`, which must exist.
    pub(crate) fn image(&self, i: usize) -> NewImage {
        match self {
            Self::Vectors(vectors) => NewImage {
                attributes: [(HUNDREDTH.to_owned(), integer(hundredth(i)))].into(),
                ..image_from_embedding(format!("v{i}"), vectors.row(i))
            },
            Self::Pictures(pictures) => image_from_content(pictures[i].0.clone(), pictures[i].1.clone()),
        }
    }
}

impl DataArgs {
    /// Reads or generates the data to store, and the query vectors. Pictures have none.
    pub(crate) fn load(&self) -> Result<(Stored, Vectors)> {
        if let Some(folder) = &self.pictures {
            let pictures = pictures(folder, self.count.unwrap_or(usize::MAX))?;
            return Ok((Stored::Pictures(pictures), Vectors::default()));
        }
        let (stored, queries) = self.vectors()?;
        Ok((Stored::Vectors(stored), queries))
    }

    /// Vectors to store, and query vectors.
    pub(crate) fn vectors(&self) -> Result<(Rows, Vectors)> {
        ensure!(self.pictures.is_none(), "this command takes vectors, not pictures");
        let (Some(stored), Some(queries)) = (&self.vectors, &self.query_vectors) else {
            let count = self.count.unwrap_or(100_000);
            let replaced = self.replaced;
            let generators = Box::new(
                [
                    self.recipe,
                    Recipe {
                        seed: !self.recipe.seed,
                        ..self.recipe
                    },
                ]
                .map(Recipe::generator),
            );
            let queries = (0..self.queries)
                .map(|i| generators[usize::from(hundredth(i) < replaced)].query(i as u64))
                .collect();
            return Ok((
                Rows::Generated {
                    count,
                    generators,
                    replaced,
                },
                queries,
            ));
        };
        let stored = Vectors::read(stored, self.count.unwrap_or(usize::MAX))?;
        Ok((Rows::Held(stored), Vectors::read(queries, self.queries)?))
    }
}

fn pictures(folder: &Path, most: usize) -> Result<Vec<(String, Bytes)>> {
    let mut pictures = Vec::new();
    for entry in WalkDir::new(folder).sort_by_file_name() {
        let entry = entry?;
        if entry.file_type().is_file() && pictures.len() < most {
            let name = entry
                .path()
                .strip_prefix(folder)?
                .to_str()
                .context("a file's name is not UTF-8")?;
            pictures.push((name.to_owned(), std::fs::read(entry.path())?.into()));
        }
    }
    ensure!(!pictures.is_empty(), "{} holds no pictures", folder.display());
    Ok(pictures)
}
