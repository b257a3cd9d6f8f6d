//! The contact sheet: one self-contained HTML file that shows each query next to its nearest images.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use omma_terminal::exit::CliError;

/// One hit on the page: a JPEG thumbnail with its caption and score.
#[derive(Debug, Clone)]
pub(crate) struct Tile {
    pub(crate) caption: String,
    pub(crate) score: f32,
    /// `None` if the image has no thumbnail.
    pub(crate) thumbnail: Option<Vec<u8>>,
    /// Whether this hit is a correct result for the query. Relevant hits are highlighted.
    pub(crate) is_relevant: bool,
}

/// The image that was searched for.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    pub(crate) caption: String,
    pub(crate) thumbnail: Option<Vec<u8>>,
}

/// One query with its hits, best first.
#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) title: String,
    /// Text beside the title.
    pub(crate) note: String,
    pub(crate) query: Query,
    pub(crate) hits: Vec<Tile>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ContactSheet {
    pub(crate) title: String,
    pub(crate) introduction: String,
    pub(crate) rows: Vec<Row>,
}

const STYLE: &str = "
:root { color-scheme: light dark; --text: #1d2328; --muted: #66727d; --page: #f6f5f2; --card: #fff; --line: #e2dfd8;
  --good: #1f7a4d; }
@media (prefers-color-scheme: dark) {
  :root { --text: #e8e6e1; --muted: #98a2ab; --page: #15181b; --card: #1e2226; --line: #31373d; --good: #5cc493; } }
* { box-sizing: border-box; }
body { margin: 0 auto; max-width: 1180px; padding: 2.5rem 1.5rem 4rem; background: var(--page); color: var(--text);
  font: 15px/1.5 system-ui, sans-serif; }
h1 { margin: 0 0 .3rem; font-size: 1.9rem; letter-spacing: -.02em; }
.lead { margin: 0 0 2rem; color: var(--muted); }
section { margin: 0 0 1.2rem; padding: 1rem; background: var(--card); border: 1px solid var(--line);
  border-radius: 12px; }
.row { display: flex; gap: 1rem; }
.query { flex: 0 0 200px; padding-right: 1rem; border-right: 1px solid var(--line); }
.hits { flex: 1; display: grid; grid-template-columns: repeat(5, 1fr); gap: .8rem; min-width: 0; }
figure { margin: 0; min-width: 0; }
img, .none { display: block; width: 100%; aspect-ratio: 4 / 3; object-fit: contain; background: var(--page);
  border-radius: 7px; border: 2px solid transparent; }
.relevant img { border-color: var(--good); }
figcaption { margin-top: .35rem; font-size: .76rem; color: var(--muted); overflow-wrap: anywhere; }
.score { float: right; font-variant-numeric: tabular-nums; color: var(--text); font-weight: 600; }
.relevant .score { color: var(--good); }
h2 { margin: 0 0 .7rem; font-size: 1rem; }
h2 small { font-weight: 400; color: var(--muted); }
@media (max-width: 760px) { .row { flex-direction: column; } .query { border: 0; flex-basis: auto; }
  .hits { grid-template-columns: repeat(2, 1fr); } }
";

impl ContactSheet {
    /// Writes the sheet to a file. Returns its full path.
    pub(crate) fn write(&self, path: &Path) -> Result<PathBuf, CliError> {
        std::fs::write(path, render(self)).map_err(CliError::write_error(path))?;
        path.canonicalize().map_err(CliError::write_error(path))
    }
}

fn render(sheet: &ContactSheet) -> String {
    let rows: String = sheet.rows.iter().map(render_row).collect();
    let title = escape(&sheet.title);
    let introduction = escape(&sheet.introduction);
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<title>{title}</title>\n\
         <style>{STYLE}</style>\n</head>\n<body>\n<h1>{title}</h1>\n<p class=\"lead\">{introduction}</p>\n\
         {rows}</body>\n</html>\n"
    )
}

fn render_row(row: &Row) -> String {
    let hits: String = row.hits.iter().map(render_tile).collect();
    let query = format!(
        "{}<figcaption>{}</figcaption>",
        render_image(row.query.thumbnail.as_deref(), &row.title),
        escape(&row.query.caption)
    );
    format!(
        "<section>\n<h2>{} <small>{}</small></h2>\n<div class=\"row\">\n<figure class=\"query\">{query}\
         </figure>\n<div class=\"hits\">\n{hits}</div>\n</div>\n</section>\n",
        escape(&row.title),
        escape(&row.note),
    )
}

fn render_tile(tile: &Tile) -> String {
    let class = if tile.is_relevant { " class=\"relevant\"" } else { "" };
    format!(
        "<figure{class}>{}<figcaption><span class=\"score\">{:.3}</span>{}</figcaption></figure>\n",
        render_image(tile.thumbnail.as_deref(), &tile.caption),
        tile.score,
        escape(&tile.caption),
    )
}

fn render_image(jpeg: Option<&[u8]>, alt_text: &str) -> String {
    match jpeg {
        Some(jpeg) => {
            format!(
                "<img alt=\"{}\" src=\"data:image/jpeg;base64,{}\">",
                escape(alt_text),
                STANDARD.encode(jpeg)
            )
        }
        None => "<div class=\"none\"></div>".into(),
    }
}

/// Escapes HTML special characters, which file names may contain.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sheet(id: &str) -> ContactSheet {
        let tile = |is_relevant| Tile {
            caption: id.into(),
            score: 0.98765,
            thumbnail: Some(vec![1, 2, 3]),
            is_relevant,
        };
        let row = Row {
            title: "mirrored".into(),
            note: "Took 3 ms.".into(),
            query: Query {
                caption: id.into(),
                thumbnail: Some(vec![9]),
            },
            hits: vec![
                tile(true),
                Tile {
                    thumbnail: None,
                    ..tile(false)
                },
            ],
        };

        ContactSheet {
            title: id.into(),
            introduction: id.into(),
            rows: vec![row],
        }
    }

    #[test]
    fn file_names_are_escaped() {
        let html = render(&sheet("<script>\"'&.jpg"));
        assert!(!html.contains("<script"));
        assert!(html.contains("&lt;script&gt;&quot;&#39;&amp;.jpg"));
    }

    #[test]
    fn html_is_self_contained() {
        let html = render(&sheet("a.jpg"));
        for reference in ["http", "url(", "@import", "<script", "<link"] {
            assert!(!html.contains(reference), "{reference}");
        }
        assert_eq!(html.matches("src=\"data:image/jpeg;base64,").count(), 2);
        assert!(html.contains("0.988"));
        assert_eq!(html.matches("<figure class=\"relevant\">").count(), 1);
    }
}
