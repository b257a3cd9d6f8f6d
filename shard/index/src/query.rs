//! Compares a query with rows, whichever form these have.

use super::beam_search::Scored;
use super::hamming::with_popcount;
use super::rows::{Row, View};
use super::{codes, quantize};

/// What a search compares the rows of one view with.
pub(super) enum Query<'a> {
    Bytes(quantize::Query),
    Codes(codes::Query<'a>),
    /// One of the rows, of which there is only its code.
    Code(&'a codes::Quantiser, Row<'a>),
}

impl<'a> Query<'a> {
    /// For `embedding`, whose numbers must be finite.
    pub(super) fn new(view: &'a View, embedding: &[f32]) -> Self {
        view.quantiser()
            .map_or_else(|| Self::Bytes(quantize::Query::new(embedding)), |of| Self::Codes(of.query(embedding)))
    }

    /// For the embedding of a row.
    pub(super) fn of_row(view: &'a View, row: usize) -> Self {
        view.quantiser().map_or_else(|| Self::new(view, &view.embedding(row)), |of| Self::Code(of, view.row(row)))
    }

    /// The score by which searches choose the rows that they rank by [`Query::score`]. It may be quicker and less precise.
    pub(super) fn rough(&self, row: &Row<'_>) -> f32 {
        if let Self::Bytes(query) = self { query.rough(row) } else { self.score(row) }
    }

    /// Calls `each` with each row and its [`Query::rough`] score.
    pub(super) fn rough_each<'r>(&self, rows: impl Iterator<Item = (usize, Row<'r>)>, mut each: impl FnMut(Scored)) {
        match self {
            Self::Bytes(query) => query.rough_each(rows, each),
            Self::Codes(query) => with_popcount(
                #[inline(always)]
                || {
                    for (number, row) in rows {
                        each(Scored::new(number, query.score(&row)));
                    }
                },
            ),
            Self::Code(quantiser, own) => with_popcount(
                #[inline(always)]
                || {
                    for (number, row) in rows {
                        each(Scored::new(number, quantiser.dot_of_rows(own, &row)));
                    }
                },
            ),
        }
    }

    /// The inner product with a row, as exactly as that allows.
    #[inline]
    pub(super) fn score(&self, row: &Row<'_>) -> f32 {
        match self {
            Self::Bytes(query) => query.score(row),
            Self::Codes(query) => with_popcount(
                #[inline(always)]
                || query.score(row),
            ),
            Self::Code(quantiser, own) => with_popcount(
                #[inline(always)]
                || quantiser.dot_of_rows(own, row),
            ),
        }
    }

    /// See [`Candidate::error`](super::Candidate::error).
    pub(super) fn error(&self, row: &Row<'_>) -> f32 {
        match self {
            Self::Bytes(query) => query.error(row),
            Self::Codes(query) => query.error(row),
            Self::Code(..) => 1.0,
        }
    }
}

impl View {
    /// The inner product of two rows, as far as they tell.
    #[inline]
    pub(super) fn dot_of_rows(&self, a: usize, b: usize) -> f32 {
        let (a, b) = (self.row(a), self.row(b));
        match self.quantiser() {
            Some(quantiser) => with_popcount(
                #[inline(always)]
                || quantiser.dot_of_rows(&a, &b),
            ),
            None => quantize::dot_of_rows(&a, &b),
        }
    }
}
