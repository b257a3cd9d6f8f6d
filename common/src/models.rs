//! Model names and vector space IDs.
//!
//! `omma model get` and `--model` accept the name of a recommended model, or the `OWNER/NAME` of a repository on the
//! Hugging Face Hub.
//!
//! A vector space identifies a model together with its preprocessing. Each embedding model has two: the *base* space
//! uses the model's default preprocessing, which may center-crop images, and the *uncropped* space never crops them.

use std::path::PathBuf;

use omma_proto::v1::{Model, VectorSpace};

use crate::cache;
use crate::limits::MAX_COLLECTION_NAME_BYTES;

/// The advice that is shown if a text search with Omma's built-in model has poor results. It is inserted
/// into other messages, so it has no final period.
pub const ADD_TEXT_MODEL_HINT: &str =
    "`omma collection add-model -c COLLECTION siglip2` adds a model that understands sentences in many languages";

/// A recommended model, which can be downloaded by a short name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecommendedModel {
    /// Name on the command line.
    pub name: &'static str,
    /// `OWNER/NAME` on the hub.
    pub repository: &'static str,
    /// The commit that is fetched, so that all nodes of a cluster get the same weights.
    pub commit: &'static str,
    /// The license of the weights.
    pub license: &'static str,
    /// What the model is suitable for.
    pub purpose: &'static str,
    /// Approximate size of all files.
    pub megabytes: u32,
    /// Whether Omma's search quality has been benchmarked with this model.
    pub is_benchmarked: bool,
    /// Overrides the model's input resolution, in pixels per side. This results in a separate vector space.
    pub input_size: Option<u32>,
}

/// The model that is recommended for text search.
pub const SIGLIP2: RecommendedModel = RecommendedModel {
    name: "siglip2",
    repository: "google/siglip2-base-patch16-224",
    commit: "75de2d55ec2d0b4efc50b3e9ad70dba96a7b2fa2",
    license: "Apache-2.0",
    purpose: "sentences in many languages",
    megabytes: 1535,
    is_benchmarked: true,
    input_size: None,
};

/// The recommended models. Embedding models with a text encoder come first, in order of quality.
pub const RECOMMENDED: [RecommendedModel; 5] = [
    SIGLIP2,
    RecommendedModel {
        name: "siglip2-160",
        purpose: "like siglip2, twice as fast, less accurate",
        input_size: Some(160),
        ..SIGLIP2
    },
    // Uses LAION's weights, because the main branch of OpenAI's CLIP ViT-B/32 repository has no safetensors file.
    RecommendedModel {
        name: "clip-b32",
        repository: "laion/CLIP-ViT-B-32-laion2B-s34B-b79K",
        commit: "1a25a446712ba5ee05982a381eed697ef9b435cf",
        license: "MIT",
        purpose: "English sentences",
        megabytes: 607,
        is_benchmarked: false,
        input_size: None,
    },
    RecommendedModel {
        name: "dinov2-small",
        repository: "facebook/dinov2-small",
        commit: "ed25f3a31f01632728cabb09d1542f84ab7b0056",
        license: "Apache-2.0",
        purpose: "search by image only",
        megabytes: 88,
        is_benchmarked: true,
        input_size: None,
    },
    RecommendedModel {
        name: "owlvit",
        repository: "google/owlvit-base-patch32",
        commit: "cbc355fb364588351c5d51c7f74465e8e7ec6f72",
        license: "Apache-2.0",
        purpose: "object detection",
        megabytes: 615,
        is_benchmarked: true,
        input_size: None,
    },
];

/// Returns the recommended model with this name or repository.
pub fn recommended(name: &str) -> Option<&'static RecommendedModel> {
    RECOMMENDED
        .iter()
        .find(|model| model.name == name || model.repository == name)
}

/// Resolves `name` to a repository. Returns `None` if it is neither a recommended model nor of the form `OWNER/NAME`.
pub fn repository(name: &str) -> Option<&str> {
    let is_repository = || {
        name.split_once('/')
            .is_some_and(|(owner, name)| is_safe_segment(owner) && is_safe_segment(name))
    };
    recommended(name)
        .map(|model| model.repository)
        .or_else(|| is_repository().then_some(name))
}

/// Returns the folder into which `omma model get NAME` downloads, which may not exist yet. Returns `None` if `name`
/// does not resolve to a repository, or if there is no cache folder.
pub fn folder(name: &str) -> Option<PathBuf> {
    let folder = cache::folder()?.join("models").join(repository(name)?);
    match recommended(name) {
        // A variant with another input size has the same repository as the original model, but needs its own folder.
        Some(model) if model.input_size.is_some() => Some(folder.with_file_name(model.name)),
        _ => Some(folder),
    }
}

