//! The result types of metadata commands.

use omma_proto::v1::Collection;
use omma_proto_internal::v1::MetadataRejection;

/// The effect of an accepted command.
pub(crate) struct Effect {
    /// The collection that the command applies to, or an empty one if there is none.
    pub(crate) collection: Collection,
    /// The background job that the command started, or an existing job that does the same work. 0 if there is none.
    pub(crate) job_id: u64,
    /// Whether the metadata changed.
    pub(crate) changed: bool,
}

impl Effect {
    /// Returns the effect of a command that changed the metadata, and started no job.
    pub(crate) fn changed(collection: Collection) -> Self {
        Self {
            changed: true,
            ..Self::unchanged(collection)
        }
    }

    /// Returns the effect of a command that changed nothing.
    pub(crate) fn unchanged(collection: Collection) -> Self {
        Self {
            collection,
            job_id: 0,
            changed: false,
        }
    }

    /// Returns the effect of a command that started no job, and may or may not have changed the metadata.
    pub(crate) fn without_job(collection: Collection, changed: bool) -> Self {
        Self {
            collection,
            job_id: 0,
            changed,
        }
    }
}

/// The effect of a command, or the reason why it was rejected.
pub(crate) type CommandResult = Result<Effect, MetadataRejection>;

/// The result of a command that returns no collection: whether the metadata changed, or why the command was rejected.
pub(crate) type ChangeResult = Result<bool, MetadataRejection>;
