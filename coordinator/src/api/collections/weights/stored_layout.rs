//! The layout of a map as its field stores it, and how to make it again without the images that are gone.
//!
//! A layout consists of a PCA projection and of *landmarks*: sampled images with their projected embeddings and their
//! positions. It has no IDs. An image is recognized as a landmark by its projected embedding.

use omma_common::limits::MAP_PCA_DIMENSION;
use omma_common::vector::{from_bytes, to_bytes};
use omma_learn::{Landmark, apply_pca, fit_pca};
use omma_proto::v1 as pb;

use super::sample::MAX_SAMPLE_SIZE;

/// An image is a landmark if no projected value differs by more than this, which allows for rounding.
const TOLERANCE: f32 = 1e-4;
/// The maximum number of landmarks of a rebuilt layout. They stay within the sample while the collection grows by a
/// quarter, so that other coordinators find all of them, and do not rebuild the layout in turn.
const MAX_REBUILT_LANDMARKS: usize = MAX_SAMPLE_SIZE / 5 * 4;
/// The only cluster of a map whose images are all gone.
const EMPTY_CLUSTER_NAME: &str = "cluster 1";

/// Where an image is on the map.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::api::collections) struct Placement {
    pub(in crate::api::collections) position: [f32; 2],
    pub(in crate::api::collections) cluster: String,
}

/// The decoded form of `MapSettings`. The cluster of a landmark is an index into `cluster_names`.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::api::collections) struct StoredLayout {
    pub(super) projection: Vec<f32>,
    pub(super) landmarks: Vec<Landmark>,
    pub(super) cluster_names: Vec<String>,
}

/// The result of [`StoredLayout::check`].
#[derive(Debug)]
pub(in crate::api::collections) struct CheckedLayout {
    /// The layout that must replace the checked one, if any.
    pub(in crate::api::collections) replacement: Option<StoredLayout>,
    /// The indexes of the sampled images from which the valid layout is made.
    pub(in crate::api::collections) landmark_images: Vec<usize>,
}

impl StoredLayout {
    /// Decodes the `weights` of a map whose input has this `dimension`. Returns `None` if they are malformed.
    pub(in crate::api::collections) fn decode(
        weights: &[u8],
        dimension: usize,
        cluster_names: &[String],
    ) -> Option<Self> {
        let floats = from_bytes(weights).ok()?;
        let (projection, rows) = floats.split_at_checked(dimension * (1 + MAP_PCA_DIMENSION))?;
        let (rows, _) = rows.as_chunks::<{ MAP_PCA_DIMENSION + 3 }>();
        let landmarks = rows.iter().map(|[projected @ .., x, y, cluster]| Landmark {
            projected: projected.to_vec(),
            position: [*x, *y],
            cluster: *cluster as usize,
        });
        Some(Self {
            projection: projection.to_vec(),
            landmarks: landmarks.collect(),
            cluster_names: cluster_names.to_vec(),
        })
    }

    /// Encodes the layout in the format that `MapSettings.layout` specifies.
    pub(in crate::api::collections) fn into_settings(self) -> pb::MapSettings {
        let mut weights = self.projection;
        for landmark in self.landmarks {
            weights.extend(landmark.projected);
            weights.extend(landmark.position);
            weights.push(landmark.cluster as f32);
        }
        pb::MapSettings {
            cluster_names: self.cluster_names,
            layout: Some(pb::Weights::new(to_bytes(&weights))),
            is_supplied: false,
        }
    }

    /// Checks that every landmark is one of the sampled images, which have these `embeddings` and `placements`.
    ///
    /// Otherwise, makes a layout from the sample alone, in which the images stay where they are. It has at most as many
    /// landmarks as this one, so no quota can reject it. An image that has not been placed yet is left out.
    pub(in crate::api::collections) fn check(
        &self,
        embeddings: Vec<Vec<f32>>,
        placements: Vec<Option<Placement>>,
    ) -> CheckedLayout {
        let landmarks = self.find_landmarks(&embeddings);
        let landmark_images: Vec<_> = (0..landmarks.len())
            .filter(|image| landmarks[*image].is_some())
            .collect();
        if landmark_images.len() == self.landmarks.len() {
            return CheckedLayout {
                replacement: None,
                landmark_images,
            };
        }

        let mut landmark_images = Vec::new();
        let mut placed_embeddings = Vec::new();
        let mut known_placements = Vec::new();
        let max_count = self.landmarks.len().min(MAX_REBUILT_LANDMARKS);
        for (image, (embedding, placement)) in embeddings.into_iter().zip(placements).enumerate() {
            let placement = placement.or_else(|| self.placement_of(landmarks[image]?));
            if let Some(placement) = placement.filter(|_| landmark_images.len() < max_count) {
                landmark_images.push(image);
                placed_embeddings.push(embedding);
                known_placements.push(placement);
            }
        }

        let rebuilt = self.rebuild(&placed_embeddings, &known_placements);
        CheckedLayout {
            replacement: (rebuilt != *self).then_some(rebuilt),
            landmark_images,
        }
    }

    /// Returns the landmark that each embedding has become, if any. No landmark is returned twice.
    fn find_landmarks(&self, embeddings: &[Vec<f32>]) -> Vec<Option<&Landmark>> {
        let mut unclaimed: Vec<&Landmark> = self.landmarks.iter().collect();
        unclaimed.sort_by(|a, b| a.projected[0].total_cmp(&b.projected[0]));

        let mut landmarks = Vec::new();
        for projected in apply_pca(&self.projection, embeddings) {
            let start = unclaimed.partition_point(|landmark| landmark.projected[0] < projected[0] - TOLERANCE);
            let offset = unclaimed[start..]
                .iter()
                .take_while(|landmark| landmark.projected[0] <= projected[0] + TOLERANCE)
                .position(|landmark| is_close(&landmark.projected, &projected));
            landmarks.push(offset.map(|offset| unclaimed.remove(start + offset)));
        }
        landmarks
    }

