//! Loads or generates the dataset and the queries.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use omma_client::attributes::integer;
use omma_client::proto::NewImage;
use omma_client::{image_from_content, image_from_embedding};
use walkdir::WalkDir;

use crate::bucket::{BUCKET_ATTRIBUTE, bucket};
use crate::generate::GeneratorConfig;
use crate::vectors::{VectorSource, Vectors};

const DEFAULT_VECTOR_COUNT: usize = 100_000;

/// Options that select the dataset. By default, vectors are generated.
#[derive(Debug, Clone, Args)]
pub(crate) struct DataArgs {
    /// Read the vectors to store from this .fvecs file.
    #[arg(long, value_name = "FILE", requires = "query_vectors")]
    vectors: Option<PathBuf>,
    /// Read the query vectors from this .fvecs file.
    #[arg(long, value_name = "FILE", requires = "vectors")]
    query_vectors: Option<PathBuf>,
    /// Use the image files in this folder and its subfolders, both as the dataset and as queries.
    #[arg(long, value_name = "FOLDER", conflicts_with = "vectors")]
    images: Option<PathBuf>,
    /// Number of vectors or images to store. Defaults to the whole file or folder, or to 100000 generated vectors.
    #[arg(long, value_name = "N")]
    count: Option<usize>,
    /// Number of different queries.
    #[arg(long, value_name = "N", default_value_t = 500)]
    pub(crate) queries: usize,
    /// Simulate data drift: generate this percentage of the vectors and queries from a second set of clusters. `ingest`
    /// then stores only that percentage of the rows, which replace the rows of an earlier run. With --vectors, this
    /// only selects the rows to store.
    #[arg(
        long = "replaced",
        value_name = "PERCENT",
        default_value_t = 0,
        conflicts_with = "images"
    )]
    pub(crate) drift_percent: i64,
    #[command(flatten)]
    config: GeneratorConfig,
}

#[derive(Debug)]
pub(crate) enum Dataset {
    /// Row `i` has the ID `v<i>`.
    Vectors(VectorSource),
    /// File names and contents. They are preloaded, so that disk reads are not measured.
    Images(Vec<(String, Bytes)>),
}

impl Dataset {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Vectors(vectors) => vectors.len(),
            Self::Images(images) => images.len(),
        }
    }

    /// Returns row `i` as a record to upsert. Omma calls every record an image, even if it only has a vector.
    /// Panics if `i` is out of range.
    /// Vectors are numbered from `first_id`.
    pub(crate) fn image(&self, i: usize, first_id: usize) -> NewImage {
        match self {
            Self::Vectors(vectors) => NewImage {
                attributes: [(BUCKET_ATTRIBUTE.to_owned(), integer(bucket(first_id + i)))].into(),
                ..image_from_embedding(format!("v{}", first_id + i), vectors.row(i))
            },
            Self::Images(images) => image_from_content(images[i].0.clone(), images[i].1.clone()),
        }
    }
}

impl DataArgs {
    /// Returns the dataset and the query vectors, which are empty for an image dataset.
    pub(crate) fn load(&self) -> Result<(Dataset, Vectors)> {
        if let Some(folder) = &self.images {
            let images = read_images(folder, self.count.unwrap_or(usize::MAX))?;
            return Ok((Dataset::Images(images), Vectors::default()));
        }
        let (dataset, queries) = self.load_vectors()?;
        Ok((Dataset::Vectors(dataset), queries))
    }

    /// Returns the base vectors and the query vectors.
    pub(crate) fn load_vectors(&self) -> Result<(VectorSource, Vectors)> {
        ensure!(self.images.is_none(), "this command takes vectors, not images");
        if let Some(base_path) = &self.vectors
            && let Some(query_path) = &self.query_vectors
        {
            let base = Vectors::read(base_path, self.count.unwrap_or(usize::MAX))?;
            return Ok((VectorSource::InMemory(base), Vectors::read(query_path, self.queries)?));
        }

        // Any other seed gives a different set of clusters, so the drifted data uses the seed with all bits inverted.
        let drifted_config = GeneratorConfig {
            seed: !self.config.seed,
            ..self.config
        };
        let generators = Box::new([self.config.generator(), drifted_config.generator()]);
        let queries = (0..self.queries)
            .map(|i| {
                let [original, drifted] = &*generators;
                // Each bucket holds 1% of the queries, so `drift_percent` percent of them use the drifted clusters.
                let generator = if bucket(i) < self.drift_percent {
                    drifted
                } else {
                    original
                };
                generator.query(i as u64)
            })
            .collect();
        let base = VectorSource::Generated {
            count: self.count.unwrap_or(DEFAULT_VECTOR_COUNT),
            generators,
            drift_percent: self.drift_percent,
        };
        Ok((base, queries))
    }
}

fn read_images(folder: &Path, limit: usize) -> Result<Vec<(String, Bytes)>> {
    let mut images = Vec::new();
    for entry in WalkDir::new(folder).sort_by_file_name() {
        let entry = entry?;
        if entry.file_type().is_file() && images.len() < limit {
            let name = entry
                .path()
                .strip_prefix(folder)?
                .to_str()
                .context("a file's name is not UTF-8")?;
            images.push((name.to_owned(), std::fs::read(entry.path())?.into()));
        }
    }
    ensure!(!images.is_empty(), "{} contains no images", folder.display());
    Ok(images)
}
