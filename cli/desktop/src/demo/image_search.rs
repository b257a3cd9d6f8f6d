//! Demonstrates search by image, with altered copies of stored images as queries.

use omma_cli_common::text::{duration_from_proto, format_duration};
use omma_client::{Omma, SearchOptions, query};
use omma_sync::SourceFile;
use omma_terminal::exit::CliError;
use omma_terminal::output::Output;
use omma_terminal::table::{Column, Table};
use serde_json::{Value, json};

use super::COLLECTION;
use super::transforms::{TRANSFORMS, UNSUPPORTED_FORMAT_NOTE};

/// The number of hits among which the original is looked for.
const TOP_K: u32 = 5;

/// Applies each transform to a different stored image, searches with the result, and prints the rank of the original.
/// Returns the results for `--json`.
pub(super) async fn search_altered_copies(
    omma: &Omma,
    stored_files: &[SourceFile],
    output: Output,
) -> Result<Vec<Value>, CliError> {
    let mut table = Table::new(&[
        Column::left("  query"),
        Column::right("rank"),
        Column::right("latency"),
        Column::left("original"),
    ]);
    let mut results = Vec::new();
    let indexes = evenly_spaced_indexes(stored_files.len(), TRANSFORMS.len());
    for (transform, index) in TRANSFORMS.iter().zip(indexes) {
        let original = &stored_files[index];
        let Some(copy) = transform.apply_to_file(&original.path).await else {
            continue;
        };
        let response = omma
            .search(COLLECTION, query::image(copy, TOP_K), &SearchOptions::default())
            .await?;

        let position = response.hits.iter().position(|hit| hit.id == original.id);
        let rank = position.map(|position| position + 1);
        let latency = duration_from_proto(response.timings.as_ref().and_then(|timings| timings.total.as_ref()));
        table.add_row([
            format!("  {}", transform.label),
            rank.map_or_else(|| format!("> {TOP_K}"), |rank| rank.to_string()),
            format_duration(latency),
            original.id.clone(),
        ]);
        results.push(json!({
            "original": original.id,
            "transform": transform.label,
            "rank": rank,
            "response": response,
        }));
    }

    let text = if results.is_empty() {
        UNSUPPORTED_FORMAT_NOTE.to_owned()
    } else {
        format!("finding the original of an altered copy\n{}", table.render())
    };
    output.print_status(format!("\nSearch by image: {text}"))?;
    Ok(results)
}

/// Divides `0..count` into up to `limit` equal ranges, and returns the index in the middle of each.
pub(super) fn evenly_spaced_indexes(count: usize, limit: usize) -> Vec<usize> {
    let range_count = limit.min(count);
    (0..range_count)
        .map(|i| (2 * i + 1) * count / (2 * range_count))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_are_evenly_spaced() {
        assert_eq!(evenly_spaced_indexes(100, 4), [12, 37, 62, 87]);
        assert_eq!(evenly_spaced_indexes(2, 8), [0, 1]);
        assert!(evenly_spaced_indexes(0, 8).is_empty());
        for count in 1..50 {
            let indexes = evenly_spaced_indexes(count, 8);
            assert!(
                indexes.windows(2).all(|pair| pair[0] < pair[1]) && indexes.iter().all(|&i| i < count),
                "{count}"
            );
        }
    }
}
