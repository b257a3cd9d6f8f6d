//! Measures the quality of rankings, given a class for each image. Pure.

use std::collections::{BTreeMap, HashMap};

/// The class of each image, by its id.
pub(crate) type Labels = HashMap<String, String>;

/// Quality of one ranking, or the mean of several. All values are from 0 to 1.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Quality {
    /// Share of the first k images that are of the query's class.
    pub(super) precision: f64,
    /// Share of all images of that class that are among the first k.
    pub(super) recall: f64,
    /// Precision at each image of that class, on average; those that are not found count as 0.
    pub(super) average_precision: f64,
}

/// Judges the ranking `found` for a query of a class that has `relevant` other images. Ignores images without a class,
/// because it is unknown whether they are right. `None` if there is nothing to find.
pub(super) fn judge<'a>(
    class: &str,
    found: impl Iterator<Item = &'a str>,
    labels: &Labels,
    relevant: usize,
    k: usize,
) -> Option<Quality> {
    let mut right = 0;
    let mut right_within_k = 0;
    let mut sum = 0.0;
    for (place, label) in (1..).zip(found.filter_map(|id| labels.get(id))) {
        if label == class {
            right += 1;
            right_within_k += usize::from(place <= k);
            sum += f64::from(right) / f64::from(place as u32);
        }
    }
    let all = relevant as f64;
    let quality = || Quality {
        precision: right_within_k as f64 / k as f64,
        recall: right_within_k as f64 / all,
        average_precision: sum / all,
    };
    (relevant > 0).then(quality)
}

/// The qualities of all queries, by class.
#[derive(Debug, Default)]
pub(super) struct Means(BTreeMap<String, Vec<Quality>>);

impl Means {
    pub(super) fn add(&mut self, class: &str, quality: Quality) {
        self.0.entry(class.to_owned()).or_default().push(quality);
    }

    /// The number of queries, and the mean over them.
    pub(super) fn all(&self) -> (usize, Quality) {
        mean(self.0.values().flatten())
    }

    /// As [`Means::all`], for each class.
    pub(super) fn by_class(&self) -> impl Iterator<Item = (&str, (usize, Quality))> {
        self.0.iter().map(|(class, all)| (class.as_str(), mean(all)))
    }

    /// As [`Means::all`], for one class.
    pub(super) fn of_class(&self, class: &str) -> Option<(usize, Quality)> {
        self.0.get(class).map(mean)
    }
}

fn mean<'a>(all: impl IntoIterator<Item = &'a Quality>) -> (usize, Quality) {
    let all: Vec<&Quality> = all.into_iter().collect();
    let mean = |of: fn(&Quality) -> f64| all.iter().map(|quality| of(quality)).sum::<f64>() / all.len().max(1) as f64;
    let precision = mean(|q| q.precision);
    let recall = mean(|q| q.recall);
    (
        all.len(),
        Quality {
            precision,
            recall,
            average_precision: mean(|q| q.average_precision),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ranking_is_judged_by_hand() {
        let labels: Labels = [("a", "cat"), ("b", "cat"), ("c", "dog"), ("d", "cat")]
            .map(|(id, c)| (id.into(), c.into()))
            .into();
        // "x" has no class.
        let found = ["x", "a", "c", "d"];
        let quality = judge("cat", found.into_iter(), &labels, 3, 2).unwrap();
        let close = |a: f64, b: f64| (a - b).abs() < 1e-9;
        assert!(
            close(quality.precision, 0.5) && close(quality.recall, 1.0 / 3.0),
            "{quality:?}"
        );
        assert!(close(quality.average_precision, (1.0 + 2.0 / 3.0) / 3.0), "{quality:?}");
        assert_eq!(judge("dog", found.into_iter(), &labels, 0, 2), None);

        let mut means = Means::default();
        means.add("cat", quality);
        means.add(
            "cat",
            Quality {
                precision: 0.0,
                recall: 0.0,
                average_precision: 0.0,
            },
        );
        means.add(
            "dog",
            Quality {
                precision: 1.0,
                recall: 1.0,
                average_precision: 1.0,
            },
        );
        let (queries, all) = means.all();
        assert!(queries == 3 && close(all.precision, 0.5), "{all:?}");
        assert_eq!(
            means.by_class().map(|(class, (n, _))| (class, n)).collect::<Vec<_>>(),
            [("cat", 2), ("dog", 1)]
        );
    }
}
