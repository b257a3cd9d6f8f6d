//! The work of the child process, and the check of what it answers: a thumbnail may have taken it over.

use std::sync::Arc;

use omma_common::duplicates::relation::inverse;
use omma_decode::{DecodeRequest, catch_panic};
use omma_proto::v1::{BoundingBox, Difference, DuplicateKind, Relation};
use omma_sandbox::Worker;
use omma_verify::{Kind, Thumbnail, Verification, compare, locate};
use quick_cache::unsync::Cache;
use serde::{Deserialize, Serialize};

use super::{Candidate, Comparison, NotCompared};

/// No thumbnail of Omma's has more pixels.
const MAX_PIXELS: u64 = 512 * 1024;

/// Pictures that a child keeps. One takes 150 KB, and a panorama 400.
const CACHED: usize = 128;

/// What is asked about a thumbnail and each candidate.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Look {
    /// How they are related.
    Compare,
    /// Only whether the thumbnail is a part of the candidate, which is quicker, and finds smaller parts.
    Locate,
}

/// The file beside it has all thumbnails, one after the other.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    look: Look,
    bytes: usize,
    /// The bytes of each, and whether it is the first of its pair.
    candidates: Vec<(usize, bool)>,
}

impl Request {
    pub(super) fn new(thumbnail: &[u8], candidates: &[Candidate], look: Look) -> (Self, Vec<u8>) {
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
                look,
                bytes: thumbnail.len(),
                candidates,
            },
            files.concat(),
        )
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    kind: DuplicateKind,
    is_whole: bool,
    is_edited: [bool; 2],
    transform: [f32; 6],
    differences: Vec<Difference>,
    agreement: f32,
}

impl From<Verification> for Reply {
    fn from(
        Verification {
            kind,
            transform,
            differences,
            is_edited,
            similarity: agreement,
        }: Verification,
    ) -> Self {
        use omma_verify::Difference as Found;
        let differences = differences.into_iter().map(|difference| match difference {
            Found::Rotated => Difference::Rotated,
            Found::Mirrored => Difference::Mirrored,
            Found::Grayscale => Difference::Grayscale,
            Found::Brightness => Difference::Brightness,
            Found::Sharpness => Difference::Sharpness,
            Found::Overlay => Difference::Overlay,
            Found::Color => Difference::Colors,
            Found::Content => Difference::Content,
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
            agreement,
        }
    }
}

impl Reply {
    /// The first picture lies in this box of the second.
    fn of_part([left, top, width, height]: [f32; 4]) -> Self {
        let kind = DuplicateKind::PartOf;
        let transform = [width, 0.0, 0.0, height, left, top];
        Self {
            kind,
            is_whole: false,
            is_edited: [false; 2],
            transform,
            differences: Vec::new(),
            agreement: 1.0,
        }
    }

    /// `None` if the reply makes no sense.
    pub(super) fn checked(mut self) -> Option<Comparison> {
        let back = inverse(self.transform)?;
        let is_part = self.kind == DuplicateKind::PartOf;
        self.differences.sort_unstable();
        self.differences.dedup();
        let relation = Relation {
            kind: self.kind.into(),
            is_whole: is_part && self.is_whole,
            r#box: is_part.then(|| bounds(if self.is_whole { back } else { self.transform })),
            transform: self.transform.into(),
            is_edited: self.is_edited[0],
            other_is_edited: self.is_edited[1],
            differences: self.differences.into_iter().map(Into::into).collect(),
        };
        let is_possible = matches!(
            self.kind,
            DuplicateKind::SameImage | DuplicateKind::PartOf | DuplicateKind::SimilarShot
        );
        is_possible.then_some(Comparison {
            relation,
            agreement: self.agreement,
        })
    }
}

/// Where a transform puts a whole picture.
fn bounds([a, b, c, d, e, f]: [f32; 6]) -> BoundingBox {
    let span = |x: f32, y: f32, shift: f32| {
        [x.min(0.0) + y.min(0.0), x.max(0.0) + y.max(0.0)].map(|end| (end + shift).clamp(0.0, 1.0))
    };
    let [left, right] = span(a, c, e);
    let [top, bottom] = span(b, d, f);
    BoundingBox {
        left,
        top,
        width: right - left,
        height: bottom - top,
    }
}

/// `Ok(None)`: the picture has nothing to compare.
type Decoded = Result<Option<Arc<Thumbnail>>, NotCompared>;

/// Has the latest pictures by the hashes of their thumbnails: the copies of a picture all name each other.
pub(super) struct Compare(Cache<blake3::Hash, Decoded>);

omma_sandbox::register!(Compare);

impl Worker for Compare {
    const NAME: &'static str = "omma-comparer";
    type Request = Request;
    type Response = Vec<Result<Option<Reply>, NotCompared>>;

