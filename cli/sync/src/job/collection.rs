//! The collection of a run, and what its models lack.

use omma_client::Omma;
use omma_client::proto::{Collection, NamedVector};
use omma_common::error::Reason;
use omma_common::ids::VectorId;

use crate::error::SyncError;
use crate::observer::{Event, Observer};

/// Creates the collection if it is missing, with the cluster's default model.
pub(super) async fn ensure_collection(
    omma: &Omma,
    name: &str,
    observer: &dyn Observer,
) -> Result<Collection, SyncError> {
    let missing = match omma.get_collection(name).await {
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => error,
        found => return Ok(found?),
    };
    match omma.create_collection(name, None).await {
        Ok(made) => {
            observer.event(Event::CollectionCreated(name))?;
            Ok(made)
        }
        // Another client has created it meanwhile.
        Err(error) if error.reason() == Some(Reason::CollectionExists) => Ok(omma.get_collection(name).await?),
        Err(error) => {
            observer.note(&missing.to_string());
            Err(error.into())
        }
    }
}

/// The id of the newest vector of a model that has not seen all images; `None` if there is none. Only then can an image
/// need its picture again.
pub(super) fn newest_incomplete_model(collection: &Collection) -> Option<VectorId> {
    let is_incomplete =
        |vector: &&NamedVector| !vector.model.is_empty() && vector.image_count() < collection.image_count();
    collection.vectors.iter().filter(is_incomplete).map(|vector| vector.id).max()
}
