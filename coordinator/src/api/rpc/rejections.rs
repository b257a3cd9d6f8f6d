//! Converts a [`MetadataRejection`] into an API error. A rejection is the reason why the Raft group that stores the
//! cluster metadata did not apply a command.

use omma_common::backup;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_FIELDS, MAX_PROJECTION_BYTES_PER_COLLECTION, MAX_VECTOR_FIELDS};
use omma_nodes::cluster_map::cache::unknown_collection;
use omma_proto_internal::v1::MetadataRejection;

/// Returns the error for a rejected command on `collection`.
pub(crate) fn collection_error(rejection: MetadataRejection, collection: &str) -> ApiError {
    let (reason, message) = match rejection {
        MetadataRejection::CollectionExists => (Reason::CollectionExists, format!("collection {collection:?} exists")),
        MetadataRejection::CollectionNotFound => return unknown_collection(collection),
        MetadataRejection::RestoreUnfinished => return backup::restore_unfinished_error(collection),
        MetadataRejection::NotRestoring => return backup::not_restoring_error(collection),
        MetadataRejection::IsAlias => {
            let problem = "is an alias; this request needs the collection's own name";
            return ApiError::invalid_field("collection", problem).with_metadata("collection", collection);
        }
        MetadataRejection::Invalid => (
            Reason::InvalidArgument,
            format!("the metadata leader rejected collection {collection:?} as invalid"),
        ),
        other => return field_error(other, collection),
    };
    ApiError::new(reason, message).with_metadata("collection", collection)
}

/// Returns the error for a rejected change to the fields of `collection`.
fn field_error(rejection: MetadataRejection, collection: &str) -> ApiError {
    let (reason, problem) = match rejection {
        MetadataRejection::FieldNotFound => (
            Reason::FieldNotFound,
            "has no field of this name, or none that supports this operation",
        ),
        MetadataRejection::FieldExists => (
            Reason::FieldExists,
            "already has a field with this name or model, but with other settings: see `omma collection get`",
        ),
        MetadataRejection::FieldInUse => (
            Reason::FieldInUse,
            "searches this field by default, and no other field is ready to replace it: \
             wait for its job, or choose another default",
        ),
        MetadataRejection::FieldNeeded => (
            Reason::FieldInUse,
            "has another field or a subscription that needs this one: drop that first \
             (`omma collection get` and `omma subscription list` show them)",
        ),
        // This limit covers the weight matrices of learned projections, automatic tags and the 2D embedding map. It
        // also covers query samples: the embeddings of typical queries, for which a vector index is optimized.
        MetadataRejection::TooManyProjections => {
            let max_bytes = MAX_PROJECTION_BYTES_PER_COLLECTION;
            let message = format!(
                "the weights of a collection may take at most {} MiB: drop a field that stores weights (a learned \
                 projection, zero-shot tagging or an embedding map), or use a smaller query sample",
                max_bytes >> 20
            );
            return ApiError::new(Reason::QuotaExceeded, message).with_limit("projection bytes", max_bytes);
        }
        MetadataRejection::ModelNotFound => (
            Reason::ModelNotFound,
            "cannot use the model, which has just been deleted",
        ),
        MetadataRejection::TooManyFields => {
            let problem = format!(
                "exceeds the limit: a collection has at most {MAX_FIELDS}, and {MAX_VECTOR_FIELDS} with embeddings"
            );
            return ApiError::invalid_field("field", problem).with_limit("fields", MAX_FIELDS);
        }
        other => return generic_rejection_error(other),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with_metadata("collection", collection)
}

/// Returns the error for a rejection that the handler has no specific message for.
pub(crate) fn generic_rejection_error(rejection: MetadataRejection) -> ApiError {
    if rejection == MetadataRejection::NoCluster {
        return ApiError::new(Reason::ClusterForming, "the cluster is not formed yet");
    }
    let message = format!("the metadata leader rejected the command for an unexpected reason: {rejection:?}");
    ApiError::new(Reason::Internal, message)
}

/// Returns the error for a rejected creation of the collection `name`.
pub(crate) fn creation_error(rejection: MetadataRejection, name: &str) -> ApiError {
    match rejection {
        MetadataRejection::IsAlias => ApiError::new(
            Reason::CollectionExists,
            format!("{name:?} is an alias of a collection"),
        )
        .with_metadata("collection", name),
        other => collection_error(other, name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_rejections_map_to_api_error_reasons() {
        for (rejection, reason) in [
            (MetadataRejection::CollectionExists, Reason::CollectionExists),
            (MetadataRejection::CollectionNotFound, Reason::CollectionNotFound),
            (MetadataRejection::TooManyProjections, Reason::QuotaExceeded),
            (MetadataRejection::NoCluster, Reason::ClusterForming),
            (MetadataRejection::Unspecified, Reason::Internal),
        ] {
            assert_eq!(collection_error(rejection, "c").reason, reason);
        }
    }
}
