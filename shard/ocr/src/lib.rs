//! Reads the text in pictures with the two graphs of PP-OCR (Du et al. 2020, arxiv.org/abs/2009.09941).
//!
//! `files` finds them in a folder. `detect` finds the lines, each in a turned rectangle of `geometry`; `sample` cuts a line out and
//! straightens it; `recognise` turns it into the characters of the `alphabet`.

#![forbid(unsafe_code)]

mod alphabet;
mod detect;
mod files;
mod geometry;
mod recognise;
mod sample;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::{FairSemaphore, Permits};
use omma_common::limits::MAX_TEXT_LINES;
use omma_common::models::reader_space;
use omma_encoder::{Graph, Graphs, RgbImage};
use omma_proto::v1::{TextLine, VectorSpace};
use parking_lot::Mutex;

pub use self::files::{Files, PUBLISHED};
use self::recognise::Recogniser;

/// Most pictures of one tenant that are read at once. Further cores share their work.
const MAX_WORKERS: usize = 4;
/// Most pictures that wait for their turns.
const MAX_WAITING: usize = 4096;
/// Memory for reading one picture, besides the weights, in bytes.
const WORKING_BYTES: u64 = 300 << 20;
/// Most columns of pixels that are recognised of one picture: about 6,000 letters, in 10 s of a core. So each picture meets a deadline.
const MAX_COLUMNS: usize = 96_000;

/// A loaded model.
pub struct Reader {
    graphs: Graphs,
    files: Files,
    space: VectorSpace,
    turns: FairSemaphore,
    idle: Mutex<Vec<Sessions>>,
}

struct Sessions {
    detector: Graph,
    recogniser: Recogniser,
}

/// The number of workers, and the threads of each.
fn workers() -> (usize, usize) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores.min(MAX_WORKERS), cores / cores.min(MAX_WORKERS))
}

fn unusable(problem: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        Reason::UnusableModel,
        format!("the model for OCR cannot be used: {problem}"),
    )
}

impl Reader {
    /// Approximate memory of a model while one tenant keeps it busy, in bytes.
    pub fn memory_needed(files: &Files) -> u64 {
        let weights: u64 = files
            .all()
            .filter_map(|file| file.metadata().ok())
            .map(|file| file.len())
            .sum();
        workers().0 as u64 * (2 * weights + WORKING_BYTES)
    }

    /// Loads and tests a model. Its files must stay. Blocks.
    ///
    /// # Errors
    /// If they are unusable.
    pub fn load(graphs: Graphs, files: Files) -> Result<Self, ApiError> {
        let (space, turns) = (
            reader_space(&files.digest().map_err(unusable)?),
            FairSemaphore::new(2 * workers().0, MAX_WAITING),
        );
        let reader = Self {
            graphs,
            files,
            space,
            turns,
            idle: Mutex::default(),
        };
        let plain = RgbImage::new(64, 48);
        reader.with_sessions(|own| detect::shows_text(&mut own.detector, &plain).and(own.recogniser.read(&plain)))?;
        Ok(reader)
    }

    /// What the cluster knows it by.
    pub fn space(&self) -> &VectorSpace {
        &self.space
    }

    /// Waits until a client may read another picture. It holds the result meanwhile.
    ///
    /// # Errors
    /// If too many of its pictures wait, or the deadline passes.
    pub async fn turn(&self, client: u64, deadline: Deadline) -> Result<Permits, ApiError> {
        let turn = deadline.run("waiting for OCR", self.turns.acquire(client)).await?;
        turn.ok_or_else(|| ApiError::new(Reason::Overloaded, "too many pictures wait for OCR"))
    }

    /// Whether a thumbnail seems to have text. Blocks for about 50 ms.
    ///
    /// # Errors
    /// If the model fails.
    pub fn sees_text(&self, thumbnail: &RgbImage) -> Result<bool, ApiError> {
        self.with_sessions(|own| detect::shows_text(&mut own.detector, thumbnail))
    }

    /// The lines of a picture, which has at least one pixel, in the order of reading. Blocks for up to seconds.
    ///
    /// # Errors
    /// If the model fails, or the deadline passes.
    pub fn read(&self, picture: &RgbImage, deadline: Deadline) -> Result<Vec<TextLine>, ApiError> {
        self.with_sessions(|Sessions { detector, recogniser }| {
            let (mut lines, first_column) = (Vec::new(), recogniser.columns);
            for quad in detect::lines(detector, picture)? {
                if deadline.passed() {
                    return Err(ApiError::new(
                        Reason::DeadlineExceeded,
                        "the picture's text was not read before the deadline",
                    ));
                } else if recogniser.columns - first_column > MAX_COLUMNS || lines.len() == MAX_TEXT_LINES {
                    break;
                }
                let text = recogniser.read_any_way(sample::straightened(picture, quad))?;
                lines.extend(text.map(|text| TextLine {
                    text,
                    r#box: Some(quad.bounds(picture.dimensions())),
                }));
            }
            Ok(lines)
        })
    }

    fn with_sessions<T>(&self, work: impl FnOnce(&mut Sessions) -> Result<T, ApiError>) -> Result<T, ApiError> {
        let ((workers, threads), idle) = (workers(), self.idle.lock().pop());
        let mut own = match idle {
            Some(own) => own,
            None => Sessions {
                detector: self.graphs.open(&self.files.detector, threads)?,
                recogniser: Recogniser::new(self.graphs.open(&self.files.recogniser, threads)?, &self.files)?,
            },
        };
        let result = work(&mut own);
        let mut idle = self.idle.lock();
        if idle.len() < workers {
            idle.push(own);
        }
        result
    }
}
