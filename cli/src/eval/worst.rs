//! The contact sheet of the worst queries.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use omma_client::ReadOptions;

use super::measure::Labels;
use super::run::{Outcome, QueryResult, Variant};
use crate::exit::CliError;
use crate::sheet::{Query, Row, Sheet, Tile};

/// Hits of each query on the sheet.
const HITS: usize = 10;

/// Writes the sheet. Returns its full path.
pub(super) async fn write(
    side: &Variant,
    outcome: &Outcome,
    labels: &Labels,
    path: &Path,
) -> Result<PathBuf, CliError> {
    let mut rows = Vec::new();
    for judged in &outcome.worst {
        rows.push(row(side, judged, labels).await?);
    }
    let lead = format!(
        "The worst {} of {} queries in {}. Left: a stored picture. Right: its nearest pictures with their scores; those of \
         the same class are framed.",
        rows.len(),
        outcome.means.all().0,
        side.name
    );
    Sheet {
        title: "Omma: the worst queries".into(),
        lead,
        rows,
        facts: Vec::new(),
    }
    .write(path)
}

async fn row(side: &Variant, judged: &QueryResult, labels: &Labels) -> Result<Row, CliError> {
    let hits = &judged.hits[..judged.hits.len().min(HITS)];
    let ids = std::iter::once(&judged.id)
        .chain(hits.iter().map(|(id, _)| id))
        .cloned()
        .collect();
    let options = ReadOptions {
        include_thumbnail: true,
        ..ReadOptions::default()
    };
    let images = side.omma.batch_get_images(&side.collection, ids, &options).await?;
    let mut thumbnails: HashMap<String, Vec<u8>> = images
        .into_iter()
        .filter(|image| !image.thumbnail.is_empty())
        .map(|i| (i.id, i.thumbnail))
        .collect();
    let query = thumbnails.get(&judged.id).cloned();
    let tile = |(id, score): &(String, f32)| {
        let class = labels.get(id).map(|class| format!("{class}: ")).unwrap_or_default();
        Tile {
            caption: format!("{class}{id}"),
            score: *score,
            thumbnail: thumbnails.remove(id),
            is_framed: labels.get(id) == Some(&judged.class),
        }
    };
    Ok(Row {
        title: judged.class.clone(),
        note: format!("average precision {:.3}", judged.quality.average_precision),
        query: Query::Picture {
            caption: judged.id.clone(),
            thumbnail: query,
        },
        hits: hits.iter().map(tile).collect(),
    })
}
