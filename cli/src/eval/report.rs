//! Formats the results of an evaluation.

use omma_client::proto::WeightedField;
use serde_json::{Map, Value, json};

use super::measure::Quality;
use super::run::{Outcome, QueryResult, Variant};
use crate::table::Table;

const TRAINING_SET_WARNING: &str = "This field was learned from labels, so its metrics are inflated on its training \
    images.\nEvaluate it on other images, or run `omma learn --dry-run`, which uses a held-out set.";

pub(super) fn render_json(variant: &Variant, outcome: &Outcome) -> Value {
    let quality = |(queries, quality): (usize, Quality)| {
        json!({
            "queries": queries,
            "precision": quality.precision,
            "recall": quality.recall,
            "mean_average_precision": quality.average_precision,
        })
    };
    let classes: Map<_, _> = outcome
        .metrics
        .by_class()
        .map(|(class, metrics)| (class.to_owned(), quality(metrics)))
        .collect();

    let worst = |result: &QueryResult| {
        let average_precision = result.quality.average_precision;
        json!({ "id": result.id, "class": result.class, "average_precision": average_precision })
    };
    let field = |field: &WeightedField| json!({ "name": field.name, "weight": field.weight.unwrap_or(1.0) });
    json!({
        "collection": variant.collection,
        "fields": variant.fields.iter().map(field).collect::<Vec<_>>(),
        "learned_fields": outcome.learned_fields,
        "warning": (!outcome.learned_fields.is_empty()).then_some(TRAINING_SET_WARNING),
        "accuracy": variant.accuracy,
        "images": outcome.image_count,
        "all": quality(outcome.metrics.overall()),
        "classes": classes,
        "worst": outcome.worst.iter().map(worst).collect::<Vec<_>>(),
    })
}

/// Renders one row per class and variant, worst class first, followed by the means over all classes.
pub(super) fn render_table(variants: &[Variant], outcomes: &[Outcome], k: usize) -> String {
    let mut table = Table::new(&[
        "class",
        "variant",
        ">queries",
        ">precision",
        ">recall",
        ">average precision",
    ]);
    let mut classes: Vec<_> = outcomes[0].metrics.by_class().collect();
    classes.sort_by(|(_, (_, a)), (_, (_, b))| a.average_precision.total_cmp(&b.average_precision));
    for class in classes.into_iter().map(|(class, _)| Some(class)).chain([None]) {
        for (
            variant,
            Outcome {
                metrics,
                learned_fields,
                ..
            },
        ) in variants.iter().zip(outcomes)
        {
            let mean = class.map_or_else(|| Some(metrics.overall()), |class| metrics.for_class(class));
            let (queries, quality) = mean.unwrap_or_default();
            let format_metric = |value: f64| {
                if queries == 0 {
                    "–".to_owned()
                } else {
                    format!("{value:.3}")
                }
            };
            let name = format!(
                "{}{}",
                variant.name,
                if learned_fields.is_empty() { "" } else { " (!)" }
            );
            table.row([
                class.unwrap_or("all").to_owned(),
                name,
                queries.to_string(),
                format_metric(quality.precision),
                format_metric(quality.recall),
                format_metric(quality.average_precision),
            ]);
        }
    }

    let warning = outcomes
        .iter()
        .any(|outcome| !outcome.learned_fields.is_empty())
        .then(|| format!("\n(!) {TRAINING_SET_WARNING}\n"));
    format!(
        "Precision and recall are computed over the top {k} hits.\n{}{}",
        table.render(),
        warning.unwrap_or_default()
    )
}
