//! Generates unit vectors around random centers, similar to embeddings of pictures: vectors of a cluster differ in few
//! directions, half of which are the same for all clusters, and clusters overlap. In data without overlap any index
//! finds all.
//!
//! A row depends only on the seed and its number: more rows or other queries do not change existing ones.

use clap::Args;
use omma_common::vector::normalise;

#[cfg(test)]
use crate::vectors::Vectors;

/// Parameters of generated vectors.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Recipe {
    /// Dimension of generated vectors.
    #[arg(long, value_name = "N", default_value_t = 256)]
    pub(crate) dimension: usize,
    /// Number of clusters of generated vectors.
    #[arg(long, value_name = "N", default_value_t = 300)]
    pub(crate) clusters: usize,
    /// Distance of a generated vector from the center of its cluster, relative to the length of the center. Clusters
    /// overlap from about 1 on.
    #[arg(long, value_name = "LENGTH", default_value_t = 2.0)]
    pub(crate) spread: f32,
    /// Number of directions in which generated vectors differ from their center. Half of them are the same for all
    /// clusters, as in real embeddings. 0: all directions.
    #[arg(long, value_name = "N", default_value_t = 32)]
    pub(crate) rank: usize,
    /// Seed of generated vectors. The same seed gives the same vectors.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
}

/// First numbers of the centers and queries, so that no two vectors share a random stream.
const CENTERS: u64 = 1 << 62;
const QUERIES: u64 = 1 << 61;
const DIRECTIONS: u64 = 1 << 60;
/// Share of the deviation from a center that is in all directions.
const NOISE: f32 = 0.1;

/// Makes any row of a recipe.
#[derive(Debug, Clone)]
pub(crate) struct Generator {
    recipe: Recipe,
    centers: Vec<Vec<f32>>,
    directions: Vec<Vec<Vec<f32>>>,
}

impl Generator {
    pub(crate) fn dimension(&self) -> usize {
        self.recipe.dimension
    }

    pub(crate) fn row(&self, number: u64) -> Vec<f32> {
        let Self {
            recipe:
                Recipe {
                    seed,
                    spread,
                    rank,
                    dimension,
                    ..
                },
            centers,
            directions,
        } = self;
        let mut stream = Stream::of(*seed, number);
        let cluster = (number % centers.len() as u64) as usize;
        let all = if *rank == 0 { *spread } else { NOISE * spread };
        let mut row: Vec<f32> = centers[cluster].iter().map(|x| x + all * stream.bell()).collect();
        for direction in directions
            .get(cluster)
            .into_iter()
            .flatten()
            .chain(directions.last().into_iter().flatten())
        {
            let by = spread * stream.bell() / (*rank as f32).sqrt();
            row.iter_mut().zip(direction).for_each(|(x, y)| *x += by * y);
        }
        // Fails only for a zero vector, which practically never occurs.
        if normalise(&mut row, *dimension).is_err() {
            row.fill(0.0);
            row[0] = 1.0;
        }
        row
    }

    /// A query vector with the same distribution as the rows.
    pub(crate) fn query(&self, number: u64) -> Vec<f32> {
        self.row(QUERIES + number)
    }
}

impl Recipe {
    pub(crate) fn generator(self) -> Generator {
        let clusters = self.clusters.max(1) as u64;
        let centers = (0..clusters)
            .map(|c| Stream::of(self.seed, CENTERS + c).numbers(&self))
            .collect();
        Generator {
            recipe: self,
            centers,
            directions: self.directions(clusters),
        }
    }

    #[cfg(test)]
    pub(crate) fn stored(self, count: usize) -> Vectors {
        let generator = self.generator();
        (0..count as u64).map(|i| generator.row(i)).collect()
    }

    #[cfg(test)]
    pub(crate) fn queries(self, count: usize) -> Vectors {
        let generator = self.generator();
        (0..count as u64).map(|i| generator.query(i)).collect()
    }

