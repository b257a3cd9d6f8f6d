//! Turns rejections of the metadata group into errors.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_FIELDS, MAX_PROJECTION_BYTES_OF_COLLECTION, MAX_VECTOR_FIELDS};
use omma_proto::internal::v1::MetadataRejection;

use crate::cluster_map::cache::unknown_collection;

/// The error for a client who named `collection`.
pub(crate) fn refused(rejection: MetadataRejection, collection: &str) -> ApiError {
    let (reason, text) = match rejection {
        MetadataRejection::CollectionExists => (Reason::CollectionExists, format!("collection {collection:?} exists")),
        MetadataRejection::CollectionNotFound => return unknown_collection(collection),
        MetadataRejection::CollectionDeleting => (
            Reason::CollectionDeleting,
            format!("collection {collection:?} is still being deleted"),
        ),
        MetadataRejection::IsAlias => {
            let problem = "is an alias; this call needs the collection's own name";
            return ApiError::field("collection", problem).with("collection", collection);
        }
        MetadataRejection::Invalid => (
            Reason::InvalidArgument,
            format!("the metadata leader refused collection {collection:?} as invalid"),
        ),
        other => return of_fields(other, collection),
    };
    ApiError::new(reason, text).with("collection", collection)
}

/// The error for a client who wanted to change the fields of `collection`.
fn of_fields(rejection: MetadataRejection, collection: &str) -> ApiError {
    let (reason, problem) = match rejection {
        MetadataRejection::FieldNotFound => (
            Reason::FieldNotFound,
            "has no field of this name, or none that can be used so",
        ),
        MetadataRejection::FieldExists => (
            Reason::FieldExists,
            "has a field of this name or this model already, with other settings: `omma collection get` shows them",
        ),
        MetadataRejection::FieldInUse => (
            Reason::FieldInUse,
            "searches by this field, and no other model is ready to take over: wait for its job, or choose another default",
        ),
        MetadataRejection::FieldNeeded => (
            Reason::FieldInUse,
            "has another field or a subscription that needs this one: drop that first (`omma collection get` and `omma subscription list` show them)",
        ),
        MetadataRejection::TooManyProjections => {
            let most = MAX_PROJECTION_BYTES_OF_COLLECTION;
            let text = format!(
                "the weights of a collection may take at most {} MiB: drop a tags, map or learned field",
                most >> 20
            );
            return ApiError::new(Reason::QuotaExceeded, text).with_limit("projection bytes", most);
        }
        MetadataRejection::ModelNotFound => (Reason::ModelNotFound, "cannot get the model: it was deleted just now"),
        MetadataRejection::TooManyFields => {
            let problem = format!(
                "is one too many: a collection has at most {MAX_FIELDS}, and {MAX_VECTOR_FIELDS} with embeddings"
            );
            return ApiError::field("field", problem).with_limit("fields", MAX_FIELDS);
        }
        other => return other_rejection(other),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with("collection", collection)
}

/// The error for a rejection that is not about what the client named.
pub(crate) fn other_rejection(rejection: MetadataRejection) -> ApiError {
    if rejection == MetadataRejection::NoCluster {
        return ApiError::new(Reason::ClusterForming, "the cluster is not formed yet");
    }
    let text = format!("the metadata leader refused the command for an unexpected reason: {rejection:?}");
    ApiError::new(Reason::Internal, text)
}

/// The error for a client who wanted to create the collection `name`.
pub(crate) fn not_created(rejection: MetadataRejection, name: &str) -> ApiError {
    match rejection {
        MetadataRejection::IsAlias => ApiError::new(
            Reason::CollectionExists,
            format!("{name:?} is an alias of a collection"),
        )
        .with("collection", name),
        other => refused(other, name),
    }
}
