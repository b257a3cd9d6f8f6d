//! A random product catalog, and a brute-force ranking of it that shares no code with the servers.

use std::collections::BTreeMap;

use omma_client::attributes::{boolean, float, integer, numbers, string, timestamp};
use omma_client::image_from_embedding;
use omma_integration_tests::vectors::unit_vector;
use omma_proto::v1::{Boost, NewImage};
use prost_types::Timestamp;
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::json;

pub(super) const DIMENSION: usize = 8;
pub(super) const MIN_SCORE: f64 = 0.1;
/// Bounds the rounding error of a score.
pub(super) const TOLERANCE: f64 = 1e-5;
const ITEM_COUNT: usize = 250;
const SECONDS_PER_DAY: i64 = 86_400;

/// One image of a product.
pub(super) struct Item {
    pub(super) id: String,
    embedding: Vec<f32>,
    pub(super) product: i64,
    pub(super) brand: String,
    pub(super) sizes: [f64; 2],
    pub(super) price: Option<i64>,
    is_sold_out: bool,
    sales: i64,
    /// The day on which the item was added, counted from 1970.
    day: i64,
}

/// Returns one boost of each kind.
pub(super) fn boosts() -> serde_json::Result<Vec<Boost>> {
    let half_life = 30 * SECONDS_PER_DAY;
    serde_json::from_value(json!([
        { "filter": "sold_out = true", "weight": -2 },
        { "value": { "attribute": "sales", "min": 10, "max": 900, "logarithmic": true }, "weight": 3 },
        { "time_decay": { "attribute": "added", "half_life": half_life, "origin": "1970-01-31" }, "weight": 1 },
        { "value_decay": { "attribute": "price", "origin": 20, "half_distance": 5 } },
    ]))
}

impl Item {
    fn random(number: usize, rng: &mut StdRng) -> Self {
        Self {
            id: number.to_string(),
            embedding: unit_vector(rng, DIMENSION),
            product: rng.random_range(0..80),
            brand: format!("brand {}", rng.random_range(0..7)),
            sizes: std::array::from_fn(|_| f64::from(rng.random_range(16_u8..22)) / 2.0),
            price: rng.random_bool(0.9).then(|| rng.random_range(1..40)),
            is_sold_out: rng.random_bool(0.3),
            sales: rng.random_range(0..1000),
            day: rng.random_range(0..200),
        }
    }

    pub(super) fn to_image(&self) -> NewImage {
        let added = Timestamp {
            seconds: self.day * SECONDS_PER_DAY,
            nanos: 0,
        };
        let mut attributes = BTreeMap::from([
            ("product".to_owned(), integer(self.product)),
            ("brand".to_owned(), string(&self.brand)),
            ("sizes".to_owned(), numbers(self.sizes)),
            ("sold_out".to_owned(), boolean(self.is_sold_out)),
            ("sales".to_owned(), integer(self.sales)),
            ("added".to_owned(), timestamp(added)),
        ]);
        if let Some(price) = self.price {
            // Equal prices occur with both numeric types.
            let value = if self.day < 100 {
                integer(price)
            } else {
                float(price as f64)
            };
            attributes.insert("price".to_owned(), value);
        }
        NewImage {
            attributes,
            ..image_from_embedding(self.id.clone(), self.embedding.clone())
        }
    }

    pub(super) fn similarity(&self, query: &[f32]) -> f64 {
        self.embedding.iter().zip(query).map(|(a, b)| f64::from(a * b)).sum()
    }

    /// Returns the contribution of each of the [`boosts`]. Without calibration, a weight of 1 adds 0.1 to the score.
    pub(super) fn contributions(&self) -> [f64; 4] {
        let decay = |distance: i64, half_distance: f64| 0.5_f64.powf(distance.abs() as f64 / half_distance);
        [
            if self.is_sold_out { -0.2 } else { 0.0 },
            0.3 * ((self.sales.clamp(10, 900) - 10) as f64).ln_1p() / 890.0_f64.ln_1p(),
            0.1 * decay(self.day - 30, 30.0),
            0.03 * self.price.map_or(0.0, |price| decay(price - 20, 5.0)),
        ]
    }

    pub(super) fn score(&self, query: &[f32]) -> f64 {
        self.similarity(query) + self.contributions().iter().sum::<f64>()
    }
}

/// Generates items, in descending order of their boosted scores. Omits those whose rank would depend on rounding.
pub(super) fn ranked_items(query: &[f32], rng: &mut StdRng) -> Vec<Item> {
    let mut items: Vec<_> = (0..ITEM_COUNT).map(|number| Item::random(number, rng)).collect();
    items.retain(|item| (item.similarity(query) - MIN_SCORE).abs() > TOLERANCE);
    items.sort_by(|a, b| b.score(query).total_cmp(&a.score(query)));
    items.dedup_by(|a, b| (a.score(query) - b.score(query)).abs() < 2.0 * TOLERANCE);
    items
}

/// Returns the ranked items that reach [`MIN_SCORE`] before boosting, with at most `group_size` for each product.
pub(super) fn expected_hits<'a>(items: &'a [Item], query: &[f32], group_size: Option<u32>) -> Vec<&'a Item> {
    let mut counts = BTreeMap::<i64, u32>::new();
    let mut hits = Vec::new();
    for item in items.iter().filter(|item| item.similarity(query) >= MIN_SCORE) {
        let count = counts.entry(item.product).or_default();
        *count += 1;
        if group_size.is_none_or(|group_size| *count <= group_size) {
            hits.push(item);
        }
    }
    hits
}
