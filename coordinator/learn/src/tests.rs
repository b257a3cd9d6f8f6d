//! Learning from made-up embeddings, whose best projection is known.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{Method, learn};

const DIMENSION: usize = 40;

/// Classes that differ in all dimensions. Images of a class differ by `noise` in these, and by `nuisance` in the first five.
fn classes(count: usize, size: usize, noise: f32, nuisance: f32) -> Vec<Vec<Vec<f32>>> {
    let mut rng = SmallRng::seed_from_u64(50);
    let mut class = |_| {
        let centre: Vec<f32> = (0..DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect();
        let mut image = |_| {
            let spread = |i: usize| if i < 5 { nuisance } else { noise };
            let numbers: Vec<f32> = (0..DIMENSION)
                .map(|i| centre[i] + spread(i) * rng.random_range(-1.0..1.0))
                .collect();
            let length = numbers.iter().map(|x| x * x).sum::<f32>().sqrt();
            numbers.iter().map(|x| x / length).collect()
        };
        (0..size).map(&mut image).collect()
    };
    (0..count).map(&mut class).collect()
}

#[test]
fn what_differs_within_classes_is_ignored_afterwards_also_for_new_classes() {
    let chosen = learn(&classes(12, 30, 1.0, 9.0), false).chosen.unwrap();
    assert_eq!(
        (chosen.trial.method, chosen.numbers.len()),
        (Some(Method::Whitening), DIMENSION * (DIMENSION + 1))
    );
    assert!(
        chosen.trial.new_classes.unwrap().mean_average_precision > 0.9,
        "{:?}",
        chosen.trial
    );
}

#[test]
fn the_analysis_is_chosen_if_there_will_be_no_other_classes() {
    let learned = learn(&classes(8, 100, 2.5, 9.0), true);
    let chosen = learned.chosen.unwrap();
    assert_eq!(
        (chosen.trial.method, chosen.numbers.len()),
        (Some(Method::Lda), DIMENSION * 8)
    );
    assert_eq!(
        learned.evaluations.iter().map(|trial| trial.method).collect::<Vec<_>>(),
        [None, Some(Method::Whitening), Some(Method::Lda)]
    );
}

#[test]
fn nothing_is_chosen_that_is_not_better() {
    let (perfect, mut mixed) = (
        classes(10, 20, 0.1, 0.1),
        classes(1, 400, 5.0, 5.0).remove(0).into_iter(),
    );
    let by_chance: Vec<Vec<_>> = (0..10).map(|_| mixed.by_ref().take(40).collect()).collect();
    for classes in [perfect, by_chance, classes(10, 20, 0.0, 0.0), classes(2, 2, 1.0, 9.0)] {
        assert_eq!([true, false].map(|all| learn(&classes, all).chosen), [None, None]);
    }
}

#[test]
fn pairs_and_more_classes_than_dimensions_will_do() {
    let learned = learn(&classes(300, 2, 1.0, 9.0), false);
    assert!(
        learned
            .evaluations
            .iter()
            .all(|trial| trial.known_classes.is_none() && trial.new_classes.is_some())
    );
    assert!(learned.chosen.is_some());
}
