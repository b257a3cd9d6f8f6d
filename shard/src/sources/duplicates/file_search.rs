//! Finds the duplicates of an image file, including those of the frames of an animation.

use std::collections::HashSet;

use bytes::Bytes;
use omma_cluster::schema::built_in::{FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::values::{self, Values};
use omma_common::error::ApiError;
use omma_common::file_attributes::WARNINGS;
use omma_common::limits::MAX_DUPLICATES_PER_IMAGE;
use omma_encoder::{EncodedImage, Flow};
use omma_proto::attributes::string;
use omma_proto::v1::{Difference, Duplicate, DuplicatesOfImage};

use super::dedup_image::{DedupImage, is_animation};
use super::finder::DuplicateFinder;
use crate::inference::count_rejection;

/// The duplicates of an image file.
pub(crate) struct FileDuplicates {
    /// The duplicates of all frames, with an empty image ID. They are incomplete if `has_unseen_parts` is set.
    pub(crate) found: DuplicatesOfImage,
    /// Whether a viewer would show frames, pages or other parts that were not searched for.
    pub(crate) has_unseen_parts: bool,
    pub(crate) is_animation: bool,
    pub(super) content: Bytes,
    pub(super) thumbnail: Bytes,
}

impl DuplicateFinder<'_> {
    /// Returns the duplicates and similar shots of the file `content`. It is decoded and embedded in `flow`.
    pub(crate) async fn find_duplicates_of_file(&self, content: Bytes, flow: Flow) -> Result<FileDuplicates, ApiError> {
        // If this node has not loaded the model, the finder has another node embed the thumbnail.
        let model = self.vector_space_id().and_then(|space| self.node.models.get(space));
        let hashed_content = content.clone();
        let hash = move || blake3::hash(&hashed_content);
        let digest = self.node.run_blocking_for_client(flow.tenant, hash).await;
        let encoder = &self.node.inference.encoder;
        let encoded = encoder
            .encode_with_frames(content.clone(), model.as_slice(), flow, self.collection.deadline)
            .await
            .inspect_err(count_rejection)?;
        let has_unseen_parts = has_unseen_parts(&encoded);
        let is_animation = is_animation(&encoded.file_attributes);

        let file_attributes = values::encode_attributes(encoded.file_attributes, Bytes::new());
        let thumbnail = encoded.thumbnail;
        let mut values = Values::from([(THUMBNAIL, thumbnail.clone()), (FILE_ATTRIBUTES, file_attributes)]);
        if let Some(embeddings) = encoded.embeddings.first() {
            values.insert(self.vector_field_id(), embeddings.to_value());
        }
        // An uploaded file has no image ID.
        let mut image = DedupImage::new("", digest.as_bytes(), &values, self.vector_field_id());
        image.has_unseen_frames = has_unseen_parts;
        let frames = encoded.frames.into_iter().flat_map(|frames| frames.thumbnails);

        let queries = std::iter::once(image).chain(frames.map(DedupImage::from_frame));
        Ok(FileDuplicates {
            found: merge_frames(self.find_duplicates(queries.collect()).await?),
            has_unseen_parts,
            is_animation,
            content,
            thumbnail,
        })
    }
}

/// Whether the query shows the picture of `duplicate`, even if it is recolored or partly covered.
///
/// The kind of the relation cannot tell. It errs toward "similar shot" so that no photo is deleted by mistake, and it
/// trusts file metadata, which an uploader can forge.
pub(crate) fn shows_same_picture(duplicate: &Duplicate) -> bool {
    duplicate.relation.as_ref().is_some_and(|relation| {
        let has = |difference| relation.differences().any(|found| found == difference);
        !has(Difference::Content) || has(Difference::Partial)
    })
}

fn has_unseen_parts(encoded: &EncodedImage) -> bool {
    let attributes = &encoded.file_attributes;
    let has_unseen_frames = match &encoded.frames {
        Some(frames) => !frames.is_complete,
        None => is_animation(attributes),
    };
    // In a browser, an SVG can change with time, with the pointer and with the color scheme.
    let is_svg = attributes.get("format") == Some(&string("SVG"));
    // Only a file with several pages has `pages`, and a decoder warns of what it has not rendered.
    has_unseen_frames || is_svg || attributes.contains_key("pages") || attributes.contains_key(WARNINGS)
}

/// Combines the results of all frames, and keeps the closest relation to each stored image.
fn merge_frames(results: Vec<DuplicatesOfImage>) -> DuplicatesOfImage {
    let incomplete = results.iter().any(|result| result.incomplete);
    let mut duplicates: Vec<_> = results.into_iter().flat_map(|result| result.duplicates).collect();
    duplicates.sort_by_key(|duplicate| {
        let kind = duplicate.relation.as_ref().map(|relation| relation.kind);
        (!shows_same_picture(duplicate), kind)
    });

    let mut ids = HashSet::new();
    duplicates.retain(|duplicate| ids.insert(duplicate.id.clone()));
    duplicates.truncate(MAX_DUPLICATES_PER_IMAGE);
    DuplicatesOfImage {
        id: String::new(),
        duplicates,
        incomplete,
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::{DuplicateKind, Relation};

    use super::*;

    fn similar_shot(id: usize, differences: &[Difference]) -> Duplicate {
        let relation = Relation {
            kind: DuplicateKind::SimilarShot.into(),
            differences: differences.iter().map(|difference| *difference as i32).collect(),
            ..Relation::default()
        };
        Duplicate {
            id: id.to_string(),
            relation: Some(relation),
            score: 0.9,
        }
    }

    #[test]
    fn the_similar_shots_of_other_frames_do_not_crowd_out_a_covered_copy() {
        let frame = |duplicates, incomplete| DuplicatesOfImage {
            id: String::new(),
            duplicates,
            incomplete,
        };
        let other_shots = (0..20).map(|id| similar_shot(id, &[Difference::Content]));
        let covered = similar_shot(3, &[Difference::Content, Difference::Partial]);
        let recolored = similar_shot(30, &[Difference::Colors]);

        let merged = merge_frames(vec![
            frame(other_shots.collect(), true),
            frame(vec![covered.clone(), recolored.clone()], false),
        ]);
        assert!(merged.incomplete);
        assert_eq!(merged.duplicates.len(), MAX_DUPLICATES_PER_IMAGE);
        assert_eq!(merged.duplicates[..2], [covered, recolored]);
        let rest = &merged.duplicates[2..];
        assert!(rest.iter().all(|other| other.id != "3" && !shows_same_picture(other)));
    }
}
