//! The child process that compares thumbnails. Its responses are validated, because a malicious thumbnail may have
//! compromised it.

use std::sync::Arc;

use omma_cluster::duplicates::relation::invert_transform;
use omma_decode::{DecodeRequest, catch_panic};
use omma_proto::v1::{BoundingBox, Difference, DuplicateKind, Relation};
use omma_sandbox::Worker;
use omma_verify::{Kind, Thumbnail, Verification, compare, locate};
use quick_cache::unsync::Cache;
use serde::{Deserialize, Serialize};

use super::{Candidate, Comparison, ComparisonFailed};

/// An upper bound on the number of pixels of a thumbnail that Omma creates.
const MAX_PIXELS: u64 = 512 * 1024;

/// The number of decoded thumbnails that a child process caches. Each takes 150 KB, or 400 KB for a panorama.
const CACHE_CAPACITY: usize = 128;

/// The kind of comparison between a thumbnail and its candidates.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Mode {
    /// Determines how the two images are related.
    Compare,
    /// Only checks whether the thumbnail is a part of the candidate. This is faster, and finds smaller parts.
    Locate,
}

/// A request to the child process. Its binary payload is the concatenation of all thumbnail files.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    mode: Mode,
    /// The file size of the thumbnail that the candidates are compared with.
    thumbnail_len: usize,
    /// For each candidate, `(file_len, is_first)`. A [`Reply`] describes how a first image relates to a second image.
    /// In [`Mode::Compare`], `is_first` makes the candidate the first image. Otherwise, it is the second.
    candidates: Vec<(usize, bool)>,
}

impl Request {
    /// Returns the request and its binary payload.
    pub(super) fn new(thumbnail: &[u8], candidates: &[Candidate], mode: Mode) -> (Self, Vec<u8>) {
        let files: Vec<&[u8]> = [thumbnail]
            .into_iter()
            .chain(candidates.iter().map(|c| &c.thumbnail[..]))
            .collect();
        let candidates = candidates
            .iter()
            .map(|candidate| (candidate.thumbnail.len(), candidate.is_first))
            .collect();
        (
            Self {
                mode,
                thumbnail_len: thumbnail.len(),
                candidates,
            },
            files.concat(),
        )
    }
}

/// The relation that the child process found for one pair of thumbnails.
#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    kind: DuplicateKind,
    /// For `PartOf`: whether the first image is the whole, and the second one is cropped from it.
    is_whole: bool,
    /// For the first and the second image, whether it appears to be an edited version of the other.
    is_edited: [bool; 2],
    /// The affine transform from the first image to the second, in fractions of their sizes. `[a, b, c, d, e, f]` maps
    /// the point `(x, y)` to `(a * x + c * y + e, b * x + d * y + f)`.
    transform: [f32; 6],
    differences: Vec<Difference>,
    similarity: f32,
}

impl From<Verification> for Reply {
    fn from(
        Verification {
            kind,
            transform,
            differences,
            is_edited,
            similarity,
        }: Verification,
    ) -> Self {
        use omma_verify::Difference as VerifyDifference;
        let differences = differences.into_iter().map(|difference| match difference {
            VerifyDifference::Rotated => Difference::Rotated,
            VerifyDifference::Mirrored => Difference::Mirrored,
            VerifyDifference::Grayscale => Difference::Grayscale,
            VerifyDifference::Brightness => Difference::Brightness,
            VerifyDifference::Sharpness => Difference::Sharpness,
            VerifyDifference::Overlay => Difference::Overlay,
            VerifyDifference::Color => Difference::Colors,
            VerifyDifference::Content => Difference::Content,
        });
        let is_whole = kind == Kind::SecondIsPart;
        let kind = match kind {
            Kind::SameImage => DuplicateKind::SameImage,
            Kind::FirstIsPart | Kind::SecondIsPart => DuplicateKind::PartOf,
            Kind::SimilarShot => DuplicateKind::SimilarShot,
        };
        Self {
            kind,
            is_whole,
            is_edited,
            transform,
            differences: differences.collect(),
            similarity,
        }
    }
}

impl Reply {
    /// Returns the reply which says that the first image was found inside the second image, at the given bounding box.
    fn from_location([left, top, width, height]: [f32; 4]) -> Self {
        let kind = DuplicateKind::PartOf;
        let transform = [width, 0.0, 0.0, height, left, top];
        Self {
            kind,
            is_whole: false,
            is_edited: [false; 2],
            transform,
            differences: Vec::new(),
            similarity: 1.0,
        }
    }

    /// Converts the reply to a comparison, or returns `None` if it is invalid.
    pub(super) fn validate(mut self) -> Option<Comparison> {
        let inverse_transform = invert_transform(self.transform)?;
        let is_part = self.kind == DuplicateKind::PartOf;
        self.differences.sort_unstable();
        self.differences.dedup();
        let relation = Relation {
            kind: self.kind.into(),
            is_whole: is_part && self.is_whole,
            r#box: is_part.then(|| {
                bounds(if self.is_whole {
                    inverse_transform
                } else {
                    self.transform
                })
            }),
            transform: self.transform.into(),
            is_edited: self.is_edited[0],
            other_is_edited: self.is_edited[1],
            differences: self.differences.into_iter().map(Into::into).collect(),
        };
        let is_valid_kind = matches!(
            self.kind,
            DuplicateKind::SameImage | DuplicateKind::PartOf | DuplicateKind::SimilarShot
        );
        is_valid_kind.then_some(Comparison {
            relation,
            similarity: self.similarity,
        })
    }
}

