//! The collection of a run, and what its models lack.

use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::error::Reason;
use omma_common::ids::FieldId;
use omma_common::schema::{FieldView, Schema};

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

/// The id of the newest field that is computed from pictures, and that some images lack; `None` if there is none. Only then can an image
/// need its picture again.
pub(super) fn newest_incomplete_model(collection: &Collection) -> Option<FieldId> {
    let is_incomplete = |field: &FieldView| field.needs_content() && field.image_count() < collection.image_count();
    Schema::from(collection)
        .added()
        .filter(is_incomplete)
        .map(|field| field.id)
        .max()
}