    fn placement_of(&self, landmark: &Landmark) -> Option<Placement> {
        Some(Placement {
            position: landmark.position,
            cluster: self.cluster_names.get(landmark.cluster)?.clone(),
        })
    }

    /// Makes a layout whose landmarks are these images. Only the order of the cluster names stems from this layout.
    fn rebuild(&self, embeddings: &[Vec<f32>], placements: &[Placement]) -> Self {
        // A name may be the label of deleted images.
        let mut cluster_names = self.cluster_names.clone();
        cluster_names.retain(|name| placements.iter().any(|placement| placement.cluster == *name));
        if cluster_names.is_empty() {
            cluster_names.push(EMPTY_CLUSTER_NAME.to_owned());
        }

        // A layout needs a landmark, at which all later images are then placed.
        if embeddings.is_empty() {
            let center = Landmark {
                projected: vec![0.0; MAP_PCA_DIMENSION],
                position: [0.5; 2],
                cluster: 0,
            };
            return Self {
                projection: vec![0.0; self.projection.len()],
                landmarks: vec![center],
                cluster_names,
            };
        }

        let projection = fit_pca(embeddings, MAP_PCA_DIMENSION);
        let to_landmark = |(projected, placement): (Vec<f32>, &Placement)| Landmark {
            projected,
            position: placement.position,
            cluster: cluster_names
                .iter()
                .position(|name| *name == placement.cluster)
                .unwrap_or(0),
        };
        let landmarks = apply_pca(&projection, embeddings)
            .into_iter()
            .zip(placements)
            .map(to_landmark)
            .collect();
        Self {
            projection,
            landmarks,
            cluster_names,
        }
    }
}

fn is_close(a: &[f32], b: &[f32]) -> bool {
    a.iter().zip(b).all(|(a, b)| (a - b).abs() <= TOLERANCE)
}

#[cfg(test)]
mod tests {
    use omma_common::vector::normalize;
    use proptest::prelude::*;
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const DIMENSION: usize = 80;

    fn embeddings(seed: u64, count: usize) -> Vec<Vec<f32>> {
        let mut rng = SmallRng::seed_from_u64(seed);
        let new_embedding = |_| {
            let mut embedding: Vec<f32> = (0..DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect();
            normalize(&mut embedding, DIMENSION).unwrap();
            embedding
        };
        (0..count).map(new_embedding).collect()
    }

    /// Lays out the embeddings, each in a cluster of its own, and sends the layout through its encoding.
    fn layout_of(embeddings: &[Vec<f32>]) -> StoredLayout {
        let mut layout = omma_learn::compute_layout(embeddings, MAP_PCA_DIMENSION);
        for (index, landmark) in layout.landmarks.iter_mut().enumerate() {
            landmark.cluster = index;
        }
        let layout = StoredLayout {
            projection: layout.projection,
            landmarks: layout.landmarks,
            cluster_names: (0..embeddings.len()).map(|index| index.to_string()).collect(),
        };
        let settings = layout.into_settings();
        StoredLayout::decode(&settings.layout.unwrap().data, DIMENSION, &settings.cluster_names).unwrap()
    }

    fn check(layout: &StoredLayout, embeddings: &[Vec<f32>]) -> CheckedLayout {
        layout.check(embeddings.to_vec(), vec![None; embeddings.len()])
    }

    #[test]
    fn new_images_do_not_change_a_layout() {
        let images = embeddings(1, 30);
        let checked = check(&layout_of(&images[10..]), &images);

        assert_eq!(checked.replacement, None);
        assert_eq!(checked.landmark_images, Vec::from_iter(10..30));
    }

    #[test]
    fn placed_images_take_over_from_deleted_ones() {
        let images = embeddings(1, 9);
        let placement = Placement {
            position: [0.25, 0.75],
            cluster: "2".to_owned(),
        };

        let checked = layout_of(&images[..4]).check(images[4..].to_vec(), vec![Some(placement.clone()); 5]);

        let rebuilt = checked.replacement.unwrap();
        assert_eq!(rebuilt.landmarks.len(), 4);
        assert_eq!(rebuilt.placement_of(&rebuilt.landmarks[3]), Some(placement));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn nothing_in_a_rebuilt_layout_depends_on_the_deleted_images(
            seed: u64, kept_count in 0_usize..20, deleted_count in 1_usize..20,
        ) {
            let images = embeddings(seed, kept_count + deleted_count);
            let kept = &images[..kept_count];
            let layout = layout_of(&images);

            let rebuilt = check(&layout, kept).replacement.unwrap();

            prop_assert_eq!(check(&rebuilt, kept).replacement, None);
            if kept.is_empty() {
                let floats = rebuilt.projection.iter().chain(&rebuilt.landmarks[0].projected);
                prop_assert!(floats.copied().all(|value| value == 0.0));
                return Ok(());
            }
            prop_assert_eq!(&rebuilt.projection, &fit_pca(kept, MAP_PCA_DIMENSION));
            prop_assert_eq!(&rebuilt.cluster_names, &layout.cluster_names[..kept_count]);
            prop_assert_eq!(rebuilt.landmarks.len(), kept_count);
            for (new, old) in rebuilt.landmarks.iter().zip(&layout.landmarks) {
                prop_assert_eq!(rebuilt.placement_of(new), layout.placement_of(old));
            }
        }
    }
}