/// Returns the bounding box of the unit square after an affine transform, clamped to the image.
fn bounds([a, b, c, d, e, f]: [f32; 6]) -> BoundingBox {
    // The lowest and highest coordinate on one axis. Each coefficient is multiplied by 0 or 1 at the square's corners.
    let axis_range = |x: f32, y: f32, shift: f32| {
        [x.min(0.0) + y.min(0.0), x.max(0.0) + y.max(0.0)].map(|end| (end + shift).clamp(0.0, 1.0))
    };
    let [left, right] = axis_range(a, c, e);
    let [top, bottom] = axis_range(b, d, f);
    BoundingBox {
        left,
        top,
        width: right - left,
        height: bottom - top,
    }
}

/// A decoded thumbnail. `Ok(None)` means that it has no detail to compare.
type DecodeResult = Result<Option<Arc<Thumbnail>>, ComparisonFailed>;

/// The state of the child process: a cache of decoded thumbnails, keyed by the hash of their files. The duplicates of
/// an image are all compared with each other, so the same thumbnails arrive repeatedly.
pub(super) struct CompareWorker(Cache<blake3::Hash, DecodeResult>);

omma_sandbox::register!(CompareWorker);

impl Worker for CompareWorker {
    const NAME: &'static str = "omma-comparer";
    type Request = Request;
    type Response = Vec<Result<Option<Reply>, ComparisonFailed>>;

    fn start() -> Self {
        crate::os::keep_free_memory();
        Self(Cache::new(CACHE_CAPACITY))
    }

    fn run(&mut self, request: Request, mut payload: &[u8], _: &mut dyn FnMut(u64)) -> (Self::Response, Vec<u8>) {
        let mut decode_next =
            |file_len: usize| self.decode_cached(payload.split_off(..file_len).ok_or(ComparisonFailed)?, request.mode);
        let reference = decode_next(request.thumbnail_len);
        let replies = request.candidates.into_iter().map(|(file_len, is_first)| {
            let (Some(reference), Some(candidate)) = (&reference.clone()?, decode_next(file_len)?) else {
                return Ok(None);
            };
            catch_panic(|| match request.mode {
                Mode::Compare if is_first => compare(&candidate, reference).map(Reply::from),
                Mode::Compare => compare(reference, &candidate).map(Reply::from),
                Mode::Locate => locate(reference, &candidate).map(Reply::from_location),
            })
            .ok_or(ComparisonFailed)
        });
        (replies.collect(), Vec::new())
    }
}

impl CompareWorker {
    fn decode_cached(&mut self, thumbnail: &[u8], mode: Mode) -> DecodeResult {
        // `Locate` is used on the hits of a search, which rarely repeat, so caching them would not help. It would also
        // waste memory, because `locate` attaches a large image pyramid to each thumbnail.
        if matches!(mode, Mode::Locate) {
            return decode_thumbnail(thumbnail);
        }
        let hash = blake3::hash(thumbnail);
        self.0.get(&hash).cloned().unwrap_or_else(|| {
            let decoded = decode_thumbnail(thumbnail);
            self.0.insert(hash, decoded.clone());
            decoded
        })
    }
}

/// Decodes a thumbnail at its full size. Thumbnails are small, so they do not count toward the node's memory budget.
fn decode_thumbnail(thumbnail: &[u8]) -> DecodeResult {
    let decode = DecodeRequest {
        max_pixels: MAX_PIXELS,
        min_short_side: u32::MAX,
        page: 0,
        reserve_memory: &mut |_| Ok(()),
    };
    let pixels = decode.run(thumbnail).map_err(|_| ComparisonFailed)?.pixels;
    catch_panic(|| Thumbnail::from_rgb(pixels.width(), pixels.height(), pixels.as_raw()).map(Arc::new))
        .ok_or(ComparisonFailed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_box_refers_to_the_containing_image_in_either_order() {
        let reply = |kind, is_whole, transform| Reply {
            kind,
            is_whole,
            transform,
            is_edited: [false; 2],
            differences: vec![],
            similarity: 1.0,
        };
        let rotated = [0.0, 0.5, -0.25, 0.0, 0.75, 0.125];
        let expected = [0.5, 0.125, 0.25, 0.5];
        for (is_whole, transform) in [(false, rotated), (true, invert_transform(rotated).unwrap())] {
            let bounds = reply(DuplicateKind::PartOf, is_whole, transform)
                .validate()
                .unwrap()
                .relation
                .r#box
                .unwrap();
            assert_eq!([bounds.left, bounds.top, bounds.width, bounds.height], expected);
        }
        assert!(
            reply(DuplicateKind::Identical, false, rotated).validate().is_none(),
            "only file digests can prove that images are identical"
        );
        assert!(reply(DuplicateKind::SameImage, false, [0.0; 6]).validate().is_none());
    }
}
