//! Generates clustered unit vectors that resemble image embeddings.
//!
//! The vectors of a cluster vary along a few directions, and half of these directions are shared by all clusters. The
//! clusters overlap, because any index has perfect recall on well-separated data.
//!
//! Each row depends only on the seed and its index, so adding rows or queries does not change existing ones.

use clap::Args;
use omma_common::vector::normalize;

#[cfg(test)]
use crate::vectors::Vectors;

/// Parameters of generated vectors.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct GeneratorConfig {
    /// Dimension of generated vectors.
    #[arg(long, value_name = "N", default_value_t = 256)]
    pub(crate) dimension: usize,
    /// Number of clusters of generated vectors.
    #[arg(long, value_name = "N", default_value_t = 300)]
    pub(crate) clusters: usize,
    /// Distance of a generated vector from its cluster's center, relative to the center's norm. Clusters start to
    /// overlap at about 1.
    #[arg(long, value_name = "LENGTH", default_value_t = 2.0)]
    pub(crate) spread: f32,
    /// Number of directions in which vectors differ from their cluster's center, or 0 for all. Half of them are shared
    /// by all clusters, as in real embeddings.
    #[arg(long, value_name = "N", default_value_t = 32)]
    pub(crate) rank: usize,
    /// Seed of generated vectors. The same seed gives the same vectors.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
}

// Every generated vector has its own stream of random numbers, which is identified by an integer. Row `i` uses stream
// `i`. The streams of cluster centers, queries and directions start at these offsets, so that they never overlap.
const CENTER_OFFSET: u64 = 1 << 62;
const QUERY_OFFSET: u64 = 1 << 61;
const DIRECTION_OFFSET: u64 = 1 << 60;
/// The number of random streams that are reserved for each set of directions.
const STREAMS_PER_SET: u64 = 1 << 20;
/// The amount of isotropic noise, as a fraction of the spread.
const NOISE_FRACTION: f32 = 0.1;

/// Generates any row on demand.
#[derive(Debug, Clone)]
pub(crate) struct Generator {
    config: GeneratorConfig,
    centers: Vec<Vec<f32>>,
    /// One set of directions per cluster, followed by the set that all clusters share.
    directions: Vec<Vec<Vec<f32>>>,
}

impl Generator {
    pub(crate) fn dimension(&self) -> usize {
        self.config.dimension
    }

    /// Generates one unit vector: its cluster's center, plus noise, plus a random offset along each direction.
    pub(crate) fn row(&self, index: u64) -> Vec<f32> {
        let GeneratorConfig {
            seed,
            spread,
            rank,
            dimension,
            ..
        } = self.config;
        let mut rng = SplitMix64::new(seed, index);
        let cluster = (index % self.centers.len() as u64) as usize;
        let noise = if rank == 0 { spread } else { NOISE_FRACTION * spread };
        let mut row: Vec<f32> = self.centers[cluster].iter().map(|x| x + noise * rng.normal()).collect();

        let cluster_directions = self.directions.get(cluster).into_iter().flatten();
        let shared_directions = self.directions.last().into_iter().flatten();
        for direction in cluster_directions.chain(shared_directions) {
            let scale = spread * rng.normal() / (rank as f32).sqrt();
            for (x, y) in row.iter_mut().zip(direction) {
                *x += scale * y;
            }
        }

        // A zero vector cannot be normalized. It practically never occurs, so any unit vector can replace it.
        if normalize(&mut row, dimension).is_err() {
            row.fill(0.0);
            row[0] = 1.0;
        }
        row
    }

    /// Generates a query vector from the same distribution as the rows.
    pub(crate) fn query(&self, index: u64) -> Vec<f32> {
        self.row(QUERY_OFFSET + index)
    }
}

impl GeneratorConfig {
    pub(crate) fn generator(self) -> Generator {
        let clusters = self.clusters.max(1) as u64;
        let centers = (0..clusters)
            .map(|cluster| SplitMix64::new(self.seed, CENTER_OFFSET + cluster).normal_vector(&self))
            .collect();
        Generator {
            config: self,
            centers,
            directions: self.directions(clusters),
        }
    }

    #[cfg(test)]
    pub(crate) fn dataset(self, count: usize) -> Vectors {
        let generator = self.generator();
        (0..count as u64).map(|i| generator.row(i)).collect()
    }

