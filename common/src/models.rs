//! The names of models, as `omma model get` and `--model` accept them: a recommended model's name, or `OWNER/NAME` of a
//! repository on the hub.

use std::path::PathBuf;

use omma_proto::v1::{Model, VectorSpace};

use crate::cache;
use crate::limits::MAX_COLLECTION_NAME_BYTES;

/// Advice for those whose words the built-in model does not know, without a full stop.
pub const SENTENCES_ADVICE: &str =
    "`omma collection add-model COLLECTION siglip2` adds a model that understands whole sentences, in many languages";

/// A model with a short name, in its publisher's repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recommended {
    /// Name on the command line.
    pub name: &'static str,
    /// `OWNER/NAME` on the hub.
    pub repository: &'static str,
    /// The commit that is fetched, so that all nodes of a cluster get the same weights.
    pub commit: &'static str,
    /// Licence of the weights.
    pub licence: &'static str,
    /// What it is good for.
    pub purpose: &'static str,
    /// Approximate size of all files.
    pub megabytes: u32,
    /// Whether Omma's results with these weights have been measured.
    pub is_measured: bool,
    /// The side of its pictures in pixels, if that is not the publisher's. It is a vector space of its own then.
    pub side: Option<u32>,
}

const SIGLIP2: Recommended = Recommended {
    name: "siglip2",
    repository: "google/siglip2-base-patch16-224",
    commit: "75de2d55ec2d0b4efc50b3e9ad70dba96a7b2fa2",
    licence: "Apache-2.0",
    purpose: "sentences in many languages",
    megabytes: 1535,
    is_measured: true,
    side: None,
};

/// Models with a text tower come first, best first.
pub const RECOMMENDED: [Recommended; 4] = [
    SIGLIP2,
    Recommended {
        name: "siglip2-160",
        purpose: "the same, twice as fast, less exact",
        side: Some(160),
        ..SIGLIP2
    },
    // The main branch of OpenAI's own B/32 has no safetensors.
    Recommended {
        name: "clip-b32",
        repository: "laion/CLIP-ViT-B-32-laion2B-s34B-b79K",
        commit: "1a25a446712ba5ee05982a381eed697ef9b435cf",
        licence: "MIT",
        purpose: "English sentences",
        megabytes: 607,
        is_measured: false,
        side: None,
    },
    Recommended {
        name: "dinov2-small",
        repository: "facebook/dinov2-small",
        commit: "ed25f3a31f01632728cabb09d1542f84ab7b0056",
        licence: "Apache-2.0",
        purpose: "pictures only, no words",
        megabytes: 88,
        is_measured: true,
        side: None,
    },
];

/// The recommended model with this name or repository.
pub fn recommended(name: &str) -> Option<&'static Recommended> {
    RECOMMENDED
        .iter()
        .find(|model| model.name == name || model.repository == name)
}

/// The repository that `name` stands for. `None` if it is neither a recommended model nor of the form `OWNER/NAME`.
pub fn repository(name: &str) -> Option<&str> {
    let is_repository = || {
        name.split_once('/')
            .is_some_and(|(owner, name)| is_plain(owner) && is_plain(name))
    };
    recommended(name)
        .map(|model| model.repository)
        .or_else(|| is_repository().then_some(name))
}

/// The folder into which `omma model get NAME` fetches; it may not exist yet. `None` if `name` stands for no
/// repository, or if there is no cache folder.
pub fn folder(name: &str) -> Option<PathBuf> {
    let own = cache::folder()?.join("models").join(repository(name)?);
    Some(
        recommended(name)
            .filter(|model| model.side.is_some())
            .map_or(own.clone(), |model| own.with_file_name(model.name)),
    )
}

/// The name by which a cluster knows a model, from that of its folder or repository. It is a valid name of a collection.
pub fn name_in_cluster(name: &str) -> String {
    let last = |name| str::rsplit(name, '/').find(|part| !part.is_empty()).unwrap_or_default();
    if let Some(model) = RECOMMENDED.iter().find(|model| last(model.repository) == last(name)) {
        return model.name.to_owned();
    }
    let allowed = |c: char| {
        if c.is_ascii_alphanumeric() || c == '_' {
            c.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    let name = last(name)
        .chars()
        .skip_while(|c| !c.is_ascii_alphanumeric())
        .map(allowed);
    Some(name.take(MAX_COLLECTION_NAME_BYTES).collect::<String>())
        .filter(|name| !name.is_empty())
        .unwrap_or("model".into())
}

/// Whether `name` can be one part of a path or URL as it is.
pub fn is_plain(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(plain)
}

/// Follows the id of a model's vector space in that of the space in which the model sees all of each picture.
const WHOLE_SUFFIX: &str = "-whole";

/// The vector space in which a model sees all of each picture, from its own one, in which its publisher may crop them.
pub fn whole_space(own: &VectorSpace) -> VectorSpace {
    VectorSpace {
        id: format!("{}{WHOLE_SUFFIX}", own.id),
        dimension: own.dimension,
    }
}

/// The id of a model's own vector space, from that or from the id of its [`whole_space`].
pub fn own_space_id(id: &str) -> &str {
    id.strip_suffix(WHOLE_SUFFIX).unwrap_or(id)
}

/// Whether this is the id of a [`whole_space`], in which long pictures have views along their length.
pub fn has_views(id: &str) -> bool {
    id.starts_with("omma-enc-") && id.ends_with(WHOLE_SUFFIX)
}

/// Begins the id that a model which reads text has in place of a vector space.
const READER_PREFIX: &str = "omma-text-";

/// What stands for the vector space of a model that reads text, from the digest of its files.
pub fn reader_space(digest: &str) -> VectorSpace {
    VectorSpace {
        id: format!("{READER_PREFIX}{digest:.16}"),
        dimension: 1,
    }
}

/// Whether a model reads the text in pictures, and makes no embeddings.
pub fn reads_text(model: &Model) -> bool {
    model
        .vector_space
        .as_ref()
        .is_some_and(|space| space.id.starts_with(READER_PREFIX))
}

/// Whether `model` computes the embeddings of `space`.
pub fn computes(model: &Model, space: &VectorSpace) -> bool {
    model
        .vector_space
        .as_ref()
        .is_some_and(|own| own.id == own_space_id(&space.id) && own.dimension == space.dimension)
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
        for model in RECOMMENDED.iter().filter(|model| model.side.is_none()) {
            assert_eq!(
                (recommended(model.name), recommended(model.repository)),
                (Some(model), Some(model))
            );
            assert_eq!(folder(model.name), folder(model.repository));
        }
        assert!(folder("google/siglip2-large").is_none_or(|folder| folder.ends_with("models/google/siglip2-large")));
    }

    #[test]
    fn other_paths_are_no_repositories() {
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
