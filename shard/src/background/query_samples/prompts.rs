//! Embeds the built-in prompts, and stores the result in one file per model.
//!
//! The prompts are typical search queries. Their embeddings are the default *query sample*: the queries for which a
//! vector index optimizes its clustering, and with which it measures its recall.
//!
//! Inference is not bit-identical across devices and runtime versions. Indexes therefore identify this sample by its
//! [`origin`], so that a node can use the segments of another.
//!
//! A file holds a 32-byte checksum, followed by the embeddings as little-endian `f32`. The checksum also covers the
//! text encoder's ID and the prompts, so an outdated file is replaced just like a corrupt or incomplete one.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::vector;
use omma_encoder::LoadedModel;
use omma_raft::disk_space::DiskSpace;
use omma_server::threads::blocking;

use super::LoadError;

/// Typical search queries, one per line. An index holds out every third query to measure its recall, and trains on the
/// rest. The lines are shuffled, so that this split by position is a random split.
///
/// Any change to the file makes all indexes that use the prompts rebuild their segments.
const PROMPTS: &str = include_str!("prompts.txt");
/// The timeout for embedding one prompt.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(120);

/// The stored embeddings of the built-in prompts.
pub(super) struct PromptEmbeddings {
    /// The directory of the files, which is created along with the first one.
    pub(super) directory: PathBuf,
    pub(super) disk_space: DiskSpace,
}

impl PromptEmbeddings {
    /// Returns the embeddings for `model`, as a row-major matrix of shape `[prompts, dimension]`.
    ///
    /// # Errors
    /// Fails on a disk error, if the disk is too full, or if the text encoder fails or is overloaded.
    pub(super) async fn read_or_compute(&self, model: &LoadedModel) -> Result<Vec<f32>, LoadError> {
        let info = model.info();
        let key = cache_key(&info.text_encoder_id, PROMPTS);
        let path = self.path(&info.space_id);
        if let Some(values) = blocking(move || read_file(&path, key)).await? {
            return Ok(values);
        }

        let max_bytes = PROMPTS.lines().count() * info.dimension as usize * size_of::<f32>();
        self.disk_space
            .check_room_for_optional_file(max_bytes as u64)
            .map_err(|full| full.to_string())?;
        tracing::info!(model = %info.model, "embedding the built-in prompts");
        let values = embed_prompts(model).await?;

        let path = self.path(&info.space_id);
        let data = vector::to_bytes(&values);
        blocking(move || write_file(&path, key, &data)).await?;
        Ok(values)
    }

    /// Deletes the file for the model of a vector space. Errors are ignored, because a leftover file is harmless.
    pub(super) async fn delete(&self, space_id: &str) {
        let path = self.path(space_id);
        let _ = blocking(move || fs::remove_file(path)).await;
    }

    fn path(&self, space_id: &str) -> PathBuf {
        self.directory.join(blake3::hash(space_id.as_bytes()).to_hex().as_str())
    }
}

/// Embeds the prompts one at a time, and skips those that the model rejects or knows no words of.
async fn embed_prompts(model: &LoadedModel) -> Result<Vec<f32>, ApiError> {
    let mut embeddings: Vec<Vec<f32>> = Vec::new();
    for prompt in PROMPTS.lines() {
        let started = Instant::now();
        let embedding = match model
            .embed_text_in_background(prompt, Deadline::after(PROMPT_TIMEOUT))
            .await
        {
            Ok(text) => text.embedding,
            Err(error) if error.reason == Reason::InvalidArgument => None,
            Err(error) => return Err(error),
        };
        // The built-in model ignores unknown words, so prompts can have equal embeddings. A held-out query that is also
        // a training query would overestimate the recall.
        if let Some(embedding) = embedding
            && !embeddings.contains(&embedding)
        {
            embeddings.push(embedding);
        }

        // The text encoder also serves searches. Use at most half of a core.
        tokio::time::sleep(started.elapsed()).await;
    }
    Ok(embeddings.concat())
}

/// Identifies the embeddings of the prompts, apart from their rounding errors.
pub(super) fn origin(space_id: &str, text_encoder_id: &str) -> String {
    format!("{space_id}\n{}", cache_key(text_encoder_id, PROMPTS))
}

/// Hashes the inputs that determine the embeddings within one vector space.
fn cache_key(text_encoder_id: &str, prompts: &str) -> blake3::Hash {
    blake3::hash(format!("{text_encoder_id}\n{prompts}").as_bytes())
}

/// Reads the embeddings. Returns `None` if the file is missing, corrupt, or was written with another key. Blocks.
fn read_file(path: &Path, key: blake3::Hash) -> io::Result<Option<Vec<f32>>> {
    match fs::read(path) {
        Ok(contents) => Ok(decode(&contents, key)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn decode(contents: &[u8], key: blake3::Hash) -> Option<Vec<f32>> {
    let (checksum, data) = contents.split_first_chunk::<{ blake3::OUT_LEN }>()?;
    if blake3::keyed_hash(key.as_bytes(), data) != *checksum {
        return None;
    }
    vector::from_bytes(data).ok()
}

/// Durably writes the packed embeddings in `data`, with their checksum. Blocks.
fn write_file(path: &Path, key: blake3::Hash, data: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let mut file = File::create(&path)?;
    file.write_all(blake3::keyed_hash(key.as_bytes(), data).as_bytes())?;
    file.write_all(data)?;
    file.sync_all()?;

    // The directory may have just been created, so sync its parent too.
    for directory in path.ancestors().skip(1).take(2) {
        File::open(directory)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn a_file_is_used_only_if_it_is_intact_and_up_to_date() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("query-samples/model");
        let key = cache_key("encoder", "dog");
        assert_eq!(read_file(&path, key).unwrap(), None);

        write_file(&path, key, &vector::to_bytes(&[0.6, -0.8])).unwrap();
        assert_eq!(read_file(&path, key).unwrap(), Some(vec![0.6, -0.8]));

        let contents = fs::read(&path).unwrap();
        assert_eq!(decode(&contents, cache_key("other encoder", "dog")), None);
        assert_eq!(decode(&contents, cache_key("encoder", "cat")), None);
        for position in 0..contents.len() {
            let mut corrupt = contents.clone();
            corrupt[position] ^= 1;
            assert_eq!(decode(&corrupt, key), None);
            assert_eq!(decode(&contents[..position], key), None);
        }
    }

    #[test]
    fn the_prompts_are_distinct() {
        let prompts: HashSet<&str> = PROMPTS.lines().collect();
        assert_eq!(prompts.len(), PROMPTS.lines().count());
        assert!(prompts.len() > 500 && !prompts.contains(""));
    }
}
