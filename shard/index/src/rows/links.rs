//! The links of rows on the ground level, and the [lists](crate::lists) of nodes. Both are row numbers plus one, then zeros. One
//! thread changes them while others read.
//!
//! Each row has the same number of places. Four rows with codes share theirs: the first quarter is for the links of their node, the
//! next half for its list, and the rest for the links of the members.

use std::sync::atomic::{AtomicU32, Ordering};

use super::View;
use crate::int8::prefetch;
use crate::lists::{ROWS_PER_NODE, is_node};

fn rows(places: &[AtomicU32]) -> impl Iterator<Item = usize> {
    places.iter().map_while(|place| place.load(Ordering::Relaxed).checked_sub(1)).map(|row| row as usize)
}

impl View {
    /// Whether a row is a member of lists, and never a node of the graph.
    #[inline]
    pub(crate) fn is_member(&self, row: usize) -> bool {
        self.quantiser.is_some() && !is_node(row)
    }

    /// The places of a row's links, and those of its list.
    #[inline]
    fn places(&self, row: usize) -> (&[AtomicU32], &[AtomicU32]) {
        let ((segment, at), links) = (self.locate(row), self.layout.links);
        if self.quantiser.is_none() {
            return (&segment.links[at * links..][..links], &[]);
        }
        let (turn, of_member) = (at % ROWS_PER_NODE, links / ROWS_PER_NODE);
        let shared = &segment.links[(at - turn) * links..][..ROWS_PER_NODE * links];
        let (of_node, of_members) = shared.split_at(shared.len() - links);
        if is_node(row) { of_node.split_at(links) } else { (&of_members[turn * of_member..][..of_member], &[]) }
    }

    /// Prefetches the links of a row, and its list.
    #[inline]
    pub(crate) fn prefetch_links(&self, row: usize) {
        let (links, list) = self.places(row);
        prefetch(links);
        if !list.is_empty() {
            prefetch(list);
        }
    }

    /// Appends the rows that a row links to and those in its list, perhaps `only_nodes` of the latter.
    #[inline]
    pub(crate) fn push_links(&self, row: usize, only_nodes: bool, out: &mut Vec<usize>) {
        let (links, list) = self.places(row);
        out.extend(rows(links));
        if only_nodes { out.extend(rows(list).filter(|row| is_node(*row))) } else { out.extend(rows(list)) }
    }

    /// The rows that a row links to, on the ground level.
    #[inline]
    pub(crate) fn neighbours(&self, row: usize) -> impl Iterator<Item = usize> {
        rows(self.places(row).0)
    }

    /// The rows in the list of a node.
    #[inline]
    pub(crate) fn list(&self, row: usize) -> impl Iterator<Item = usize> {
        rows(self.places(row).1)
    }

    /// Fills the empty list of a node.
    pub(crate) fn set_list(&self, node: usize, rows: impl Iterator<Item = u32>) {
        self.places(node).1.iter().zip(rows).for_each(|(place, row)| place.store(row + 1, Ordering::Relaxed));
    }

    /// Adds a row to the list of a node, unless it is there. Returns `false` if there is no list, or no room in it.
    pub(crate) fn add_to_list(&self, node: usize, row: usize) -> bool {
        let (mut places, new) = (self.places(node).1.iter(), row as u32 + 1);
        let place = places.find(|place| [0, new].contains(&place.load(Ordering::Relaxed)));
        place.map(|place| place.store(new, Ordering::Relaxed)).is_some()
    }

    /// Replaces the links of a row, as far as it has room.
    pub(crate) fn set_links(&self, row: usize, rows: impl Iterator<Item = u32>) {
        let links = self.places(row).0;
        if self.neighbours(row).next().is_none() {
            return links.iter().zip(rows).for_each(|(link, row)| link.store(row + 1, Ordering::Relaxed));
        }
        let mut new: Vec<u32> = rows.map(|row| row + 1).collect();
        // Links that stay keep their places: a search that reads them meanwhile could miss one that moves.
        for (place, link) in links.iter().enumerate().take(new.len()) {
            let old = link.load(Ordering::Relaxed);
            if let Some(at) = new.iter().position(|link| *link == old) {
                new.swap(place, at);
            }
        }
        let new = new.into_iter().chain(std::iter::repeat(0));
        links.iter().zip(new).for_each(|(link, row)| link.store(row, Ordering::Relaxed));
    }
}
