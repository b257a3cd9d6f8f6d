//! Maximal marginal relevance (Carbonell and Goldstein, 1998).

use crate::{columns, products};

/// The positions of up to `k` candidates, in the order of their choice. `scores` descend. With a `diversity` of 0 these are the first
/// ones; with 1, each is the one that is least like those before it.
pub fn diverse(scores: &[f32], embeddings: &[Vec<f32>], k: usize, diversity: f32) -> Vec<usize> {
    let all = columns(embeddings);
    let likeness = products(&all, &all);
    // The scores of words vary far less than those between pictures, so both get the same range.
    let (score, like) = (to_unit_range(scores), to_unit_range(likeness.as_slice()));
    let mut left: Vec<(usize, f32)> = (0..scores.len()).map(|candidate| (candidate, 0.0)).collect();
    let gain = |(candidate, nearest): (usize, f32)| (1.0 - diversity) * score(scores[candidate]) - diversity * nearest;
    let choose = || {
        let best = (0..left.len())
            .rev()
            .max_by(|a, b| gain(left[*a]).total_cmp(&gain(left[*b])))?;
        let (chosen, _) = left.remove(best);
        left.iter_mut()
            .for_each(|(other, nearest)| *nearest = nearest.max(like(likeness[(*other, chosen)])));
        Some(chosen)
    };
    std::iter::from_fn(choose).take(k).collect()
}

/// Maps the least of the numbers to 0, and the greatest to 1.
fn to_unit_range(numbers: &[f32]) -> impl Fn(f32) -> f32 + use<> {
    let (least, most) = numbers
        .iter()
        .fold((f32::MAX, f32::MIN), |(least, most), x| (least.min(*x), most.max(*x)));
    move |number| (number - least) / (most - least).max(1e-6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_hit_gives_way_whatever_the_range_of_the_scores() {
        let embeddings = [vec![1.0, 0.0], vec![1.0, 0.0], vec![0.6, 0.8], vec![0.0, 1.0]];
        for scores in [[0.9, 0.89, 0.8, 0.2], [0.109, 0.1089, 0.108, 0.102]] {
            assert_eq!(diverse(&scores, &embeddings, 9, 0.0), [0, 1, 2, 3]);
            assert_eq!(diverse(&scores, &embeddings, 2, 0.5), [0, 2]);
            assert_eq!(diverse(&scores, &embeddings, 3, 1.0), [0, 3, 2]);
        }
        assert!(diverse(&[], &[], 3, 0.5).is_empty());
    }
}
