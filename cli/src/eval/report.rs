//! Formats the results of a measurement.

use omma_client::proto::WeightedField;
use serde_json::{Map, Value, json};

use super::measure::Quality;
use super::run::{Outcome, QueryResult, Variant};
use crate::table::Table;

pub(super) fn as_json(side: &Variant, outcome: &Outcome) -> Value {
    let quality = |(queries, quality): (usize, Quality)| {
        json!({
            "queries": queries,
            "precision": quality.precision,
            "recall": quality.recall,
            "mean_average_precision": quality.average_precision,
        })
    };
    let classes: Map<_, _> =
        outcome.means.by_class().map(|(class, means)| (class.to_owned(), quality(means))).collect();
    let worst = |judged: &QueryResult| {
        let average_precision = judged.quality.average_precision;
        json!({ "id": judged.id, "class": judged.class, "average_precision": average_precision })
    };
    let field = |field: &WeightedField| json!({ "name": field.name, "weight": field.weight.unwrap_or(1.0) });
    json!({
        "collection": side.collection,
        "fields": side.fields.iter().map(field).collect::<Vec<_>>(),
        "accuracy": side.accuracy,
        "images": outcome.images,
        "all": quality(outcome.means.all()),
        "classes": classes,
        "worst": outcome.worst.iter().map(worst).collect::<Vec<_>>(),
    })
}

/// The figures of each class, and those of each side if there are several.
pub(super) fn as_tables(sides: &[Variant], outcomes: &[Outcome], k: usize) -> String {
    if sides.len() == 1 {
        return as_table(outcomes, k);
    }
    let mut table = Table::new(&["all classes", ">queries", ">precision", ">recall", ">average precision"]);
    for (side, outcome) in sides.iter().zip(outcomes) {
        let (queries, Quality { precision, recall, average_precision }) = outcome.means.all();
        let figures = [precision, recall, average_precision].map(|figure| format!("{figure:.3}"));
        table.row([side.name.clone(), queries.to_string()].into_iter().chain(figures));
    }
    let names: Vec<_> = sides.iter().map(|side| side.name.as_str()).collect();
    format!("{}\n\n{}\n{}", names.join(" / "), as_table(outcomes, k), table.render())
}

/// A row for each class, the worst first, and one for all.
fn as_table(outcomes: &[Outcome], k: usize) -> String {
    let mut table = Table::new(&["class", ">queries", ">precision", ">recall", ">average precision"]);
    let mut row = |class: &str, means: Vec<Option<(usize, Quality)>>| {
        let cell = |of: fn(&Quality) -> f64| {
            let one = |mean: &Option<(usize, Quality)>| {
                mean.as_ref().map_or_else(|| "–".to_owned(), |(_, quality)| format!("{:.3}", of(quality)))
            };
            means.iter().map(one).collect::<Vec<_>>().join(" / ")
        };
        let queries = means.iter().flatten().next().map_or(0, |(queries, _)| *queries);
        let cells = [cell(|q| q.precision), cell(|q| q.recall), cell(|q| q.average_precision)];
        table.row([class.to_owned(), queries.to_string()].into_iter().chain(cells));
    };
    let mut classes: Vec<_> = outcomes[0].means.by_class().collect();
    classes.sort_by(|(_, (_, a)), (_, (_, b))| a.average_precision.total_cmp(&b.average_precision));
    for (class, _) in classes {
        row(class, outcomes.iter().map(|outcome| outcome.means.of_class(class)).collect());
    }
    row("all", outcomes.iter().map(|outcome| Some(outcome.means.all())).collect());
    format!("Precision and recall are of the first {k} hits.\n{}", table.render())
}
