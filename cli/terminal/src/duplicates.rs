//! Fetches groups of duplicates, and explains their verdicts.
//!
//! A verdict says whether an image should be kept, is redundant, or needs review. The kept copy is the duplicate that
//! is preferred over the image.

use futures::future::LocalBoxFuture;
use omma_client::Omma;
use omma_client::proto::{
    DuplicateGroup, DuplicateImage, DuplicateKind, DuplicateKindCount, KeepReason, ListDuplicatesRequest, ReviewReason,
};
use omma_common::ids::video_of;

use crate::exit::CliError;

/// Returns all groups that contain an image of this kind.
///
/// # Errors
/// Fails if a page cannot be fetched.
pub fn list_groups<'a>(
    omma: &'a Omma,
    collection: &'a str,
    kind: DuplicateKind,
) -> LocalBoxFuture<'a, Result<Vec<DuplicateGroup>, CliError>> {
    Box::pin(async move {
        let mut groups = Vec::new();
        for_each_group(omma, collection, kind, |group| groups.push(group)).await?;
        Ok(groups)
    })
}

/// Calls `visit` for each group of this kind, fetching one page at a time. Returns the image counts for all kinds.
///
/// # Errors
/// Fails if a page cannot be fetched.
pub async fn for_each_group(
    omma: &Omma,
    collection: &str,
    kind: DuplicateKind,
    mut visit: impl FnMut(DuplicateGroup),
) -> Result<Vec<DuplicateKindCount>, CliError> {
    let collection = collection.to_owned();
    let kind = kind.into();
    let mut counts = Vec::new();
    let mut request = ListDuplicatesRequest {
        collection,
        kind,
        page_size: 200,
        ..Default::default()
    };

    loop {
        let page = omma.list_duplicates_with(request.clone()).await?;
        for group in page.groups {
            visit(group);
        }
        // Only the first page has counts, and they cover all groups.
        counts.extend(page.counts);
        if page.next_page_token.is_empty() {
            return Ok(counts);
        }
        request.page_token = page.next_page_token;
    }
}

/// Explains why an image is redundant or needs review. The text is printed next to the image's ID, so "it" refers to
/// `image`. Returns an empty string if there is nothing to explain.
pub fn explain_verdict(image: &DuplicateImage) -> String {
    // `reason` says why the kept copy is preferred. For example, `NotCropped` means that `image` is the cropped one.
    let explanation = match (image.review_reason(), image.reason()) {
        (ReviewReason::ExtraData, KeepReason::NotUpscaled) => "it has more pixels, but seems to be upscaled",
        (ReviewReason::ExtraData, _) if image.extras == ["pixels"] => "it has more pixels, and may have more detail",
        (ReviewReason::ExtraData, _) => {
            // `extras` names the data that only this image has. The attribute `taken` is the capture date.
            let labels: Vec<&str> = image
                .extras
                .iter()
                .map(|name| match name.as_str() {
                    "taken" => "date",
                    "pages" if video_of(&image.id).is_some() => "other frames",
                    other => other,
                })
                .collect();
            return format!("the kept copy lacks its {}", labels.join(", ").replace('_', " "));
        }
        (ReviewReason::Edited, KeepReason::NotDamaged) => "it is damaged",
        (ReviewReason::Edited, KeepReason::NotCropped) => "it is cropped",
        (ReviewReason::Edited, KeepReason::NotEdited) => "it is edited",
        (ReviewReason::Edited, _) => "one of the two is edited",
        (ReviewReason::Ambiguous, KeepReason::MorePixels) => "it is smaller, but may be the original",
        (ReviewReason::Ambiguous, _) => "either may be the original",
        (ReviewReason::FineDetail, _) => "small print or detail may differ",
        (ReviewReason::SameFile, _) => "it is a link, or has another name",
        (ReviewReason::LastCopy, _) => "there is no other intact copy",
        (ReviewReason::UnknownLocation, _) => "its location may differ, which `omma duplicates clean` checks",
        (_, KeepReason::Unspecified | KeepReason::NotCropped | KeepReason::NotEdited) => "",
        (_, KeepReason::Decided) => "another copy was chosen",
        (_, KeepReason::MorePixels) => "the kept copy has more pixels",
        // The copies are equally good, and the tie was broken by ID.
        (_, KeepReason::FirstId) => "the kept copy is equivalent",
        (_, KeepReason::NotUpscaled) => "it is upscaled",
        (_, KeepReason::NotDamaged) => "it is damaged",
        (_, KeepReason::NotMissing) => "its file is missing",
        (_, KeepReason::MoreMetadata) => "the kept copy has more metadata",
    };
    explanation.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_attribute_taken_is_shown_as_date() {
        let image = DuplicateImage {
            review_reason: ReviewReason::ExtraData as i32,
            extras: vec!["taken".to_owned(), "taken_by".to_owned()],
            ..DuplicateImage::default()
        };
        assert_eq!(explain_verdict(&image), "the kept copy lacks its date, taken by");
    }

    #[test]
    fn the_pages_of_a_video_are_shown_as_frames() {
        for (id, label) in [("clip.mp4#t=1.0", "other frames"), ("scan.pdf", "pages")] {
            let image = DuplicateImage {
                id: id.to_owned(),
                review_reason: ReviewReason::ExtraData as i32,
                extras: vec!["pages".to_owned()],
                ..DuplicateImage::default()
            };
            assert_eq!(explain_verdict(&image), format!("the kept copy lacks its {label}"));
        }
    }
}
