//! Tries each method on images and on classes that it has not learned from, and fits the best one to all.

use crate::fit::{Method, Projection, Scatter};
use crate::quality::{HeldBack, Quality};

/// The fewest classes and images that [`learn`] has a use for.
pub const MIN_CLASSES: usize = 2;
/// See [`MIN_CLASSES`].
pub const MIN_IMAGES: usize = 40;
/// See [`Scatter::whitening`].
const SHRINKAGES: [f32; 3] = [0.05, 0.5, 3.0];
/// A smaller gain of mean average precision may be chance, and is not worth another index.
const MIN_GAIN: f32 = 0.01;

/// How well a method did. A figure is `None` if there are too few images or classes for it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Evaluation {
    /// `None`: the embeddings as they are.
    pub method: Option<Method>,
    /// On other images of the classes that it has learned from.
    pub known_classes: Option<Quality>,
    /// On other classes.
    pub new_classes: Option<Quality>,
    shrinkage: f32,
}

/// The method that is better than the embeddings as they are.
#[derive(Debug, Clone, PartialEq)]
pub struct Chosen {
    /// How it did.
    pub trial: Evaluation,
    /// The centre, then the rows of the matrix.
    pub numbers: Vec<f32>,
}

/// The result of [`learn`].
#[derive(Debug, Clone, PartialEq)]
pub struct Learned {
    /// That of the embeddings as they are, then the best one of each method.
    pub evaluations: Vec<Evaluation>,
    /// `None` if no method is better.
    pub chosen: Option<Chosen>,
}

type Class<'a> = Vec<&'a [f32]>;

/// Learns from the embeddings of each class, of which there are at least two. Classes and images should be in no telling order. Unless
/// these are `all_classes` that there will be, a method must not be worse on new ones.
pub fn learn(classes: &[Vec<Vec<f32>>], all_classes: bool) -> Learned {
    let classes: Vec<Class> = classes
        .iter()
        .map(|class| class.iter().map(Vec::as_slice).collect())
        .collect();
    let (first, second): (Vec<Class>, Vec<Class>) = classes.iter().map(|class| halves(class)).unzip();
    let (of_known, (first_classes, second_classes)) = (qualities(&first, &second), halves(&classes));
    let of_new = qualities(&first_classes, &second_classes);
    let trial = |((method, shrinkage), (known_classes, new_classes))| Evaluation {
        method,
        known_classes,
        new_classes,
        shrinkage,
    };
    let all: Vec<Evaluation> = settings().zip(of_known.into_iter().zip(of_new)).map(trial).collect();
    let merit = |trial: &Evaluation| merit(trial, &all[0], all_classes);
    let best = |of: &dyn Fn(&Evaluation) -> bool| {
        all.iter()
            .filter(|trial| of(trial))
            .max_by(|a, b| merit(a).partial_cmp(&merit(b)).unwrap_or(std::cmp::Ordering::Equal))
            .copied()
    };
    let methods = [None, Some(Method::Whitening), Some(Method::Lda)];
    let evaluations = methods
        .iter()
        .filter_map(|method| best(&|trial| trial.method == *method))
        .collect();
    let chosen = best(&|trial| merit(trial).0).and_then(|trial| {
        let scatter = Scatter::of(&classes)?;
        let whitening = scatter.whitening(trial.shrinkage)?;
        let projection = if trial.method == Some(Method::Lda) {
            scatter.lda(&whitening)?
        } else {
            whitening
        };
        Some(Chosen {
            trial,
            numbers: projection.numbers(),
        })
    });
    Learned { evaluations, chosen }
}

/// Whether a trial is better than that of the embeddings as they were `before`, and its mean gain where it counts.
fn merit(trial: &Evaluation, before: &Evaluation, all_classes: bool) -> (bool, f32) {
    let precision = |quality: Option<Quality>| quality.map_or(0.0, |quality| quality.mean_average_precision);
    let known = before
        .known_classes
        .map(|_| precision(trial.known_classes) - precision(before.known_classes));
    let new = before
        .new_classes
        .map(|_| precision(trial.new_classes) - precision(before.new_classes));
    // Without a trial on new classes, nothing shows that the analysis does not harm them.
    let may_harm = !all_classes && new.is_none() && trial.method == Some(Method::Lda);
    let gains: Vec<f32> = known
        .into_iter()
        .chain(new.filter(|_| !all_classes || known.is_none()))
        .collect();
    let mean = gains.iter().sum::<f32>() / gains.len().max(1) as f32;
    (
        !may_harm && mean >= MIN_GAIN && gains.iter().all(|gain| *gain >= 0.0),
        mean,
    )
}

/// The first half is not the smaller one.
fn halves<T: Clone>(all: &[T]) -> (Vec<T>, Vec<T>) {
    let (first, second) = all.split_at(all.len().div_ceil(2));
    (first.to_vec(), second.to_vec())
}

/// Each method with each shrinkage, after no method.
fn settings() -> impl Iterator<Item = (Option<Method>, f32)> {
    let both = |shrinkage| [(Some(Method::Whitening), shrinkage), (Some(Method::Lda), shrinkage)];
    std::iter::once((None, 0.0)).chain(SHRINKAGES.into_iter().flat_map(both))
}

/// The quality of each of the [`settings`].
fn qualities(learned_from: &[Class], held_back: &[Class]) -> Vec<Option<Quality>> {
    let Some((held, scatter)) = HeldBack::of(held_back).zip(Scatter::of(learned_from)) else {
        return settings().map(|_| None).collect();
    };
    let quality = |projection: &Projection| held.quality(&projection.apply(&held.embeddings));
    let both = |shrinkage| {
        let whitening = scatter.whitening(shrinkage);
        let lda = whitening.as_ref().and_then(|whitening| scatter.lda(whitening));
        [whitening, lda].map(|projection| projection.as_ref().map(quality))
    };
    std::iter::once(Some(held.quality(&held.embeddings)))
        .chain(SHRINKAGES.into_iter().flat_map(both))
        .collect()
}
