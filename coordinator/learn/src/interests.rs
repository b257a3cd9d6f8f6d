//! Clusters what somebody likes, after Pal et al., "PinnerSage" (2020): the mean of boots and teapots is neither.

use crate::{columns, diverse, products};

/// A cluster of likes.
#[derive(Debug, Clone, PartialEq)]
pub struct Interest {
    /// The positions of its likes, ascending.
    pub likes: Vec<usize>,
    /// The sum of their embeddings.
    pub sum: Vec<f32>,
}

impl Interest {
    /// The mean score between its likes and those of `other`.
    fn likeness(&self, other: &Self) -> f32 {
        dot(&self.sum, &other.sum) / (self.likes.len() * other.likes.len()) as f32
    }

    fn join(mut self, other: Self) -> Self {
        self.likes.extend(other.likes);
        self.likes.sort_unstable();
        self.sum
            .iter_mut()
            .zip(other.sum)
            .for_each(|(sum, number)| *sum += number);
        self
    }
}

pub(crate) fn dot(a: &[f32], b: &[f32]) -> f32 {
    nalgebra::DVectorView::from(a).dot(&nalgebra::DVectorView::from(b))
}

/// The position of the embedding that is nearest to `to`, and its score; `None` if there are none.
pub fn nearest<'a>(embeddings: impl IntoIterator<Item = &'a [f32]>, to: &[f32]) -> Option<(usize, f32)> {
    embeddings
        .into_iter()
        .map(|one| dot(one, to))
        .enumerate()
        .max_by(|a, b| a.1.total_cmp(&b.1))
}

/// Joins the likes by Ward's method until `most` interests are left (at least 1), and further where they score `alike` with each
/// other. Too many interests do little harm, but too few do. The largest comes first, and of equal ones
/// that which is least like those before it.
pub fn interests(likes: &[Vec<f32>], most: usize, alike: Option<f32>) -> Vec<Interest> {
    let (all, count) = (columns(likes), likes.len());
    let scores = products(&all, &all);
    let pairs = (0..count).flat_map(|a| (a + 1..count).map(move |b| (b, a)));
    let mut distances: Vec<f32> = pairs.map(|pair| (2.0 - 2.0 * scores[pair]).max(0.0).sqrt()).collect();
    let single = |(like, sum): (usize, &Vec<f32>)| {
        Some(Interest {
            likes: vec![like],
            sum: sum.clone(),
        })
    };
    // Each step of the dendrogram adds a cluster. It is `None` if the step was not taken, or once it is a part of another one.
    let mut clusters: Vec<Option<Interest>> = likes.iter().enumerate().map(single).collect();
    for (taken, step) in kodama::linkage(&mut distances, count, kodama::Method::Ward)
        .steps()
        .iter()
        .enumerate()
    {
        let (a, b) = (step.cluster1, step.cluster2);
        let are_alike = |(a, b): (&Interest, &Interest)| alike.is_some_and(|alike| a.likeness(b) >= alike);
        let joins = count - taken > most || clusters[a].as_ref().zip(clusters[b].as_ref()).is_some_and(are_alike);
        let joined = joins
            .then(|| Some(clusters[a].take()?.join(clusters[b].take()?)))
            .flatten();
        clusters.push(joined);
    }
    let mut left: Vec<Interest> = clusters.into_iter().flatten().collect();
    left.sort_by_key(|interest| (std::cmp::Reverse(interest.likes.len()), interest.likes[0]));
    // Otherwise three likes of boots would have the first three turns.
    let of = |interest: &Interest| (interest.likes.len() as f32, likes[interest.likes[0]].clone());
    let (sizes, firsts): (Vec<f32>, Vec<Vec<f32>>) = left.iter().map(of).unzip();
    diverse(&sizes, &firsts, left.len(), 0.1)
        .into_iter()
        .map(|at| left[at].clone())
        .collect()
}

/// Whose turn it is, for ever: each gets turns in proportion to its weight, and the first one early (Sainte-Laguë, 1910).
pub fn turns(weights: &[usize]) -> impl Iterator<Item = usize> {
    let mut had = vec![0; weights.len()];
    std::iter::from_fn(move || {
        let claim = |one: usize| weights[one] as f64 / f64::from(2 * had[one] + 1);
        let next = (0..weights.len())
            .rev()
            .max_by(|a, b| claim(*a).total_cmp(&claim(*b)))?;
        had[next] += 1;
        Some(next)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(degrees: &[f32]) -> Vec<Vec<f32>> {
        degrees
            .iter()
            .map(|angle| vec![angle.to_radians().cos(), angle.to_radians().sin()])
            .collect()
    }

    #[test]
    fn unrelated_likes_stay_apart_as_long_as_there_is_room() {
        let likes = at(&[90.0, 0.0, 5.0, 95.0, 10.0, 200.0]);
        let of = |most, alike| {
            interests(&likes, most, alike)
                .into_iter()
                .map(|one| one.likes)
                .collect::<Vec<_>>()
        };
        assert_eq!(of(9, Some(0.9)), [vec![1, 2, 4], vec![0, 3], vec![5]]);
        assert_eq!(of(9, None)[..3], [[0], [5], [1]]);
        assert_eq!(of(3, None), of(9, Some(0.9)));
        assert_eq!((of(9, None).len(), of(1, Some(0.9)).len()), (6, 1));
        assert_eq!(
            (
                interests(&at(&[1.0]), 3, None).len(),
                interests(&at(&[1.0; 4]), 3, Some(0.5)).len()
            ),
            (1, 1)
        );
    }

    #[test]
    fn turns_follow_the_weights() {
        assert_eq!(
            turns(&[6, 3, 1]).take(10).collect::<Vec<_>>(),
            [0, 1, 0, 0, 1, 2, 0, 0, 1, 0]
        );
        assert_eq!(turns(&[1, 1, 1]).take(4).collect::<Vec<_>>(), [0, 1, 2, 0]);
        assert_eq!(turns(&[]).next(), None);
    }
}
