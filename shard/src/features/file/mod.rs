//! File attributes: those that the decoder extracts from the image file, merged with those that callers supply.

use omma_common::schema::FieldView;
use omma_common::schema::file_value::StoredFileAttributes;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};

pub(super) const SOURCE: Source = Source::new("file", &File);

struct File;

impl Deriver for File {
    fn input(&self) -> Input {
        Input::Decoded
    }

    fn is_outdated(&self, image: &ImageContext<'_>) -> bool {
        !image.sent_file_attributes.is_empty() || !image.inherited_file_attributes.is_empty()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let mut file = if image.values.contains_key(&field.id) {
                StoredFileAttributes::from_values(&image.values)
            } else {
                StoredFileAttributes::from_extracted(image.decoded.file_attributes.clone())
            };

            file.merge(image.inherited_file_attributes.clone());
            file.merge(image.sent_file_attributes.clone());
            file.apply_gps_setting(image.keep_gps);
            Ok(file.encode())
        })
    }
}
