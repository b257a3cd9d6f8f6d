//! Why a file stays although its image was proposed.

use std::fmt;

/// A file that stays.
#[derive(Debug, Clone)]
pub struct Left {
    /// The id of its image.
    pub id: String,
    /// What the check has found.
    pub why: Why,
}

/// Its text completes the sentence "It stays, because …".
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "their texts explain them")]
pub enum Why {
    NotFound,
    Changed,
    KeptNotFound,
    KeptChanged,
    SameFile,
    Linked,
    InSeveralFolders,
    PartOfFile,
    MayBeOriginal,
    /// With a place, in pixels.
    Differs(u32, u32),
    /// With the names of what the kept file lacks.
    HasMore(Vec<String>),
    Unreadable(String),
    NotMoved(String),
}

impl Why {
    /// Whether something has gone wrong, rather than that a check has done its work.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::NotMoved(_))
    }
}

impl fmt::Display for Why {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => out.write_str("its file is in no folder that this machine has indexed"),
            Self::Changed => out.write_str("its file has changed since it was indexed"),
            Self::KeptNotFound => out.write_str("the file that would be kept is not there"),
            Self::KeptChanged => out.write_str("the file that would be kept has changed since it was indexed"),
            Self::SameFile => out.write_str("it is the same file as another image's"),
            Self::Linked => out.write_str("it or a sidecar of it is a link, or a link leads there"),
            Self::InSeveralFolders => out.write_str("several folders have a file with its id: name the folder to free"),
            Self::PartOfFile => out.write_str("it is only a part of its file"),
            Self::MayBeOriginal => out.write_str("at full resolution it may be the original"),
            Self::Differs(x, y) => write!(
                out,
                "the two pictures differ at full resolution, near the pixel {x}, {y}"
            ),
            Self::HasMore(names) => write!(out, "it has what the kept file lacks: {}", names.join(", ")),
            Self::Unreadable(why) => write!(out, "one of the two files cannot be read: {why}"),
            Self::NotMoved(why) => write!(out, "it cannot be moved: {why}"),
        }
    }
}
