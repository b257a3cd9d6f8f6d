//! Formats the results of a measurement.

use omma_client::proto::WeightedField;
use serde_json::{Map, Value, json};

use super::measure::Quality;
use super::run::{Outcome, QueryResult, Variant};
use crate::table::Table;

const LEARNED: &str = "This was learned from labels. On the images that it has learned from, its figures are far too high.\n\
                       Measure it with other images, or run `omma learn --dry-run`, which holds some back.";

pub(super) fn as_json(side: &Variant, outcome: &Outcome) -> Value {
    let quality = |(queries, quality): (usize, Quality)| {
        json!({
            "queries": queries,
            "precision": quality.precision,
            "recall": quality.recall,
            "mean_average_precision": quality.average_precision,
        })
    };
    let classes: Map<_, _> = outcome
        .means
        .by_class()
        .map(|(class, means)| (class.to_owned(), quality(means)))
        .collect();
    let worst = |judged: &QueryResult| {
        let average_precision = judged.quality.average_precision;
        json!({ "id": judged.id, "class": judged.class, "average_precision": average_precision })
    };
    let field = |field: &WeightedField| json!({ "name": field.name, "weight": field.weight.unwrap_or(1.0) });
    json!({
        "collection": side.collection,
        "fields": side.fields.iter().map(field).collect::<Vec<_>>(),
        "learned_fields": outcome.learned,
        "warning": (!outcome.learned.is_empty()).then_some(LEARNED),
        "accuracy": side.accuracy,
        "images": outcome.images,
        "all": quality(outcome.means.all()),
        "classes": classes,
        "worst": outcome.worst.iter().map(worst).collect::<Vec<_>>(),
    })
}

/// A row for each class and side, the worst class first, and the same for all classes together.
pub(super) fn as_table(sides: &[Variant], outcomes: &[Outcome], k: usize) -> String {
    let mut table = Table::new(&[
        "class",
        "searched",
        ">queries",
        ">precision",
        ">recall",
        ">average precision",
    ]);
    let mut classes: Vec<_> = outcomes[0].means.by_class().collect();
    classes.sort_by(|(_, (_, a)), (_, (_, b))| a.average_precision.total_cmp(&b.average_precision));
    for class in classes.into_iter().map(|(class, _)| Some(class)).chain([None]) {
        for (side, Outcome { means, learned, .. }) in sides.iter().zip(outcomes) {
            let mean = class.map_or_else(|| Some(means.all()), |class| means.of_class(class));
            let (
                queries,
                Quality {
                    precision,
                    recall,
                    average_precision,
                },
            ) = mean.unwrap_or_default();
            let figure = |share: f64| {
                if queries == 0 {
                    "–".to_owned()
                } else {
                    format!("{share:.3}")
                }
            };
            let name = format!("{}{}", side.name, if learned.is_empty() { "" } else { " (!)" });
            let first = [class.unwrap_or("all").to_owned(), name, queries.to_string()];
            table.row(
                first
                    .into_iter()
                    .chain([precision, recall, average_precision].map(figure)),
            );
        }
    }
    let warning = outcomes
        .iter()
        .any(|outcome| !outcome.learned.is_empty())
        .then(|| format!("\n(!) {LEARNED}\n"));
    format!(
        "Precision and recall are of the first {k} hits.\n{}{}",
        table.render(),
        warning.unwrap_or_default()
    )
}
