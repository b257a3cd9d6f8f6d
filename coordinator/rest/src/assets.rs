//! The static files of the web UI. They are embedded in the binary without a build step, and served with gzip.

use std::collections::HashMap;
use std::io::Write;
use std::sync::{LazyLock, OnceLock};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::error::not_found;
use super::response::cached_response;

macro_rules! embed {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("web_ui/", $name)))),*] };
}

/// The name and content of `app.js`, and of every ES module that it imports statically.
const STARTUP_MODULES: &[(&str, &str)] = embed![
    "activities.js",
    "api.js",
    "api_error.js",
    "app.js",
    "arrow_keys.js",
    "attributes.js",
    "bounding_box.js",
    "catalog.js",
    "cluster.js",
    "coalesce.js",
    "confirm.js",
    "crop.js",
    "dates.js",
    "dialogs.js",
    "double_click.js",
    "download.js",
    "duplicate_hint.js",
    "errors.js",
    "file_tiles.js",
    "filter_menu.js",
    "filter_text.js",
    "focus.js",
    "gallery.js",
    "gestures.js",
    "grid.js",
    "header.js",
    "health.js",
    "image_input.js",
    "job_actions.js",
    "jobs.js",
    "live.js",
    "model_hint.js",
    "models.js",
    "moments.js",
    "order.js",
    "originals.js",
    "panel.js",
    "problems.js",
    "query.js",
    "refresh.js",
    "request.js",
    "route.js",
    "rows.js",
    "selection.js",
    "tabs.js",
    "text_matches.js",
    "thumbnails.js",
    "tiles.js",
    "ui.js",
    "url_collection.js",
    "viewer.js",
    "viewer_gestures.js",
    "viewer_image.js",
    "viewer_zoom.js",
];

/// The name and content of the style sheets, and of the modules that are imported on demand, such as the timeline.
const OTHER_FILES: &[(&str, &str)] = embed![
    "attribute_edits.js",
    "duplicate_cards.js",
    "duplicate_changes.js",
    "duplicate_cleanup.js",
    "duplicate_compare.js",
    "duplicate_group.js",
    "duplicate_image.js",
    "duplicate_job.js",
    "duplicate_list.js",
    "duplicate_review.js",
    "duplicates.css",
    "duplicates.js",
    "event_history.js",
    "event_preview.js",
    "event_tiles.js",
    "events.css",
    "events.js",
    "facet_counts.js",
    "facet_ranges.js",
    "facets.css",
    "facets.js",
    "field_setup.css",
    "field_setup.js",
    "filmstrip.css",
    "filmstrip.js",
    "label_card.js",
    "label_queue.js",
    "label_review.js",
    "labels.css",
    "labels.js",
    "map.css",
    "map.js",
    "map_callouts.js",
    "map_camera.js",
    "map_canvas.js",
    "map_colors.js",
    "map_gestures.js",
    "map_lasso.js",
    "map_layout.js",
    "map_paint.js",
    "map_samples.js",
    "map_selection.js",
    "map_sidebar.js",
    "map_source.js",
    "map_tools.js",
    "notice.css",
    "notice.js",
    "player.css",
    "player.js",
    "player_frames.js",
    "player_seek_bar.js",
    "player_video.js",
    "query_objects.css",
    "query_objects.js",
    "result_facets.js",
    "review.css",
    "selection_attribute.js",
    "selection_bar.css",
    "selection_bar.js",
    "selection_changes.js",
    "selection_export.js",
    "shortcut_button.js",
    "style.css",
    "timeline.css",
    "timeline.js",
    "timeline_layout.js",
    "timeline_scrubber.js",
    "timeline_source.js",
    "undo.js",
    "upload.css",
    "upload.js",
    "upload_file.js",
    "upload_queue.js",
];

static ASSETS: LazyLock<HashMap<&str, Asset>> = LazyLock::new(|| {
    let files = STARTUP_MODULES.iter().chain(OTHER_FILES);
    files
        .map(|(name, content)| (*name, Asset::new(name, content)))
        .collect()
});

struct Asset {
    content_type: &'static str,
    content: &'static str,
    /// The content, compressed on first use. `None` if the compression failed.
    gzipped: OnceLock<Option<Bytes>>,
}

impl Asset {
    fn new(name: &str, content: &'static str) -> Self {
        let content_type = if name.ends_with(".css") {
            "text/css; charset=utf-8"
        } else {
            "text/javascript; charset=utf-8"
        };
        Self {
            content_type,
            content,
            gzipped: OnceLock::new(),
        }
    }

    fn gzipped(&self) -> Option<Bytes> {
        self.gzipped.get_or_init(|| gzip(self.content).ok()).clone()
    }
}

