//! Demonstrates search by image, with altered copies of stored images as queries.

use omma_client::proto::SearchResponse;
use omma_client::{Omma, SearchOptions, query};
use omma_sync::SourceFile;
use serde_json::{Value, json};

use super::transforms::{TRANSFORMS, Transform, open_image, thumbnail};
use crate::commands::search::format_timings;
use crate::exit::CliError;
use crate::output::{Output, print_note};
use crate::sheet::{Query, Row, Tile};
use crate::table::{Column, Table};
use crate::text::{duration_from_proto, format_duration};

/// The number of hits to show for each query.
pub(super) const TOP_K: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct SearchResults {
    /// One row for each query in the contact sheet, the demo's HTML report.
    pub(super) rows: Vec<Row>,
    /// One object for each query in the `--json` output.
    pub(super) json: Vec<Value>,
    /// The number of queries whose top hit was the original image.
    pub(super) top_rank_count: usize,
}

/// Applies each transform to a different stored image, searches with the result, and prints the hits.
pub(super) async fn search_altered_copies(
    omma: &Omma,
    collection: &str,
    stored_files: &[SourceFile],
    output: Output,
) -> Result<SearchResults, CliError> {
    let mut results = SearchResults::default();
    for (transform, i) in TRANSFORMS
        .iter()
        .zip(evenly_spaced_indexes(stored_files.len(), TRANSFORMS.len()))
    {
        let original = &stored_files[i];
        let Some((query, query_thumbnail)) = alter_image(original, transform).await else {
            print_note(format!(
                "omma: {} could not be altered for a query; skipped",
                original.id
            ));
            continue;
        };
        let response = omma
            .search(collection, query::image(query, TOP_K), &SearchOptions::default())
            .await?;
        let rank = response
            .hits
            .iter()
            .position(|hit| hit.id == original.id)
            .map(|i| i + 1);
        if rank == Some(1) {
            results.top_rank_count += 1;
        }
        let timings = response.timings.as_ref().map(format_timings).unwrap_or_default();
        let title = format!("{}, {}", original.id, transform.label);
        output.print_status(format!("\n{title}: {}  {timings}", describe_rank(rank, &response)))?;
        results.json.push(json!({
            "original": original.id,
            "transform": transform.label,
            "rank": rank,
            "response": response,
        }));
        results.rows.push(Row {
            title: transform.label.into(),
            note: timings,
            query: Query::Image {
                caption: format!("made from {}", original.id),
                thumbnail: Some(query_thumbnail),
            },
            hits: build_hit_tiles(&response, Some(&original.id), stored_files).await,
        });
    }
    Ok(results)
}

/// Divides `0..count` into up to `limit` equal ranges, and returns the index in the middle of each.
pub(super) fn evenly_spaced_indexes(count: usize, limit: usize) -> Vec<usize> {
    let range_count = limit.min(count);
    (0..range_count)
        .map(|i| (2 * i + 1) * count / (2 * range_count))
        .collect()
}

/// Applies `transform` to an image file. Returns the result and its thumbnail, both as JPEG.
pub(super) async fn alter_image(original: &SourceFile, transform: &'static Transform) -> Option<(Vec<u8>, Vec<u8>)> {
    let path = original.path.clone();
    let task = tokio::task::spawn_blocking(move || {
        let altered = transform.apply_and_encode(&open_image(&path)?)?;
        let preview = thumbnail(&image::load_from_memory(&altered)?)?;
        Ok::<_, image::ImageError>((altered, preview))
    });
    task.await.ok()?.ok()
}

/// Builds the contact sheet's tiles for the hits. The hit whose ID is `original` is highlighted.
pub(super) async fn build_hit_tiles(
    response: &SearchResponse,
    original: Option<&str>,
    stored_files: &[SourceFile],
) -> Vec<Tile> {
    let mut tiles = Vec::new();
    for hit in &response.hits {
        let path = stored_files
            .iter()
            .find(|file| file.id == hit.id)
            .map(|file| file.path.clone());
        let task = tokio::task::spawn_blocking(move || thumbnail(&open_image(&path?).ok()?).ok());
        tiles.push(Tile {
            caption: hit.id.clone(),
            score: hit.score,
            thumbnail: task.await.ok().flatten(),
            is_relevant: original == Some(&hit.id),
        });
    }
    tiles
}

fn describe_rank(rank: Option<usize>, response: &SearchResponse) -> String {
    let total = duration_from_proto(response.timings.as_ref().and_then(|timings| timings.total.as_ref()));
    let verdict = match rank {
        Some(1) => format!("found at rank 1 in {}", format_duration(total)),
        Some(rank) => format!("found at rank {rank} in {}", format_duration(total)),
        None => format!("not among the first {TOP_K}, in {}", format_duration(total)),
    };
    format!("{verdict}\n{}", hits_table(response))
}

pub(super) fn hits_table(response: &SearchResponse) -> String {
    // The spaces in the first heading indent the table.
    let mut table = Table::new(&[Column::right("  rank"), Column::right("score"), Column::left("id")]);
    for (i, hit) in response.hits.iter().enumerate() {
        table.add_row([(i + 1).to_string(), format!("{:.4}", hit.score), hit.id.clone()]);
    }
    table.render()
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
