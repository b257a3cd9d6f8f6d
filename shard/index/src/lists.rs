//! Posting lists, after Chen et al., "SPANN" (2021). Of rows with codes only one in four is a node of the HNSW graph: a *centre*. Each
//! other row is a *member* of the lists of some near centres, and links to these. A search that visits a centre compares its list, too.
//!
//! usearch waits for memory at each of its comparisons, so that a node takes four times as long to insert as a member.

use super::beam_search::Scored;
use super::rows::View;

/// One of so many rows in succession is a centre.
pub(super) const ROWS_PER_CENTRE: usize = 4;
/// The candidates that a search for the nearest centres of a new member keeps. With fewer it often ends in another cluster.
pub(super) const MEMBER_EF: usize = 64;
/// The same for the nearest rows of a new centre.
pub(super) const CENTRE_EF: usize = 96;
/// Most lists that a new row joins.
const JOINED: usize = 8;
/// Most members with which a list begins.
const ADOPTED: usize = 16;
/// A centre is astray if all its links lead further than to so many other centres.
const MISSED: usize = 4;

/// Whether a row with a code is a centre. It is chosen by chance: the frames of four cameras may take turns.
#[inline]
pub(super) fn is_centre(row: usize) -> bool {
    // Fibonacci hashing.
    let random = ((row / ROWS_PER_CENTRE) as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    row % ROWS_PER_CENTRE == ((random * ROWS_PER_CENTRE as u64) >> 32) as usize
}

/// Adds a new member to the lists of some of its `nearest` centres, best first. Returns whether any had room.
pub(super) fn join(view: &View, member: usize, nearest: &[Scored]) -> bool {
    let joined = diverse(view, nearest, JOINED, |centre| view.add_to_list(centre, member));
    let nearest = nearest.first().map(|near| near.row()).filter(|_| joined.is_empty());
    view.set_links(member, joined.iter().copied().chain(nearest).map(|centre| centre as u32));
    !joined.is_empty()
}

/// Fills the list of a new centre from its `nearest` rows, best first. Otherwise early members would only be in the lists of early
/// centres, which are further away.
pub(super) fn begin(view: &View, centre: usize, nearest: &[Scored]) {
    let (centres, members): (Vec<Scored>, Vec<Scored>) = nearest.iter().partition(|near| is_centre(near.row()));
    diverse(view, &members, ADOPTED, |member| view.add_to_list(centre, member));
    // usearch's greedy descent may end in another cluster. Only a search that goes astray in the same way would find the centre there.
    let has_link = |far: &Scored| view.neighbours(centre).any(|other| view.dot_of_rows(centre, other) >= far.score());
    if !centres.get(MISSED - 1).is_none_or(has_link) {
        for other in diverse(view, &centres, JOINED, |other| view.add_to_list(other, centre)) {
            view.add_to_list(centre, other);
        }
    }
}

/// The first of the rows that are `nearest` to another one, as far as `take` accepts them. It leaves out those that are nearer to a
/// taken row than to that other one, as HNSW does.
fn diverse(view: &View, nearest: &[Scored], most: usize, mut take: impl FnMut(usize) -> bool) -> Vec<usize> {
    let mut taken: Vec<usize> = Vec::with_capacity(most);
    for near in nearest {
        if taken.len() == most {
            break;
        }
        if taken.iter().all(|other| view.dot_of_rows(*other, near.row()) <= near.score()) && take(near.row()) {
            taken.push(near.row());
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_several_sources_that_take_turns_has_its_share_of_the_centres() {
        assert!((0..1_000).all(|block| (4 * block..4 * block + 4).filter(|row| is_centre(*row)).count() == 1));
        for (sources, source) in (1..=64).flat_map(|sources| (0..sources).map(move |source| (sources, source))) {
            let centres = (0..1_000).filter(|turn| is_centre(turn * sources + source)).count();
            assert!((200..300).contains(&centres), "source {source} of {sources} has {centres}");
        }
    }
}
