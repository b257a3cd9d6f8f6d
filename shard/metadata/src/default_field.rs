//! The rules that choose a collection's default field: the vector field that a search uses if it names none.
//!
//! A *backfill* is a job that computes a new field for the existing images.

use omma_cluster::schema::Schema;
use omma_common::ids::FieldId;
use omma_proto::v1::{Collection, FieldState};
use omma_proto_internal::v1::{CollectionEntry, MetadataRejection};

/// Makes the vector field `name` the default.
pub(crate) fn set_default(collection: &mut Collection, name: &str) -> Result<(), MetadataRejection> {
    let field = Schema::from(&*collection)
        .field_by_name(name)
        .filter(|field| field.is_vector())
        .ok_or(MetadataRejection::FieldNotFound)?;
    let vector_space = field.vector_space.clone();
    collection.default_field = field.name.clone();
    collection.vector_space = vector_space;
    Ok(())
}

/// Sets the default field at a client's request. A vector field normally becomes the default when its backfill
/// completes, but fields that already exist now will not override this choice.
///
/// # Errors
/// `FieldNotFound` if the collection has no vector field with this name.
pub(crate) fn choose_default(entry: &mut CollectionEntry, name: &str) -> Result<(), MetadataRejection> {
    set_default(entry.collection.get_or_insert_default(), name)?;
    entry.last_field_id_at_default_choice = entry.last_field_id;
    Ok(())
}

/// Marks a backfilling field as ready, because every image has a value for it.
///
/// A vector field then becomes the default, unless the current default is a newer field or was chosen after this field
/// was added.
pub(crate) fn complete_backfill(entry: &mut CollectionEntry, id: FieldId) {
    let collection = entry.collection.get_or_insert_default();
    let default_id = Schema::from(&*collection).default_field().map_or(0, |field| field.id);
    let field = collection
        .fields
        .iter_mut()
        .find(|field| field.id == id && field.state() == FieldState::Backfilling);
    let Some(field) = field else { return };

    field.set_state(FieldState::Ready);
    if id > default_id.max(entry.last_field_id_at_default_choice) {
        let name = field.name.clone();
        // This only fails if the field is not a vector field, in which case the default stays.
        let _ = set_default(collection, &name);
    }
}
