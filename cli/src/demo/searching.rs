//! Searches with altered copies of stored pictures.

use omma_client::proto::SearchResponse;
use omma_client::{Omma, SearchOptions, query};
use omma_sync::PictureFile;
use serde_json::{Value, json};

use super::transforms::{TRANSFORMS, Transform, open, thumbnail};
use crate::commands::search::where_time_went;
use crate::exit::CliError;
use crate::output::{Output, note};
use crate::sheet::{Query, Row, Tile};
use crate::table::Table;
use crate::text::{duration, proto_duration};

/// Hits shown for each query.
pub(super) const K: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Searched {
    pub(super) rows: Vec<Row>,
    pub(super) json: Vec<Value>,
    pub(super) first: usize,
}

/// Searches with one altered copy of each kind, each of another stored picture, and prints the hits.
pub(super) async fn search_duplicates(
    omma: &Omma,
    collection: &str,
    stored: &[PictureFile],
    output: Output,
) -> Result<Searched, CliError> {
    let mut searched = Searched::default();
    for (transform, i) in TRANSFORMS.iter().zip(spread(stored.len(), TRANSFORMS.len())) {
        let original = &stored[i];
        let Some((query, query_thumbnail)) = prepare(original, transform).await else {
            note(format!(
                "omma: {} could not be altered for a query; skipped",
                original.id
            ));
            continue;
        };
        let answer = omma
            .search(collection, query::picture(query, K), &SearchOptions::default())
            .await?;
        let rank = answer.hits.iter().position(|hit| hit.id == original.id).map(|i| i + 1);
        searched.first += usize::from(rank == Some(1));
        let timings = answer.timings.as_ref().map(where_time_went).unwrap_or_default();
        let what = format!("{}, {}", original.id, transform.label);
        output.say(format!("\n{what}: {}  {timings}", describe(rank, &answer)))?;
        searched.json.push(json!({
            "original": original.id,
            "transform": transform.label,
            "rank": rank,
            "response": answer,
        }));
        searched.rows.push(Row {
            title: transform.label.into(),
            note: timings,
            query: Query::Picture {
                caption: format!("made from {}", original.id),
                thumbnail: Some(query_thumbnail),
            },
            hits: tiles(&answer, Some(&original.id), stored).await,
        });
    }
    Ok(searched)
}

/// Up to `wanted` of `count` indexes, evenly spread.
pub(super) fn spread(count: usize, wanted: usize) -> Vec<usize> {
    let n = wanted.min(count);
    (0..n).map(|i| (2 * i + 1) * count / (2 * n)).collect()
}

/// The altered picture as a file, and its thumbnail.
pub(super) async fn prepare(original: &PictureFile, transform: &'static Transform) -> Option<(Vec<u8>, Vec<u8>)> {
    let path = original.path.clone();
    let altering = tokio::task::spawn_blocking(move || {
        let altered = transform.encode(&open(&path)?)?;
        let small = thumbnail(&image::load_from_memory(&altered)?)?;
        Ok::<_, image::ImageError>((altered, small))
    });
    altering.await.ok()?.ok()
}

/// The hits with their thumbnails; `original` is framed.
pub(super) async fn tiles(answer: &SearchResponse, original: Option<&str>, stored: &[PictureFile]) -> Vec<Tile> {
    let mut tiles = Vec::new();
    for hit in &answer.hits {
        let path = stored
            .iter()
            .find(|file| file.id == hit.id)
            .map(|file| file.path.clone());
        let reading = tokio::task::spawn_blocking(move || thumbnail(&open(&path?).ok()?).ok());
        tiles.push(Tile {
            caption: hit.id.clone(),
            score: hit.score,
            thumbnail: reading.await.ok().flatten(),
            is_framed: original == Some(&hit.id),
        });
    }
    tiles
}

fn describe(rank: Option<usize>, answer: &SearchResponse) -> String {
    let total = proto_duration(answer.timings.as_ref().and_then(|t| t.total.as_ref()));
    let verdict = match rank {
        Some(1) => format!("found at rank 1 in {}", duration(total)),
        Some(rank) => format!("found at rank {rank} in {}", duration(total)),
        None => format!("not among the first {K}, in {}", duration(total)),
    };
    format!("{verdict}\n{}", hits_table(answer))
}

pub(super) fn hits_table(answer: &SearchResponse) -> String {
    let mut table = Table::new(&[">  rank", ">score", "id"]);
    for (i, hit) in answer.hits.iter().enumerate() {
        table.row([(i + 1).to_string(), format!("{:.4}", hit.score), hit.id.clone()]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_come_from_all_over() {
        assert_eq!(spread(100, 4), [12, 37, 62, 87]);
        assert_eq!(spread(2, 8), [0, 1]);
        assert!(spread(0, 8).is_empty());
        for count in 1..50 {
            let all = spread(count, 8);
            assert!(
                all.windows(2).all(|w| w[0] < w[1]) && all.iter().all(|&i| i < count),
                "{count}"
            );
        }
    }
}
