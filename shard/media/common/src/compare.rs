//! The protocol for comparing a thumbnail with candidates, to confirm that they show the same image.

mod verification;

use omma_sandbox::Protocol;
use serde::{Deserialize, Serialize};
pub use verification::{Difference, Kind, Verification};

/// The protocol between the encoder and a child process that compares thumbnails.
pub struct Compare;

impl Protocol for Compare {
    const NAME: &'static str = "omma-comparer";
    type Request = Request;
    type Response = Response;
}

/// The kind of comparison between a thumbnail and its candidates.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Mode {
    /// Determines how the two images are related.
    Compare,
    /// Only checks whether the thumbnail is a part of the candidate. This is faster, and finds smaller parts.
    Locate,
}

/// A request to the child process. Its binary payload is the concatenation of all thumbnail files.
#[derive(Serialize, Deserialize)]
pub struct Request {
    /// The kind of comparison.
    pub mode: Mode,
    /// The file size of the thumbnail that the candidates are compared with.
    pub thumbnail_len: usize,
    /// For each candidate, `(file_len, is_first)`. A [`Match`] describes how a first image relates to a second image.
    /// In [`Mode::Compare`], `is_first` makes the candidate the first image. Otherwise, it is the second.
    pub candidates: Vec<(usize, bool)>,
}

/// The result for each candidate. `Ok(None)` means that the images are unrelated.
pub type Response = Vec<Result<Option<Match>, ComparisonFailed>>;

/// What the child process found for one pair of thumbnails.
#[derive(Serialize, Deserialize)]
pub enum Match {
    /// The result of [`Mode::Compare`].
    Related(Verification),
    /// The result of [`Mode::Locate`]: the left, top, width and height of the first image within the second, in
    /// fractions of the second image's size.
    Located([f32; 4]),
}

/// A pair could not be compared, because a thumbnail is unreadable, or the child process crashed or timed out on any
/// pair of the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparisonFailed;
