//! What the picture's file knows: what the decoder reads, and what its sender adds.

use bytes::Bytes;
use omma_common::file_attributes;
use omma_common::schema::{FieldView, values};

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};

pub(super) const SOURCE: Source = Source::new("file", &File);

struct File;

impl Deriver for File {
    fn input(&self) -> Input {
        Input::Decoded
    }

    fn is_outdated(&self, image: &Draft<'_>) -> bool {
        !image.sent_file_attributes.is_empty()
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let mut file = match image.values.contains_key(&field.id) {
                true => values::attributes_value(&image.values, field.id).attributes,
                false => image.decoded.file_attributes.clone(),
            };
            file_attributes::add(&mut file, image.sent_file_attributes.clone());
            file_attributes::retain_kept(&mut file, image.keep_gps);
            Ok(values::of_attributes(file, Bytes::new()))
        })
    }
}
