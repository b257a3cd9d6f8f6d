//! Creates and inspects the collection that `omma index` writes to.

use omma_client::Omma;
use omma_client::proto::Collection;
use omma_cluster::schema::{FieldView, Schema};
use omma_common::error::Reason;
use omma_common::ids::FieldId;

use crate::error::SyncError;
use crate::observer::{Event, Observer};

/// Creates the collection if it is missing, with the cluster's default model.
///
/// # Errors
/// Fails if the collection can be neither read nor created.
pub async fn ensure_collection(omma: &Omma, name: &str, observer: &dyn Observer) -> Result<Collection, SyncError> {
    let not_found = match omma.get_collection(name).await {
        Err(error) if error.reason() == Some(Reason::CollectionNotFound) => error,
        result => return Ok(result?),
    };

    match omma.create_collection(name, None).await {
        Ok(collection) => {
            observer.event(Event::CollectionCreated(name))?;
            Ok(collection)
        }
        // Another client has created it meanwhile.
        Err(error) if error.reason() == Some(Reason::CollectionExists) => Ok(omma.get_collection(name).await?),
        Err(error) => {
            observer.note(&not_found.to_string());
            Err(error.into())
        }
    }
}

/// Returns the newest field that is computed from image content, such as the embedding of a newly added model, and that
/// some images still lack. Field IDs increase, so the newest field has the highest ID.
///
/// If there is such a field, the server may need unchanged files to be uploaded again in order to compute it.
pub(super) fn newest_incomplete_field(collection: &Collection) -> Option<FieldId> {
    let is_incomplete = |field: &FieldView| field.needs_content() && field.image_count() < collection.image_count();
    Schema::from(collection)
        .user_fields()
        .filter(is_incomplete)
        .map(|field| field.id)
        .max()
}
