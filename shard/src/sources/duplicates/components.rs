//! Partitions images into the connected components of their match graph, using union-find. A duplicate group never
//! spans two components, so groups can be formed for a few components at a time.
//!
//! A *match* is an edge of that graph: it is stored with an image, and names another image that duplicate detection has
//! found to be related. A *batch* is a set of components whose images are loaded into memory together to form groups.

use std::collections::BTreeMap;

use omma_cluster::duplicates::namespaces::content_key;
use omma_common::ids::file_of;
use omma_common::limits::MAX_DUPLICATES_PER_IMAGE;
use prost::Message;

use super::files::CandidateFiles;
use super::grouping::MatchedImage;

/// The estimated memory of one [`Vertex`], or of one [`ImageSummary`] without its ID.
const ENTRY_BYTES: usize = 80;
/// The estimated fixed memory of an image in a batch.
const BATCH_BYTES_PER_IMAGE: usize = 1500;
/// The estimated fixed memory of a match in a batch.
const BATCH_BYTES_PER_MATCH: usize = 400;
/// The estimated memory in a batch for each byte of an image's ID, encoded matches and encoded state.
const BATCH_BYTES_PER_ENCODED_BYTE: usize = 3;

/// A compact summary of all images that take part in a match or belong to a group. It uses B-trees because their memory
/// grows smoothly, whereas a hash table doubles.
#[derive(Default)]
pub(super) struct Components {
    /// Indexes into `vertices`, by a hash of the content and the namespace. A collision merely merges two components.
    vertex_indexes: BTreeMap<i64, usize>,
    vertices: Vec<Vertex>,
    /// The images by ID. `None` marks an image that is referenced by a match, but has not been added yet.
    images: BTreeMap<Box<str>, Option<ImageSummary>>,
    /// The total length of the keys of `images`.
    id_bytes: usize,
    /// One image ID from each large set of identical images. An image stores only about [`MAX_DUPLICATES_PER_IMAGE`]
    /// matches, so some members of such a set may be missing from the graph, and need an additional search.
    pub(super) heavily_copied_ids: Vec<String>,
    /// The videos and documents that the images are parts of. The parts of a file are always in one component.
    pub(super) files: CandidateFiles,
}

/// A vertex of the match graph, which stands for all images of a namespace with the same content hash.
struct Vertex {
    /// The index of the parent in the union-find forest. A root is its own parent.
    parent: usize,
    image_count: usize,
}

struct ImageSummary {
    vertex: usize,
    /// The estimated memory of this image in a batch.
    bytes: usize,
    /// Whether an earlier job has put the image into a duplicate group.
    is_in_group: bool,
    /// Whether the image is a frame or page of a file.
    is_part: bool,
}

/// The images of one batch, which consists of whole components.
#[derive(Debug, Default)]
pub(super) struct BatchPlan {
    pub(super) ids: Vec<String>,
    /// The estimated memory needed to form their groups.
    pub(super) bytes: usize,
}

impl Components {
    /// Returns the estimated memory of this structure, in bytes.
    pub(super) fn bytes(&self) -> usize {
        (self.vertices.len() + self.images.len()) * ENTRY_BYTES + self.id_bytes + self.files.bytes()
    }

    pub(super) fn add(&mut self, image: &MatchedImage) {
        let vertex = self.vertex_index(image, &image.content_hash);
        for edge in image.matches.matches.iter().filter(|edge| edge.relation.is_some()) {
            self.connect(vertex, image, &edge.content_hash);
            self.add_reference(&edge.id);
        }
        if let Some(part) = &image.part {
            self.connect(vertex, image, blake3::hash(file_of(&image.id).as_bytes()).as_bytes());
            self.connect(vertex, image, &part.file_hash);
        }

        self.vertices[vertex].image_count += 1;
        if self.vertices[vertex].image_count == MAX_DUPLICATES_PER_IMAGE {
            self.heavily_copied_ids.push(image.id.clone());
        }

        let encoded_len = image.id.len() + image.matches.encoded_len() + image.state.encoded_len();
        let bytes = BATCH_BYTES_PER_IMAGE
            + BATCH_BYTES_PER_MATCH * image.matches.matches.len()
            + BATCH_BYTES_PER_ENCODED_BYTE * encoded_len;
        let summary = ImageSummary {
            vertex,
            bytes,
            is_in_group: image.state.membership.is_some(),
            is_part: image.part.is_some(),
        };
        let previous = self.images.insert(image.id.as_str().into(), Some(summary));
        if previous.is_none() {
            self.id_bytes += image.id.len();
        }
        if previous.flatten().is_none() {
            self.files.add(image);
        }
    }

