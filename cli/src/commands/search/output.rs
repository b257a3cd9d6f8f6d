//! Formats a search response as text.

use omma_cli_common::text::{duration_from_proto, format_duration};
use omma_client::proto::{SearchResponse, SearchTimings};

use super::{explanation, objects, result_set};
use crate::commands::{missing_counts, parsed_query};

/// Appends the response's facets, explanation, warnings and timings, and `advice`, to `body`, which shows the hits.
pub(super) fn render_text(response: &SearchResponse, body: String, advice: Option<String>) -> String {
    let mut out = body;
    out.push_str(&result_set::render(response));
    out.push_str(&explanation::render(response));
    out.push_str(&objects::render(&response.objects));

    if !response.unknown_words.is_empty() {
        let words = response.unknown_words.join(", ");
        out.push_str(&format!(
            "\nWords that the model does not know, and only keyword search can match: {words}.\n"
        ));
    }
    if let Some(advice) = advice {
        out.push_str(&format!("\n{advice}\n"));
    }

    if let Some(parsed_query) = &response.parsed_query {
        out.push_str(&parsed_query::explain(parsed_query));
    }
    for warning in missing_counts::warnings(&response.missing_counts) {
        out.push_str(&format!("\n{warning}\n"));
    }
    if let Some(timings) = &response.timings {
        out.push_str(&format!("\n{}\n", format_timings(timings)));
    }
    if let Some(coverage) = &response.coverage
        && coverage.successful_groups < coverage.total_groups
    {
        let successful_groups = coverage.successful_groups;
        let total = coverage.total_groups;
        out.push_str(&format!(
            "Partial: {successful_groups} of {total} shard groups responded.\n"
        ));
        for failure in &coverage.failures {
            out.push_str(&format!("  group {}: {}\n", failure.group_id, failure.message));
        }
    }
    out
}

/// Formats the total latency and its breakdown on one line. Steps with zero duration are omitted.
fn format_timings(timings: &SearchTimings) -> String {
    let format_step = |name: &str, value: &Option<prost_types::Duration>| {
        let elapsed = duration_from_proto(value.as_ref());
        (!elapsed.is_zero()).then(|| format!("{name} {}", format_duration(elapsed)))
    };
    let join_steps = |steps: &[Option<String>], prefix: &str, suffix: &str| {
        let steps = steps.iter().flatten().cloned().collect::<Vec<_>>().join(", ");
        if steps.is_empty() {
            steps
        } else {
            format!("{prefix}{steps}{suffix}")
        }
    };

    let encode_steps = [
        format_step("decode", &timings.decode),
        format_step("wait", &timings.encode_queue),
        format_step("model", &timings.inference),
    ];
    let encode = format_step("encode", &timings.encode).map(|text| text + &join_steps(&encode_steps, " (", ")"));
    let steps = join_steps(
        &[
            encode,
            format_step("shard groups", &timings.fan_out),
            format_step("merge", &timings.merge),
            format_step("verification", &timings.rerank),
        ],
        ": ",
        "",
    );
    format!(
        "Took {}{steps}.",
        format_duration(duration_from_proto(timings.total.as_ref()))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_with_zero_duration_are_omitted() {
        let ms = |n: i32| {
            Some(prost_types::Duration {
                seconds: 0,
                nanos: n * 1_000_000,
            })
        };
        let timings = SearchTimings {
            total: ms(12),
            encode: ms(10),
            inference: ms(9),
            fan_out: ms(2),
            ..SearchTimings::default()
        };
        let text = format_timings(&timings);
        assert_eq!(
            text,
            "Took 12.0 ms: encode 10.0 ms (model 9.00 ms), shard groups 2.00 ms."
        );
    }
}