    #[cfg(test)]
    pub(crate) fn queries(self, count: usize) -> Vectors {
        let generator = self.generator();
        (0..count as u64).map(|i| generator.query(i)).collect()
    }

    /// Returns one set of directions per cluster, followed by the shared set. Returns nothing if `rank` is 0.
    fn directions(&self, clusters: u64) -> Vec<Vec<Vec<f32>>> {
        let shared_count = self.rank / 2;
        let direction_set = |set: u64, count: usize| {
            let first_stream = DIRECTION_OFFSET + set * STREAMS_PER_SET;
            (first_stream..first_stream + count as u64)
                .map(|i| SplitMix64::new(self.seed, i).normal_vector(self))
                .collect()
        };
        let per_cluster = (0..clusters).map(|cluster| direction_set(cluster, self.rank - shared_count));
        if self.rank == 0 {
            Vec::new()
        } else {
            per_cluster.chain([direction_set(clusters, shared_count)]).collect()
        }
    }
}

/// SplitMix64: a random generator with the same output on every machine and in every version.
struct SplitMix64(u64);

impl SplitMix64 {
    /// Starts the random stream number `index` of `seed`.
    fn new(seed: u64, index: u64) -> Self {
        let mut seeds = Self(seed);
        Self(seeds.next() ^ index.wrapping_mul(0xD134_2543_DE82_EF95))
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns an approximately standard normal sample, computed as the sum of four uniform samples.
    fn normal(&mut self) -> f32 {
        // Split 64 random bits into four 16-bit samples. Scaled to 0..1, their sum has mean 2 and variance 1/3.
        let z = self.next();
        let uniforms = (0..4).map(|i| ((z >> (16 * i)) & 0xFFFF) as f32 + 0.5);
        (uniforms.sum::<f32>() / 65_536.0 - 2.0) * 3f32.sqrt()
    }

    fn normal_vector(&mut self, config: &GeneratorConfig) -> Vec<f32> {
        (0..config.dimension).map(|_| self.normal()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: GeneratorConfig = GeneratorConfig {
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
    fn rows_depend_only_on_seed_and_index() {
        for rank in [0, 8] {
            let config = GeneratorConfig { rank, ..CONFIG };
            assert_eq!(config.dataset(20).values[..], config.dataset(50).values[..20 * 64]);
        }
        let rows = CONFIG.dataset(20);
        assert_ne!(CONFIG.queries(20), rows);
        assert_ne!(GeneratorConfig { seed: 8, ..CONFIG }.dataset(20), rows);
        // The random stream must never change, or earlier measurements could not be reproduced.
        assert_eq!(SplitMix64::new(7, 3).next(), 0x100D_3DB9_B776_9042);
    }

    #[test]
    fn low_rank_clusters_overlap() {
        const ROWS: usize = 1_000;
        let dataset = GeneratorConfig {
            clusters: 100,
            rank: 16,
            spread: 2.0,
            ..CONFIG
        }
        .dataset(ROWS);
        let score = |i: usize, j: usize| dot(dataset.row(i), dataset.row(j));
        let nearest = |i| {
            (0..ROWS)
                .filter(|j| *j != i)
                .max_by(|a, b| score(i, *a).total_cmp(&score(i, *b)))
        };

        let cross_cluster_count = (0..200)
            .filter(|i| nearest(*i).is_some_and(|j| j % 100 != i % 100))
            .count();
        assert!(
            (40..170).contains(&cross_cluster_count),
            "{cross_cluster_count} of 200 have their nearest neighbor in another cluster"
        );
    }

    #[test]
    fn rows_have_unit_length_and_neighbors_in_their_cluster() {
        let dataset = CONFIG.dataset(100);
        for i in 0..100 {
            assert!((dot(dataset.row(i), dataset.row(i)) - 1.0).abs() < 1e-5);
        }

        // Rows are assigned to the 5 clusters in turn, so rows that are 5 apart share a cluster.
        let mean_score = |row_offset: usize| {
            (0..50)
                .map(|i| dot(dataset.row(i), dataset.row(i + row_offset)))
                .sum::<f32>()
                / 50.0
        };
        assert!(
            (mean_score(5) - 0.8).abs() < 0.05,
            "rows of one cluster should score about 1 / (1 + spread²): {}",
            mean_score(5)
        );
        assert!(
            mean_score(1).abs() < 0.2,
            "different clusters should be nearly orthogonal: {}",
            mean_score(1)
        );
    }
}
