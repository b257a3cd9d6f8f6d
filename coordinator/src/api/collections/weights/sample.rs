//! Reads the random sample of a collection from which its map is made.

use omma_cluster::schema::{FieldView, values};
use omma_common::error::ApiError;
use omma_common::ids::FieldId;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{GroupImage, ListGroupRequest};

use crate::reads::list;
use crate::router::GroupReader;

/// The maximum number of images in a sample.
pub(in crate::api::collections) const MAX_SAMPLE_SIZE: usize = 10_000;
/// The maximum number of images to list while sampling, because some may lack the input field.
const MAX_LISTED_IMAGES: usize = 10 * MAX_SAMPLE_SIZE;
const PAGE_SIZE: u32 = 500;

/// Reads a reproducible sample of the images that have an embedding in `input`. Returns these embeddings, and the
/// result of `describe` for each image, which has the values of `other_fields`.
pub(in crate::api::collections) async fn read<T>(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    other_fields: &[FieldId],
    describe: impl Fn(&GroupImage) -> T,
) -> Result<(Vec<Vec<f32>>, Vec<T>), ApiError> {
    let order = Some(pb::ImageOrder {
        shuffled: true,
        ..Default::default()
    });
    let mut request = ListGroupRequest {
        order,
        count: PAGE_SIZE,
        field_ids: [other_fields, &[input.id]].concat(),
        ..Default::default()
    };

    let mut embeddings = Vec::new();
    let mut descriptions = Vec::new();
    let mut listed_count = 0;
    while embeddings.len() < MAX_SAMPLE_SIZE && listed_count < MAX_LISTED_IMAGES {
        // Each page gets its own context, so that its memory reservation is released before the next page is read.
        let page_reader = GroupReader {
            context: &reader.context.with_own_memory_scope(),
            ..reader
        };
        let (images, next_cursor) = list::read_merged_page(page_reader, &request).await?;
        listed_count += images.len();
        for image in &images {
            if let Some(embedding) = values::whole_image_embedding(&image.values, input.id) {
                embeddings.push(embedding);
                descriptions.push(describe(image));
            }
        }
        let Some(cursor) = next_cursor else { break };
        request.after = cursor;
    }

    embeddings.truncate(MAX_SAMPLE_SIZE);
    descriptions.truncate(MAX_SAMPLE_SIZE);
    Ok((embeddings, descriptions))
}