    /// For each cluster its own directions, followed by the shared ones; empty if vectors differ in all directions.
    fn directions(&self, clusters: u64) -> Vec<Vec<Vec<f32>>> {
        let shared = self.rank / 2;
        let rows = |set: u64, count: usize| {
            let first = DIRECTIONS + (set << 20);
            (first..first + count as u64)
                .map(|i| Stream::of(self.seed, i).numbers(self))
                .collect()
        };
        let own = (0..clusters).map(|cluster| rows(cluster, self.rank - shared));
        if self.rank == 0 {
            Vec::new()
        } else {
            own.chain([rows(clusters, shared)]).collect()
        }
    }
}

/// SplitMix64: a random generator with the same output on every machine and in every version.
struct Stream(u64);

impl Stream {
    fn of(seed: u64, number: u64) -> Self {
        let mut seeds = Self(seed);
        Self(seeds.next() ^ number.wrapping_mul(0xD134_2543_DE82_EF95))
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Nearly normally distributed with variance 1: the sum of four uniform numbers.
    fn bell(&mut self) -> f32 {
        let z = self.next();
        let quarters = (0..4).map(|i| ((z >> (16 * i)) & 0xFFFF) as f32 + 0.5);
        (quarters.sum::<f32>() / 65_536.0 - 2.0) * 3f32.sqrt()
    }

    fn numbers(&mut self, recipe: &Recipe) -> Vec<f32> {
        (0..recipe.dimension).map(|_| self.bell()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECIPE: Recipe = Recipe {
        dimension: 64,
        clusters: 5,
        spread: 0.5,
        rank: 0,
        seed: 7,
    };

    fn dot(a: &[f32], b: &[f32]) -> f32 {
        a.iter().zip(b).map(|(a, b)| a * b).sum()
    }

    #[test]
    fn rows_depend_on_seed_and_number_alone() {
        for rank in [0, 8] {
            let recipe = Recipe { rank, ..RECIPE };
            assert_eq!(recipe.stored(20).numbers[..], recipe.stored(50).numbers[..20 * 64]);
        }
        let few = RECIPE.stored(20);
        assert_ne!(RECIPE.queries(20), few);
        assert_ne!(Recipe { seed: 8, ..RECIPE }.stored(20), few);
        // This file must not change them, or old measurements cannot be repeated.
        assert_eq!(Stream::of(7, 3).next(), 0x100D_3DB9_B776_9042);
    }

    #[test]
    fn clusters_overlap_in_few_directions() {
        const ROWS: usize = 1_000;
        let stored = Recipe {
            clusters: 100,
            rank: 16,
            spread: 2.0,
            ..RECIPE
        }
        .stored(ROWS);
        let score = |i: usize, j: usize| dot(stored.row(i), stored.row(j));
        let nearest = |i| {
            (0..ROWS)
                .filter(|j| *j != i)
                .max_by(|a, b| score(i, *a).total_cmp(&score(i, *b)))
        };
        let elsewhere = (0..200)
            .filter(|i| nearest(*i).is_some_and(|j| j % 100 != i % 100))
            .count();
        assert!(
            (40..170).contains(&elsewhere),
            "{elsewhere} of 200 have their nearest neighbor in another cluster"
        );
    }

    #[test]
    fn rows_have_unit_length_and_neighbors_in_their_cluster() {
        let stored = RECIPE.stored(100);
        for i in 0..100 {
            assert!((dot(stored.row(i), stored.row(i)) - 1.0).abs() < 1e-5);
        }
        let mean = |distance: usize| {
            (0..50)
                .map(|i| dot(stored.row(i), stored.row(i + distance)))
                .sum::<f32>()
                / 50.0
        };
        assert!(
            (mean(5) - 0.8).abs() < 0.05,
            "1 / (1 + 0.5²) in one cluster: {}",
            mean(5)
        );
        assert!(mean(1).abs() < 0.2, "nothing in common between two: {}", mean(1));
    }
}
