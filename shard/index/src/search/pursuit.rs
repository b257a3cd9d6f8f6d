//! Finds the other parts of a query. A sum of pictures has hits near each of them, and no good rows lead a walk from one to the next.
//! So narrow walks look for what the best rows leave of the query (matching pursuit; Mallat and Zhang, 1993).

use super::effort::K;
use crate::codec::{Probe, Query};
use crate::dot::{dot, unit};
use crate::graph::walk::Walk;
use crate::rows::Rows;

/// The most narrow walks, and their width.
const MAX_PURSUITS: usize = 4;
const WIDTH: usize = 4;

/// Leads a `walk` of this `width` to further parts of its `query`, as long as these have hits.
pub(super) fn pursue(walk: &mut Walk, width: usize, rows: &Rows, (probe, query): (&Probe, &Query)) {
    let [mut best, ref others @ ..] = walk.best(K)[..] else {
        return;
    };
    let of_best = rows.codec.query_of_row(&rows.row(best as usize));
    let others = others.iter().map(|row| rows.row(*row as usize));
    // A query for one thing lies among its hits, so that hardly any of these is nearer to the best one than to the query.
    if others.filter(|row| of_best.rough(row) > query.rough(row)).count() <= 1 {
        return;
    }
    let mut residual = probe.embedding.to_vec();
    for _ in 0..MAX_PURSUITS {
        let part = unit(rows.embedding(best as usize));
        let along = dot(&residual, &part);
        residual = unit(
            residual
                .iter()
                .zip(part)
                .map(|(own, part)| own - along * part)
                .collect(),
        );
        let found = walk.nearest_to(&rows.codec.query(&Probe::new(&residual)), WIDTH);
        walk.begin_at(&found);
        walk.widen(width);
        let Some(next) = found.first().filter(|row| walk.best(K).contains(row)) else {
            return;
        };
        best = *next;
    }
}