/// Returns the response for the file `name`: 200, 304 if the request's `If-None-Match` has its ETag, or 404.
pub(super) fn serve(name: &str, request_headers: &HeaderMap) -> Response<Body> {
    let Some(asset) = ASSETS.get(name) else {
        return not_found("the web UI has no such file");
    };
    let gzipped = if accepts_gzip(request_headers) {
        asset.gzipped()
    } else {
        None
    };
    let is_gzipped = gzipped.is_some();
    let body = gzipped.unwrap_or(Bytes::from_static(asset.content.as_bytes()));

    let mut response = cached_response(body, asset.content_type, request_headers.get(header::IF_NONE_MATCH));
    let has_body = response.status() == StatusCode::OK;
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    if is_gzipped && has_body {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// Returns the HTML that makes a browser fetch all startup modules in parallel, instead of discovering them import by
/// import.
pub(super) fn preload_links() -> String {
    let link = |(name, _): &(&str, &str)| format!("<link rel=\"modulepreload\" href=\"assets/{name}\">\n");
    STARTUP_MODULES.iter().map(link).collect()
}

/// Whether `Accept-Encoding` lists gzip with a quality above 0 (RFC 9110, section 12.5.3).
fn accepts_gzip(request_headers: &HeaderMap) -> bool {
    let is_acceptable_gzip = |entry: &str| {
        let (coding, quality) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let quality = quality.trim().trim_start_matches(['q', 'Q', '=']).parse::<f32>();
        coding.trim().eq_ignore_ascii_case("gzip") && quality.is_ok_and(|quality| quality > 0.0)
    };
    request_headers
        .get_all(header::ACCEPT_ENCODING)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .any(is_acceptable_gzip)
}

fn gzip(content: &str) -> std::io::Result<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(content.as_bytes())?;
    Ok(encoder.finish()?.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::Read;

    use super::*;

    fn accept_encoding(encodings: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(encodings))])
    }

    async fn read_body(response: Response<Body>) -> Bytes {
        axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap()
    }

    #[test]
    fn every_script_and_style_sheet_of_the_folder_is_served() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/web_ui")).unwrap();
        let files_on_disk: BTreeSet<String> = folder
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.ends_with(".js") || name.ends_with(".css"))
            .collect();

        let served_files: BTreeSet<String> = ASSETS.keys().map(|name| (*name).to_owned()).collect();
        assert_eq!(served_files, files_on_disk);
    }

    #[test]
    fn exactly_the_static_imports_of_the_app_are_preloaded() {
        let mut imported_modules = BTreeSet::new();
        let mut modules_to_visit = vec!["app.js"];
        while let Some(name) = modules_to_visit.pop() {
            if imported_modules.insert(name) {
                let imports = ASSETS[name]
                    .content
                    .lines()
                    .filter_map(|line| line.split_once(" from './"));
                modules_to_visit.extend(imports.map(|(_, path)| path.trim_end_matches("';")));
            }
        }

        let preloaded_modules: BTreeSet<&str> = STARTUP_MODULES.iter().map(|(name, _)| *name).collect();
        assert_eq!(preloaded_modules, imported_modules);
    }

    #[tokio::test]
    async fn a_file_is_compressed_only_for_clients_that_accept_gzip() {
        let source = ASSETS["app.js"].content;
        for encodings in ["gzip", "br, GZIP;q=0.5, zstd"] {
            let response = serve("app.js", &accept_encoding(encodings));
            assert_eq!(response.headers()[header::CONTENT_ENCODING], "gzip");

            let body = read_body(response).await;
            let mut decompressed = String::new();
            flate2::read::GzDecoder::new(&body[..])
                .read_to_string(&mut decompressed)
                .unwrap();
            assert_eq!(decompressed, source);
        }
        for encodings in ["", "br", "gzip;q=0", "gzipped"] {
            let response = serve("app.js", &accept_encoding(encodings));
            assert!(
                !response.headers().contains_key(header::CONTENT_ENCODING),
                "{encodings}"
            );
            assert_eq!(read_body(response).await, source);
        }
    }

    #[test]
    fn a_cached_file_is_not_sent_again() {
        let mut headers = accept_encoding("gzip");
        let first_response = serve("style.css", &headers);
        assert_eq!(
            first_response.headers()[header::CONTENT_TYPE],
            "text/css; charset=utf-8"
        );

        headers.insert(header::IF_NONE_MATCH, first_response.headers()[header::ETAG].clone());
        assert_eq!(serve("style.css", &headers).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(serve("../mod.rs", &headers).status(), StatusCode::NOT_FOUND);
    }
}
