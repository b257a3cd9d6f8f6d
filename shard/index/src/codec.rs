//! Turns embeddings into rows, and compares queries with these: as [`bytes`], or as [`codes`] that take an eighth of that.

mod bytes;
mod codes;
// These two use vector instructions.
#[allow(unsafe_code)]
pub(crate) mod int8;
mod rotation;
#[allow(unsafe_code)]
mod two_bits;

use std::cell::OnceCell;
use std::sync::Arc;

use omma_common::embeddings::Embeddings;

pub(crate) use self::codes::{Quantiser, code_bytes};
use crate::{IndexConfig, Quantization};

/// An encoded embedding.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Row<'a> {
    /// The high byte of each number, or the code.
    pub(crate) high: &'a [i8],
    /// The low byte of each number, or nothing.
    pub(crate) low: &'a [i8],
    /// Each codec says what they mean.
    pub(crate) scales: [f32; 2],
}

/// The embedding of a query, whose numbers are finite, with the form of it that all segments share.
pub(crate) struct Probe<'a> {
    pub(crate) embedding: &'a [f32],
    stored: OnceCell<Vec<f32>>,
}

impl<'a> Probe<'a> {
    pub(crate) fn new(embedding: &'a [f32]) -> Self {
        Self {
            embedding,
            stored: OnceCell::new(),
        }
    }

    /// Rounded as the store does it, so that its row is the very one of an image with this embedding.
    fn stored(&self) -> &[f32] {
        self.stored.get_or_init(|| {
            let stored = Embeddings::from_value(&Embeddings::from(self.embedding.to_vec()).to_value()).ok();
            stored
                .as_ref()
                .and_then(|own| own.iter().next())
                .map_or(self.embedding, |(_, numbers)| numbers)
                .to_vec()
        })
    }
}

/// What a row tells of its score.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Estimate {
    pub(crate) score: f32,
    /// Rounding moves the score by this at most.
    pub(crate) bound: f32,
    /// The standard deviation of its further error, which is normally distributed.
    pub(crate) deviation: f32,
    /// How much lower the score that directs a walk is likely to be at most.
    pub(crate) roughness: f32,
}

impl Estimate {
    /// The highest exact score within so many deviations.
    pub(crate) fn reach(&self, deviations: f32) -> f32 {
        self.score + self.bound + deviations * self.deviation
    }
}

/// The form of the rows of a segment.
#[derive(Debug, Clone)]
pub(crate) enum Codec {
    /// With the dimension.
    Bytes(usize, Quantization),
    Codes(Arc<Quantiser>),
}

impl Codec {
    pub(crate) fn bytes(config: &IndexConfig) -> Self {
        Self::Bytes(config.dimension, config.quantization)
    }

    /// Any `center` gives right estimates, and the mean of the embeddings gives the best ones.
    pub(crate) fn codes(center: Vec<f32>) -> Self {
        Self::Codes(Arc::new(Quantiser::new(center)))
    }

    pub(crate) fn is_codes(&self) -> bool {
        matches!(self, Self::Codes(_))
    }

    /// The lengths of [`Row::high`] and [`Row::low`].
    pub(crate) fn widths(&self) -> (usize, usize) {
        match self {
            Self::Bytes(dimension, Quantization::I16) => (*dimension, *dimension),
            Self::Bytes(dimension, Quantization::I8) => (*dimension, 0),
            Self::Codes(of) => (code_bytes(of.center.len()), 0),
        }
    }

    /// Calls `take` with the row of an embedding.
    pub(crate) fn encode<T>(&self, embedding: &[f32], take: impl FnOnce(&Row) -> T) -> T {
        let (high, low, scales) = match self {
            Self::Bytes(..) => bytes::encode(embedding),
            Self::Codes(of) => of.encode(embedding),
        };
        take(&Row {
            high: &high,
            low: &low[..self.widths().1],
            scales,
        })
    }

    /// The embedding of a row. That of a code is a third of its distance from the center off.
    pub(crate) fn decode(&self, row: &Row) -> Vec<f32> {
        if let Self::Codes(of) = self {
            of.decode(row)
        } else {
            bytes::decode(row)
        }
    }

    /// Grows with the distance of the embeddings of two rows.
    #[inline]
    pub(crate) fn distance(&self, a: &Row, b: &Row) -> f32 {
        if self.is_codes() {
            codes::distance(a, b)
        } else {
            1.0 - bytes::dot_of_rows(a, b)
        }
    }

    pub(crate) fn query(&self, probe: &Probe) -> Query {
        match self {
            Self::Bytes(..) => Query::Bytes(bytes::Query::new(probe.embedding)),
            Self::Codes(of) => Query::Codes(of.query(probe.stored())),
        }
    }

    /// The query for the embedding of a row.
    pub(crate) fn query_of_row(&self, row: &Row) -> Query {
        match self {
            Self::Bytes(..) => Query::Bytes(bytes::Query::new(&bytes::decode(row))),
            Self::Codes(of) => Query::Codes(of.query_of_rotated(&of.decode_rotated(row))),
        }
    }
}

/// What the rows of one codec are compared with.
pub(crate) enum Query {
    Bytes(bytes::Query),
    Codes(codes::Query),
}

impl Query {
    /// The score that directs a walk. It may be quicker and less precise than [`Query::estimate`], and does not read the low bytes.
    #[inline]
    pub(crate) fn rough(&self, row: &Row) -> f32 {
        match self {
            Self::Bytes(query) => query.rough(row),
            Self::Codes(query) => query.score(row),
        }
    }

    /// The [`Row::high`] that its `probe` would have.
    pub(crate) fn as_row(&self, probe: &Probe) -> Vec<i8> {
        if let Self::Codes(query) = self {
            query.own.clone()
        } else {
            bytes::encode(probe.stored()).0
        }
    }

    /// The inner product with the embedding of a row, as exactly as that allows.
    pub(crate) fn estimate(&self, row: &Row) -> Estimate {
        match self {
            Self::Bytes(query) => query.estimate(row),
            Self::Codes(query) => query.estimate(row),
        }
    }
}
