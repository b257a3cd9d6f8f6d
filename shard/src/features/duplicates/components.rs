//! Divides images into the connected components of their matches, by union-find. No group reaches beyond one, so that groups can be
//! formed for a few components at a time. Pure.

use std::collections::BTreeMap;

use omma_common::limits::MAX_COPIES;
use prost::Message;

use super::grouping::Entry;

/// Memory of a picture here, and of an image without its id.
const ENTRY_BYTES: usize = 80;
/// Memory of an image in a batch, and of each of its matches, besides so many times their encoded bytes.
const BATCH_BYTES: (usize, usize, usize) = (1500, 400, 3);

/// What is kept of all images that have a match, are one, or are in a group. Trees grow evenly, whereas hash tables would double.
#[derive(Default)]
pub(super) struct Components {
    /// Positions in `pictures`, by the first bytes of their identities. A collision only joins two components.
    positions: BTreeMap<u64, usize>,
    pictures: Vec<Picture>,
    /// `None` if it is only named so far.
    images: BTreeMap<Box<str>, Option<Image>>,
    id_bytes: usize,
    /// An image of each picture that has too many for their matches to name them all.
    pub(super) crowds: Vec<String>,
}

struct Picture {
    /// Its own position, if it is the root of its component.
    parent: usize,
    image_count: usize,
}

struct Image {
    picture: usize,
    /// Its memory in a batch.
    bytes: usize,
    is_in_group: bool,
}

/// Whole components.
#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) ids: Vec<String>,
    /// Estimated memory for forming their groups.
    pub(super) bytes: usize,
}

impl Components {
    /// Estimated memory of this.
    pub(super) fn bytes(&self) -> usize {
        (self.pictures.len() + self.images.len()) * ENTRY_BYTES + self.id_bytes
    }

    pub(super) fn add(&mut self, image: &Entry) {
        let picture = self.position(&image.identity);
        for found in image.matches.matches.iter().filter(|found| found.relation.is_some()) {
            let other = self.position(&found.identity);
            let own = self.root(picture);
            let other = self.root(other);
            self.pictures[own.max(other)].parent = own.min(other);
            self.name(&found.id);
        }
        self.pictures[picture].image_count += 1;
        self.crowds
            .extend((self.pictures[picture].image_count == MAX_COPIES).then(|| image.id.clone()));
        let encoded = image.id.len() + image.matches.encoded_len() + image.state.encoded_len();
        let bytes = BATCH_BYTES.0 + BATCH_BYTES.1 * image.matches.matches.len() + BATCH_BYTES.2 * encoded;
        let added = Image {
            picture,
            bytes,
            is_in_group: image.state.membership.is_some(),
        };
        if self.images.insert(image.id.as_str().into(), Some(added)).is_none() {
            self.id_bytes += image.id.len();
        }
    }

    /// Notes an image that must be added, if it exists.
    pub(super) fn name(&mut self, id: &str) {
        if !self.images.contains_key(id) {
            self.images.insert(id.into(), None);
            self.id_bytes += id.len();
        }
    }

    /// The images that are named, and not added.
    pub(super) fn only_named(&self) -> Vec<String> {
        self.images
            .iter()
            .filter(|(_, image)| image.is_none())
            .map(|(id, _)| id.to_string())
            .collect()
    }

    /// Batches that take at most `bytes`, unless one component takes more. Images that were and stay alone are left out. The
    /// largest batch comes first.
    pub(super) fn into_batches(mut self, bytes: usize) -> Vec<Members> {
        self.positions.clear();
        let added = std::mem::take(&mut self.images)
            .into_iter()
            .filter_map(|(id, image)| Some((id, image?)));
        let mut images: Vec<_> = added.map(|(id, image)| (self.root(image.picture), id, image)).collect();
        images.sort_unstable_by_key(|(root, ..)| *root);
        let mut batches = Vec::new();
        let mut open = Members::default();
        for component in images.chunk_by_mut(|a, b| a.0 == b.0) {
            if matches!(component, [(.., only)] if !only.is_in_group) {
                continue;
            }
            let size: usize = component.iter().map(|(.., image)| image.bytes).sum();
            if open.bytes + size > bytes {
                batches.push(std::mem::take(&mut open));
            }
            open.ids
                .extend(component.iter_mut().map(|(_, id, _)| std::mem::take(id).into_string()));
            open.bytes += size;
        }
        batches.push(open);
        batches.retain(|batch| !batch.ids.is_empty());
        batches.sort_by_key(|batch| std::cmp::Reverse(batch.bytes));
        batches
    }

    fn position(&mut self, identity: &[u8]) -> usize {
        let key = identity.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        *self.positions.entry(key).or_insert_with(|| {
            self.pictures.push(Picture {
                parent: self.pictures.len(),
                image_count: 0,
            });
            self.pictures.len() - 1
        })
    }

    fn root(&mut self, mut at: usize) -> usize {
        while self.pictures[at].parent != at {
            self.pictures[at].parent = self.pictures[self.pictures[at].parent].parent;
            at = self.pictures[at].parent;
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_have_only_the_images_whose_groups_may_change() {
        let mut components = Components::default();
        let image = |id: u8, picture| Entry {
            id: id.to_string(),
            identity: [picture; 16],
            ..Entry::default()
        };
        (0..=100).for_each(|id| components.add(&image(id, id / 2)));
        let mut left_over = image(200, 200);
        left_over.state.membership = Some(Default::default());
        components.add(&left_over);
        let batches = components.into_batches(10_000);
        assert!(batches.iter().all(|batch| batch.bytes <= 10_000));
        let ids: Vec<_> = batches
            .iter()
            .flat_map(|batch| &batch.ids)
            .map(String::as_str)
            .collect();
        assert!(
            ids.len() == 101 && ids.contains(&"200") && !ids.contains(&"100"),
            "{ids:?}"
        );
    }
}