/// Derives a model's name in a cluster from its folder or repository. The result follows the rules for collection
/// names.
pub fn name_in_cluster(name: &str) -> String {
    let last_segment = |name| str::rsplit(name, '/').find(|part| !part.is_empty()).unwrap_or_default();
    if let Some(model) = RECOMMENDED
        .iter()
        .find(|model| last_segment(model.repository) == last_segment(name))
    {
        return model.name.to_owned();
    }

    let sanitize = |c: char| {
        if c.is_ascii_alphanumeric() || c == '_' {
            c.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    let name = last_segment(name)
        .chars()
        .skip_while(|c| !c.is_ascii_alphanumeric())
        .map(sanitize);
    let name: String = name.take(MAX_COLLECTION_NAME_BYTES).collect();
    if name.is_empty() { "model".into() } else { name }
}

/// Whether `name` can be used as a path or URL segment without escaping.
pub fn is_safe_segment(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

/// The ID prefix of the vector spaces of embedding models.
pub const EMBEDDING_MODEL_PREFIX: &str = "omma-enc-";
/// The ID prefix of the vector spaces of object detectors, in which they compare boxes with labels.
pub const DETECTOR_PREFIX: &str = "omma-det-";
/// The suffix that turns the ID of a model's base vector space into the ID of its [`uncropped_space`].
const UNCROPPED_SUFFIX: &str = "-whole";

/// Returns the uncropped vector space of the model with this `base` space.
pub fn uncropped_space(base: &VectorSpace) -> VectorSpace {
    VectorSpace {
        id: format!("{}{UNCROPPED_SUFFIX}", base.id),
        dimension: base.dimension,
    }
}

/// Returns the ID of a model's base vector space, given either that ID or the ID of its [`uncropped_space`].
pub fn strip_uncropped_suffix(id: &str) -> &str {
    id.strip_suffix(UNCROPPED_SUFFIX).unwrap_or(id)
}

/// Whether `id` identifies an [`uncropped_space`]. In such a space, a very wide or tall image also gets embeddings of
/// several crops.
pub fn is_uncropped_space(id: &str) -> bool {
    id.starts_with(EMBEDDING_MODEL_PREFIX) && id.ends_with(UNCROPPED_SUFFIX)
}

/// The ID prefix of the placeholder vector spaces of OCR models.
const OCR_PREFIX: &str = "omma-text-";

/// Returns the placeholder vector space of an OCR model, given the digest of its files. An OCR model computes no
/// embeddings, so the space only serves to identify the model.
pub fn ocr_space(digest: &str) -> VectorSpace {
    VectorSpace {
        id: format!("{OCR_PREFIX}{digest:.16}"),
        dimension: 1,
    }
}

/// Whether `model` is an OCR model rather than an embedding model.
pub fn is_ocr_model(model: &Model) -> bool {
    model
        .vector_space
        .as_ref()
        .is_some_and(|space| space.id.starts_with(OCR_PREFIX))
}

/// Whether `model` is an object detector rather than an embedding model.
pub fn is_detector(model: &Model) -> bool {
    model
        .vector_space
        .as_ref()
        .is_some_and(|space| space.id.starts_with(DETECTOR_PREFIX))
}

/// Whether `model` embeds images, as opposed to recognizing text or detecting objects.
pub fn is_embedding_model(model: &Model) -> bool {
    !is_ocr_model(model) && !is_detector(model)
}

/// Whether `model` computes the embeddings of `space`.
pub fn supports_vector_space(model: &Model, space: &VectorSpace) -> bool {
    model
        .vector_space
        .as_ref()
        .is_some_and(|base| base.id == strip_uncropped_suffix(&space.id) && base.dimension == space.dimension)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_its_repository_are_the_same_model() {
        assert_ne!(folder("siglip2-160").unwrap(), folder("siglip2").unwrap());
        assert_eq!(
            name_in_cluster(&folder("siglip2-160").unwrap().to_string_lossy()),
            "siglip2-160"
        );
        for model in RECOMMENDED.iter().filter(|model| model.input_size.is_none()) {
            assert_eq!(
                (recommended(model.name), recommended(model.repository)),
                (Some(model), Some(model))
            );
            assert_eq!(folder(model.name), folder(model.repository));
        }
        assert!(folder("google/siglip2-large").is_none_or(|folder| folder.ends_with("models/google/siglip2-large")));
    }

    #[test]
    fn other_paths_are_not_repositories() {
        for path in [
            "",
            "..",
            "siglip",
            "/a",
            "a/",
            "./a",
            "../a",
            "a/..",
            "a/b/c",
            "a/b?c",
            "a/b c",
            "https://a/b",
        ] {
            assert_eq!(repository(path), None, "{path}");
        }
    }
}
