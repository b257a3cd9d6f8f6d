//! Posting lists, after Chen et al., "SPANN" (2021). Of rows with codes only one in four is a node of the HNSW graph. Each other row is
//! a *member* of the lists of some near nodes, and links to these. A search that visits a node compares its list, too.
//!
//! usearch waits for memory at each of its comparisons, so that a node takes much longer to insert than a member.

use super::beam_search::Scored;
use super::rows::View;

/// One of so many rows in succession is a node.
pub(super) const ROWS_PER_NODE: usize = 4;
/// The candidates that a search for the nearest nodes of a new member keeps. With fewer it often ends in another cluster.
pub(super) const MEMBER_EF: usize = 64;
/// The same for the nearest rows of a new node.
pub(super) const NODE_EF: usize = 96;
/// Most lists that a new row joins.
const JOINED: usize = 8;
/// Most members with which a list begins.
const ADOPTED: usize = 16;
/// A new node is in the wrong cluster if usearch links it to none of so many nearest nodes.
const MISSED: usize = 4;

/// Whether a row with a code is a node. It is chosen by chance: the frames of four cameras may take turns.
#[inline]
pub(super) fn is_node(row: usize) -> bool {
    // Fibonacci hashing.
    let random = ((row / ROWS_PER_NODE) as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    row % ROWS_PER_NODE == ((random * ROWS_PER_NODE as u64) >> 32) as usize
}

/// Adds a new member to the lists of some of its `nearest` nodes, best first. Returns whether any had room.
pub(super) fn join(view: &View, member: usize, nearest: &[Scored]) -> bool {
    let joined = diverse(view, nearest, JOINED, |node| view.add_to_list(node, member));
    let nearest = nearest.first().map(|near| near.row()).filter(|_| joined.is_empty());
    view.set_links(member, joined.iter().copied().chain(nearest).map(|node| node as u32));
    !joined.is_empty()
}

/// Fills the list of a new node from its `nearest` rows, best first. Otherwise early members would only be in the lists of early
/// nodes, which are further away.
pub(super) fn begin(view: &View, node: usize, nearest: &[Scored]) {
    let (nodes, members): (Vec<Scored>, Vec<Scored>) = nearest.iter().partition(|near| is_node(near.row()));
    diverse(view, &members, ADOPTED, |member| view.add_to_list(node, member));
    // usearch's greedy descent may end in another cluster. Only a search that goes astray in the same way would find the node there.
    let has_link = |far: &Scored| view.neighbours(node).any(|other| view.dot_of_rows(node, other) >= far.score());
    if !nodes.get(MISSED - 1).is_none_or(has_link) {
        for other in diverse(view, &nodes, JOINED, |other| view.add_to_list(other, node)) {
            view.add_to_list(node, other);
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
    fn each_of_several_sources_that_take_turns_has_its_share_of_the_nodes() {
        assert!((0..1_000).all(|block| (4 * block..4 * block + 4).filter(|row| is_node(*row)).count() == 1));
        for (sources, source) in (1..=64).flat_map(|sources| (0..sources).map(move |source| (sources, source))) {
            let nodes = (0..1_000).filter(|turn| is_node(turn * sources + source)).count();
            assert!((200..300).contains(&nodes), "source {source} of {sources} has {nodes}");
        }
    }
}
