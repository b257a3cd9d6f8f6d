//! The reasons why `omma duplicates clean` leaves a redundant file in place. The "kept file" is the best copy of the
//! same image, which stays while its redundant copies are moved to the trash.

use std::path::PathBuf;

/// A file that is not moved, although the server considers it redundant.
#[derive(Debug, Clone)]
pub struct SkippedFile {
    /// The ID of the file's image.
    pub id: String,
    /// The first check that the file did not pass.
    pub reason: SkipReason,
}

/// Why a file is not moved. The message completes the sentence "The file stays, because …".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the variants")]
pub enum SkipReason {
    #[error("its file is not in any folder that this machine has indexed")]
    NotFound,
    #[error("its file or a sidecar has changed since it was indexed or checked")]
    Changed,
    #[error("the file that would be kept is missing")]
    KeptFileNotFound,
    #[error("the file that would be kept has changed since it was indexed")]
    KeptFileChanged,
    #[error("the file that would be kept is in {}, which may be emptied at any time", .0.display())]
    KeptInTrashOrCache(PathBuf),
    #[error("another image refers to the same file")]
    SameFile,
    #[error("it or one of its sidecars is a link, or the target of one")]
    Linked,
    #[error("several folders have a file with its ID: name the folder to clean")]
    InSeveralFolders,
    #[error("it is only one page, frame or archive member of a larger file")]
    PartOfFile,
    #[error("another application manages it (see {}): remove it with that application", .evidence.display())]
    InLibrary { evidence: PathBuf },
    #[error("{} seems to belong to it", .0.display())]
    HasCompanion(PathBuf),
    #[error("its path suggests that it is a mask or label in a dataset")]
    IsAnnotation,
    #[error("its folder looks like a class label in a dataset, and the kept file is not in that class")]
    InClassFolder,
    #[error("{} refers to it", .0.display())]
    Referenced(PathBuf),
    #[error("{} may refer to it, but could not be searched", .0.display())]
    PossiblyReferenced(PathBuf),
    #[error("it needs review: {0}")]
    NeedsReview(String),
    #[error("its pixels differ from those of the kept file")]
    Differs,
    #[error("it has data that the kept file lacks: {}", .0.join(", "))]
    HasExtraData(Vec<String>),
    #[error("a file or folder cannot be read: {0}")]
    Unreadable(String),
    #[error("it cannot be moved: {0}")]
    MoveFailed(String),
}

impl SkipReason {
    /// Returns true if an operation failed, and false if a safety check decided against the move.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::MoveFailed(_))
    }
}

impl From<std::io::Error> for SkipReason {
    fn from(error: std::io::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}