    fn start() -> Self {
        crate::os::keep_free_memory();
        Self(Cache::new(CACHED))
    }

    fn run(&mut self, request: Request, mut file: &[u8], _: &mut dyn FnMut(u64)) -> (Self::Response, Vec<u8>) {
        let mut next = |bytes: usize| self.picture(file.split_off(..bytes).ok_or(NotCompared)?, request.look);
        let own = next(request.bytes);
        let replies = request.candidates.into_iter().map(|(bytes, is_first)| {
            let (Some(own), Some(other)) = (&own.clone()?, next(bytes)?) else {
                return Ok(None);
            };
            catch_panic(|| match request.look {
                Look::Compare if is_first => compare(&other, own).map(Reply::from),
                Look::Compare => compare(own, &other).map(Reply::from),
                Look::Locate => locate(own, &other).map(Reply::of_part),
            })
            .ok_or(NotCompared)
        });
        (replies.collect(), Vec::new())
    }
}

impl Compare {
    fn picture(&mut self, thumbnail: &[u8], look: Look) -> Decoded {
        // Hits seldom come again, and locating adds much to the memory of a picture.
        if matches!(look, Look::Locate) {
            return picture(thumbnail);
        }
        let hash = blake3::hash(thumbnail);
        self.0.get(&hash).cloned().unwrap_or_else(|| {
            let decoded = picture(thumbnail);
            self.0.insert(hash, decoded.clone());
            decoded
        })
    }
}

/// A thumbnail is small enough for the memory that a child may use without a reservation.
fn picture(thumbnail: &[u8]) -> Decoded {
    let decode = DecodeRequest {
        max_pixels: MAX_PIXELS,
        min_short_side: u32::MAX,
        page: 0,
        reserve: &mut |_| Ok(()),
    };
    let pixels = decode.run(thumbnail).map_err(|_| NotCompared)?.pixels;
    catch_panic(|| Thumbnail::from_rgb(pixels.width(), pixels.height(), pixels.as_raw()).map(Arc::new))
        .ok_or(NotCompared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_box_is_in_the_whole_whichever_picture_that_is() {
        let reply = |kind, is_whole, transform| Reply {
            kind,
            is_whole,
            transform,
            is_edited: [false; 2],
            differences: vec![],
            agreement: 1.0,
        };
        let turned = [0.0, 0.5, -0.25, 0.0, 0.75, 0.125];
        let expected = [0.5, 0.125, 0.25, 0.5];
        for (is_whole, transform) in [(false, turned), (true, inverse(turned).unwrap())] {
            let found = reply(DuplicateKind::PartOf, is_whole, transform)
                .checked()
                .unwrap()
                .relation
                .r#box
                .unwrap();
            assert_eq!([found.left, found.top, found.width, found.height], expected);
        }
        assert!(
            reply(DuplicateKind::Identical, false, turned).checked().is_none(),
            "only digests can tell"
        );
        assert!(reply(DuplicateKind::SameImage, false, [0.0; 6]).checked().is_none());
    }
}
