//! Turns refusals of the metadata group into errors.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_FIELDS, MAX_PROJECTION_BYTES_OF_COLLECTION, MAX_VECTOR_FIELDS};
use omma_proto::internal::v1::MetadataRefusal;

use crate::cluster_map::cache::unknown_collection;

/// The error for a client who named `collection`.
pub(crate) fn refused(refusal: MetadataRefusal, collection: &str) -> ApiError {
    let (reason, text) = match refusal {
        MetadataRefusal::CollectionExists => (Reason::CollectionExists, format!("collection {collection:?} exists")),
        MetadataRefusal::CollectionNotFound => return unknown_collection(collection),
        MetadataRefusal::CollectionDeleting => (
            Reason::CollectionDeleting,
            format!("collection {collection:?} is still being deleted"),
        ),
        MetadataRefusal::IsAlias => {
            let problem = "is an alias; this call needs the collection's own name";
            return ApiError::field("collection", problem).with("collection", collection);
        }
        MetadataRefusal::Invalid => (
            Reason::InvalidArgument,
            format!("the metadata leader refused collection {collection:?} as invalid"),
        ),
        other => return of_fields(other, collection),
    };
    ApiError::new(reason, text).with("collection", collection)
}

/// The error for a client who wanted to change the fields of `collection`.
fn of_fields(refusal: MetadataRefusal, collection: &str) -> ApiError {
    let (reason, problem) = match refusal {
        MetadataRefusal::FieldNotFound => (
            Reason::FieldNotFound,
            "has no field of this name, or none that can be used so",
        ),
        MetadataRefusal::FieldExists => (
            Reason::FieldExists,
            "has a field of this name or this model already, with other settings: `omma collection get` shows them",
        ),
        MetadataRefusal::FieldInUse => (
            Reason::FieldInUse,
            "searches by this field, and no other model is ready to take over: wait for its job, or choose another default",
        ),
        MetadataRefusal::FieldNeeded => (
            Reason::FieldInUse,
            "has another field or a subscription that needs this one: drop that first (`omma collection get` and `omma subscription list` show them)",
        ),
        MetadataRefusal::TooManyProjections => {
            let most = MAX_PROJECTION_BYTES_OF_COLLECTION;
            let text = format!(
                "the weights of a collection may take at most {} MiB: drop a tags, map or learned field",
                most >> 20
            );
            return ApiError::new(Reason::QuotaExceeded, text).with_limit("projection bytes", most);
        }
        MetadataRefusal::ModelNotFound => (Reason::ModelNotFound, "cannot get the model: it was deleted just now"),
        MetadataRefusal::TooManyFields => {
            let problem = format!(
                "is one too many: a collection has at most {MAX_FIELDS}, and {MAX_VECTOR_FIELDS} with embeddings"
            );
            return ApiError::field("field", problem).with_limit("fields", MAX_FIELDS);
        }
        other => return other_refusal(other),
    };
    ApiError::new(reason, format!("collection {collection:?} {problem}")).with("collection", collection)
}

/// The error for a refusal that is not about what the client named.
pub(crate) fn other_refusal(refusal: MetadataRefusal) -> ApiError {
    if refusal == MetadataRefusal::NoCluster {
        return ApiError::new(Reason::ClusterForming, "the cluster is not formed yet");
    }
    let text = format!("the metadata leader refused the command for an unexpected reason: {refusal:?}");
    ApiError::new(Reason::Internal, text)
}

/// The error for a client who wanted to create the collection `name`.
pub(crate) fn not_created(refusal: MetadataRefusal, name: &str) -> ApiError {
    match refusal {
        MetadataRefusal::IsAlias => ApiError::new(
            Reason::CollectionExists,
            format!("{name:?} is an alias of a collection"),
        )
        .with("collection", name),
        other => refused(other, name),
    }
}
