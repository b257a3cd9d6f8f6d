//! Computes an image's file attributes, such as its format and capture time. The attributes that the decoder extracts
//! from the image file are merged with the attributes that clients supply.

use omma_cluster::schema::FieldView;
use omma_cluster::schema::file_value::StoredFileAttributes;
use omma_common::file_attributes::FROM_INDEXER;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new("file", &FileMetadataDeriver);

struct FileMetadataDeriver;

impl Deriver for FileMetadataDeriver {
    fn input(&self) -> Input {
        Input::Decoded
    }

    /// Even if the image file is unchanged, attributes from the client must be merged into the stored value.
    fn is_outdated(&self, image: &ImageContext<'_>) -> bool {
        !image.sent_file_attributes.is_empty() || !image.inherited_file_attributes.is_empty()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            // A value is already present if the same image file was stored before.
            let mut file = if image.values.contains_key(&field.id) {
                StoredFileAttributes::from_values(&image.values)
            } else {
                StoredFileAttributes::from_extracted(image.decoded.file_attributes.clone())
            };

            // Inherited attributes were supplied by a client before the image was renamed or re-encoded. The attributes
            // that were sent in the current request are merged last.
            file.merge(image.inherited_file_attributes.clone());
            file.merge(image.sent_file_attributes.clone());
            if image.sent_file_attributes.contains_key(FROM_INDEXER) {
                file.mark_as_from_folder();
            }
            file.apply_gps_setting(image.keep_gps);
            Ok(file.encode())
        })
    }
}