    /// Merges the component of `vertex` with that of `content_hash` in the namespace of `image`.
    fn connect(&mut self, vertex: usize, image: &MatchedImage, content_hash: &[u8]) {
        let other_vertex = self.vertex_index(image, content_hash);
        let root = self.find_root(vertex);
        let other_root = self.find_root(other_vertex);
        self.vertices[root.max(other_root)].parent = root.min(other_root);
    }

    /// Notes that the image `id` belongs in the graph. [`Self::missing_ids`] lists it until the caller has read it and
    /// passed it to [`Self::add`].
    pub(super) fn add_reference(&mut self, id: &str) {
        if !self.images.contains_key(id) {
            self.images.insert(id.into(), None);
            self.id_bytes += id.len();
        }
    }

    /// Returns the IDs of the images that are referenced, but have not been added.
    pub(super) fn missing_ids(&self) -> Vec<String> {
        self.images
            .iter()
            .filter(|(_, image)| image.is_none())
            .map(|(id, _)| id.to_string())
            .collect()
    }

    /// Packs the components into batches of at most `max_bytes`, largest batch first. A larger component gets its own
    /// batch. Omits the images that have no match and no previous group, and the parts of files that were not selected.
    pub(super) fn into_batches(mut self, max_bytes: usize) -> Vec<BatchPlan> {
        self.vertex_indexes.clear();
        let files = std::mem::take(&mut self.files);
        let added_images = std::mem::take(&mut self.images)
            .into_iter()
            .filter_map(|(id, image)| Some((id, image?)))
            .filter(|(id, image)| !image.is_part || files.has_part(id));
        let mut images: Vec<_> = added_images
            .map(|(id, image)| (self.find_root(image.vertex), id, image))
            .collect();
        images.sort_unstable_by_key(|(root, ..)| *root);

        let mut batches = Vec::new();
        let mut batch = BatchPlan::default();
        for component in images.chunk_by_mut(|(root_a, ..), (root_b, ..)| root_a == root_b) {
            // A single image forms no group. It needs processing only if it must be removed from its previous group.
            if matches!(component, [(.., image)] if !image.is_in_group) {
                continue;
            }
            let component_bytes: usize = component.iter().map(|(.., image)| image.bytes).sum();
            if batch.bytes + component_bytes > max_bytes {
                batches.push(std::mem::take(&mut batch));
            }
            batch
                .ids
                .extend(component.iter_mut().map(|(_, id, _)| std::mem::take(id).into_string()));
            batch.bytes += component_bytes;
        }
        batches.push(batch);

        batches.retain(|batch| !batch.ids.is_empty());
        batches.sort_by_key(|batch| std::cmp::Reverse(batch.bytes));
        batches
    }

    /// Returns the index of the vertex for `content_hash` in the namespace of `image`. Creates it if necessary.
    fn vertex_index(&mut self, image: &MatchedImage, content_hash: &[u8]) -> usize {
        let key = content_key(content_hash, image.namespace.as_deref());
        *self.vertex_indexes.entry(key).or_insert_with(|| {
            self.vertices.push(Vertex {
                parent: self.vertices.len(),
                image_count: 0,
            });
            self.vertices.len() - 1
        })
    }

    /// Returns the root of a vertex's component, using path halving.
    fn find_root(&mut self, mut index: usize) -> usize {
        while self.vertices[index].parent != index {
            self.vertices[index].parent = self.vertices[self.vertices[index].parent].parent;
            index = self.vertices[index].parent;
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_bounded_and_have_only_the_images_whose_groups_may_change() {
        let mut components = Components::default();
        let image = |id: u8, content_hash| MatchedImage {
            id: id.to_string(),
            content_hash: [content_hash; 16],
            ..MatchedImage::default()
        };
        // Add 50 pairs of identical images. Image 100 has no duplicate.
        for id in 0..=100 {
            components.add(&image(id, id / 2));
        }
        let mut former_member = image(200, 200);
        former_member.state.membership = Some(Default::default());
        components.add(&former_member);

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
