//! The output of `--explain`: the parts of each hit's score, and the work of each step.

use omma_cli_common::text::{duration_from_proto, format_duration, format_thousands};
use omma_client::proto::{Hit, SearchResponse, SearchStep, TermScore};
use omma_terminal::table::{Column, Table};

/// Formats the scores and the steps as tables, each after a blank line. Returns an empty string without `--explain`.
pub(super) fn render(response: &SearchResponse) -> String {
    let mut text = String::new();
    if response.hits.iter().any(|hit| hit.explanation.is_some()) {
        text += &format!("\n{}", score_table(&response.hits));
    }
    if !response.steps.is_empty() {
        text += &format!("\n{}", step_table(&response.steps));
    }
    text
}

fn score_table(hits: &[Hit]) -> String {
    let mut table = Table::new(&[
        Column::left("id"),
        Column::right("score"),
        Column::right("semantic"),
        Column::right("keywords"),
        Column::left("boosts"),
        Column::left("bm25"),
    ]);
    for hit in hits {
        let Some(explanation) = &hit.explanation else { continue };
        let boosts: Vec<String> = explanation.boosts.iter().map(|boost| format!("{boost:+.4}")).collect();
        let terms: Vec<String> = explanation.terms.iter().map(format_term).collect();
        table.add_row([
            hit.id.clone(),
            format!("{:.4}", hit.score),
            format!("{:.4}", explanation.semantic),
            format!("{:+.4}", explanation.keywords),
            boosts.join(" "),
            terms.join(", "),
        ]);
    }
    table.without_empty_columns().render()
}

fn format_term(term: &TermScore) -> String {
    format!(
        "{}:{} {:.2} (idf {:.2})",
        term.attribute, term.term, term.score, term.idf
    )
}

fn step_table(steps: &[SearchStep]) -> String {
    let mut table = Table::new(&[Column::left("step"), Column::right("time"), Column::left("counters")]);
    for step in steps {
        let counters: Vec<String> = step
            .counters
            .iter()
            .map(|(name, count)| format!("{name}={}", format_thousands(*count)))
            .collect();
        let duration = format_duration(duration_from_proto(step.duration.as_ref()));
        table.add_row([step.name.clone(), duration, counters.join(" ")]);
    }
    table.render()
}
