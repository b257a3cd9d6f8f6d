//! Divides places into clusters by Ward's method. The cells of a grid stand for the places in them, which bounds the work.

use std::collections::BTreeMap;

use super::{Point, squared_distance};

const CELLS: f32 = 32.0;
/// More names would crowd the map.
const MAX_CLUSTERS: usize = 32;

struct Part {
    members: Vec<usize>,
    centre: Point,
}

impl Part {
    fn of(members: Vec<usize>, places: &[Point]) -> Self {
        let centre = [0, 1].map(|side| members.iter().map(|at| places[*at][side]).sum::<f32>() / members.len() as f32);
        Self { members, centre }
    }

    /// By how much the squared distances to the centres grow if the two are joined.
    fn cost(&self, other: &Self) -> f32 {
        let (own, theirs) = (self.members.len() as f32, other.members.len() as f32);
        own * theirs / (own + theirs) * squared_distance(self.centre, other.centre)
    }
}

/// The cluster of each place in the unit square. They are numbered from the largest.
pub(super) fn of(places: &[Point]) -> Vec<usize> {
    let mut cells = BTreeMap::<_, Vec<usize>>::new();
    places.iter().enumerate().for_each(|(at, place)| {
        cells
            .entry(place.map(|side| (side * CELLS) as u8))
            .or_default()
            .push(at)
    });
    let mut clusters = Vec::from_iter(cells.into_values().map(|members| Part::of(members, places)));
    while clusters.len() > (places.len() / 2).isqrt().clamp(1, MAX_CLUSTERS) {
        let pairs = (0..clusters.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
        let costs = pairs.map(|(a, b)| (clusters[a].cost(&clusters[b]), a, b));
        let Some((_, a, b)) = costs.min_by(|x, y| x.0.total_cmp(&y.0)) else {
            break;
        };
        let members = [
            clusters.swap_remove(b).members,
            std::mem::take(&mut clusters[a].members),
        ]
        .concat();
        clusters[a] = Part::of(members, places);
    }
    clusters.sort_by_key(|cluster| std::cmp::Reverse(cluster.members.len()));
    let mut numbers = vec![0; places.len()];
    for (number, cluster) in clusters.iter().enumerate() {
        cluster.members.iter().for_each(|at| numbers[*at] = number);
    }
    numbers
}
