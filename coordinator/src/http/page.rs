//! The web page, whose files are compiled in.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri, header};
use bytes::Bytes;
use tokio::sync::watch;

use super::failure::not_found;
use super::response::cached_response;
use crate::cluster_map::ClusterMap;

macro_rules! sources {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("page/", $name)))),*] };
}

/// Name and content of each script, after those that it imports.
const SCRIPTS: &[(&str, &str)] = sources![
    "ui.js",
    "api.js",
    "upload.js",
    "picture_input.js",
    "dialogs.js",
    "latest_search.js",
    "route.js",
    "selection.js",
    "rows.js",
    "arrow_keys.js",
    "health.js",
    "crop.js",
    "thumbnails.js",
    "spot.js",
    "texts.js",
    "dates.js",
    "order.js",
    "query.js",
    "bar.js",
    "jobs.js",
    "models.js",
    "cluster.js",
    "panel.js",
    "problems.js",
    "originals.js",
    "viewer.js",
    "tiles.js",
    "wall.js",
    "pictures.js",
    "app.js",
];
/// The scripts of the view of duplicates, which the page loads when that is opened. They may import the others.
const DUPLICATES: &[(&str, &str)] = sources![
    "duplicate_group.js",
    "duplicate_list.js",
    "duplicate_job.js",
    "duplicate_picture.js",
    "duplicate_cards.js",
    "duplicate_flip.js",
    "duplicate_freeing.js",
    "duplicate_review.js",
    "duplicates.js",
];
/// The same of the live wall.
const EVENTS: &[(&str, &str)] = sources!["events.js"];
/// The same of the map.
const MAP: &[(&str, &str)] = sources![
    "map_camera.js",
    "map_gestures.js",
    "map_source.js",
    "map_samples.js",
    "map_lasso.js",
    "map_colours.js",
    "map_places.js",
    "map_callouts.js",
    "map_paint.js",
    "map_canvas.js",
    "map_side.js",
    "map_making.js",
    "map_tools.js",
    "map.js",
];
/// The same of the timeline.
const TIMELINE: &[(&str, &str)] = sources![
    "timeline_source.js",
    "timeline_layout.js",
    "timeline_scrubber.js",
    "timeline.js"
];
/// The same of the bar for a selection.
const SELECTED: &[(&str, &str)] = sources!["selected.js"];
/// The same of the suggestions for the filter.
const FACETS: &[(&str, &str)] = sources!["facets.js"];
const OTHERS: &[(&str, &str)] = sources![
    "index.html",
    "style.css",
    "duplicates.css",
    "events.css",
    "map.css",
    "timeline.css",
    "selected.css",
    "facets.css",
];

/// Name and content of each served file.
static FILES: LazyLock<Vec<(&str, Bytes)>> = LazyLock::new(|| {
    let small = |name: &str, source: &str| {
        if name.ends_with(".css") {
            compact_style(source)
        } else {
            compact(source)
        }
    };
    let others = OTHERS.iter().map(|(name, source)| (*name, small(name, source).into()));
    let shared = SCRIPTS
        .iter()
        .map(|(name, _)| module(name))
        .collect::<Vec<_>>()
        .join(", ");
    let app = format!("{}export {{ {shared} }};\n", joined(SCRIPTS));
    let view = |name, scripts| {
        let (scripts, own) = (joined(scripts), module(name));
        let script = format!("import {{ {shared} }} from './app.js';\n{scripts}export const {{ open }} = {own};\n");
        (name, compact_script(&script).into())
    };
    let views = [
        view("duplicates.js", DUPLICATES),
        view("events.js", EVENTS),
        view("map.js", MAP),
    ];
    let parts = [
        view("timeline.js", TIMELINE),
        view("selected.js", SELECTED),
        view("facets.js", FACETS),
    ];
    others
        .chain([("app.js", compact_script(&app).into())])
        .chain(views)
        .chain(parts)
        .collect()
});

/// All scripts as one, because browsers take longer for many files than for one.
fn joined(scripts: &[(&str, &str)]) -> String {
    scripts.iter().map(|(name, source)| function(name, source)).collect()
}

/// Name of the constant with the exports of a script.
fn module(name: &str) -> String {
    format!("of_{}", name.trim_start_matches("./").trim_end_matches(".js"))
}

/// A module as a function that returns what it exports. Each import and export is on a line of its own.
fn function(name: &str, source: &str) -> String {
    let (mut body, mut exported) = (String::new(), Vec::new());
    for line in source.lines() {
        let import = line
            .strip_prefix("import ")
            .and_then(|import| import.trim_end_matches(';').split_once(" from "));
        if let Some((names, from)) = import {
            let from = module(from.trim_matches('\''));
            body += &format!("const {} = {from};\n", names.replace(" as ", ": "));
            continue;
        }
        let declared = line.strip_prefix("export ");
        let mut words = declared.unwrap_or_default().split([' ', '(']);
        exported.extend(words.find(|word| !["", "async", "function", "class", "const"].contains(word)));
        body.extend([declared.unwrap_or(line), "\n"]);
    }
    format!(
        "const {} = (() => {{\n{body}return {{ {} }};\n}})();\n",
        module(name),
        exported.join(", ")
    )
}

/// Leaves out comments and indentation, which are a tenth of the page.
fn compact(source: &str) -> String {
    let mut in_comment = false;
    let line = |line: &str| {
        let line = without_types(line.trim_start());
        let is_comment = in_comment || line.starts_with("//") || line.starts_with("/*");
        in_comment = is_comment && !line.starts_with("//") && !line.contains("*/");
        if is_comment || line.is_empty() {
            String::new()
        } else {
            format!("{line}\n")
        }
    };
    source.lines().map(line).collect()
}

/// Leaves out the annotations that stand before code on the same line, such as `/** @type {Tile} */ (node)`.
fn without_types(line: &str) -> String {
    let around = line
        .split_once("/** @")
        .and_then(|(before, rest)| Some((before, rest.split_once("*/ ")?.1)));
    around.map_or_else(
        || line.to_owned(),
        |(before, after)| format!("{before}{}", without_types(after)),
    )
}

/// Also leaves out the spaces around some signs, up to where a line may begin a quoted text or a pattern.
fn compact_script(source: &str) -> String {
    let line = |line: &str| {
        let (code, rest) = line.split_at(line.find(['\'', '"', '`', '/']).unwrap_or(line.len()));
        [" = ", ", ", " => ", " {", "{ ", " }"]
            .iter()
            .fold(code.to_owned(), |code, sign| code.replace(*sign, sign.trim()))
            + rest
    };
    compact(source).split_inclusive('\n').map(line).collect()
}

/// Also leaves out the spaces around a style sheet's punctuation. Its quoted texts must not have any such.
fn compact_style(source: &str) -> String {
    let spaced = ["; ", ": ", ", ", " {", "{ ", " }"];
    spaced
        .iter()
        .fold(compact(source), |style, sign| style.replace(*sign, sign.trim()))
        .replace(";}", "}")
}

/// Everything is limited to this origin.
const POLICY: &str =
    "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'; img-src 'self' blob: data:";
const HEADERS: [(HeaderName, &str); 3] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
];

/// Adds the security headers that an answer does not have yet.
pub(super) fn protect(response: &mut Response<Body>) {
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
}

/// Facts about the server that the page needs.
#[derive(Debug, Clone)]
pub(crate) struct PageConfig {
    /// URL of the gRPC port, for the commands that the page shows.
    pub(crate) endpoint: String,
    /// With the collections, which may say where their original pictures are.
    pub(crate) maps: watch::Receiver<Option<Arc<ClusterMap>>>,
}

impl PageConfig {
    /// The page itself. It may show pictures from the servers that collections name, and from no others.
    pub(super) fn page(&self) -> Response<Body> {
        let Some((name, page)) = FILES.iter().find(|(name, _)| *name == "index.html") else {
            return missing();
        };
        let page = String::from_utf8_lossy(page).replace("{endpoint}", &self.endpoint);
        let mut response = cached_response(page.into(), kind(name), None);
        let map = self.maps.borrow().clone();
        let templates = map
            .iter()
            .flat_map(|map| map.collections.values())
            .map(|c| c.entry.picture_url.as_str());
        let sources: BTreeSet<String> = templates.filter_map(source).collect();
        let policy = sources
            .iter()
            .take(MOST_SOURCES)
            .fold(POLICY.to_owned(), |policy, source| policy + " " + source);
        if let Ok(policy) = HeaderValue::try_from(policy) {
            response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
        }
        response
    }
}

/// Most servers of pictures that the policy names.
const MOST_SOURCES: usize = 100;

/// The server of a URL template, as content policies write it. `{id}` may be a part of its name.
fn source(template: &str) -> Option<String> {
    let url: Uri = template.replace("{id}", "*").parse().ok()?;
    let (scheme, host) = (url.scheme_str()?, url.host()?);
    let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || "*-._:[]".contains(c));
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    is_name.then(|| format!("{scheme}://{host}{port}"))
}

fn kind(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, ending)| ending) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "application/octet-stream",
    }
}

fn missing() -> Response<Body> {
    not_found("the page has no such file")
}

/// Returns a file of the page.
pub(super) fn answer(name: &str, headers: &HeaderMap) -> Response<Body> {
    match FILES.iter().find(|(file, _)| *file == name) {
        Some((name, bytes)) => cached_response(bytes.clone(), kind(name), headers.get(header::IF_NONE_MATCH)),
        None => missing(),
    }
}

/// The answer to a request with a foreign `Host` or `Origin`. A browser still gets the page's files, which are the same on
/// every server, so that the page can say which setting is missing.
pub(super) fn instead_of(refusal: Response<Body>, request: &Request<Body>) -> Response<Body> {
    let accepted = request
        .headers()
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/") if accepted.contains("text/html") => {
            let mut page = answer("index.html", &HeaderMap::new());
            *page.status_mut() = refusal.status();
            page
        }
        (&Method::GET, path) => path
            .strip_prefix("/page/")
            .map_or(refusal, |name| answer(name, request.headers())),
        _ => refusal,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;

    #[test]
    fn every_file_of_the_folder_is_served() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/http/page")).unwrap();
        let there: BTreeSet<_> = folder
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .collect();
        let named = [SCRIPTS, DUPLICATES, EVENTS, MAP, TIMELINE, SELECTED, FACETS, OTHERS]
            .into_iter()
            .flatten();
        let for_checks = ["biome.jsonc", "page.d.ts", "rest.d.ts", "tsconfig.json"];
        assert_eq!(
            there,
            named
                .map(|(name, _)| *name)
                .chain(for_checks)
                .map(str::to_owned)
                .collect()
        );
        for (name, _) in FILES.iter() {
            assert_ne!(kind(name), "application/octet-stream", "{name}");
        }
    }

    #[test]
    fn scripts_become_one() {
        let scripts = [
            ("a.js", "export const $ = 1;\nexport async function c() {}\n"),
            ("d.js", "import { $, c as e } from './a.js';\ne($);"),
        ];
        let one = "const of_a = (() => {\nconst $ = 1;\nasync function c() {}\nreturn { $, c };\n})();\n\
                   const of_d = (() => {\nconst { $, c: e } = of_a;\ne($);\nreturn {  };\n})();\n";
        assert_eq!(joined(&scripts), one);
        let all = [SCRIPTS, DUPLICATES, EVENTS, MAP, TIMELINE, SELECTED, FACETS]
            .map(joined)
            .concat();
        for (at, line) in all.lines().enumerate() {
            assert!(!line.starts_with("import ") && !line.starts_with("export "), "{line}");
            let Some((_, module)) = line.strip_suffix(';').and_then(|line| line.split_once(" = of_")) else {
                continue;
            };
            let made = all
                .lines()
                .position(|line| line == format!("const of_{module} = (() => {{"));
            assert!(
                made.is_some_and(|made| made < at),
                "of_{module} is used before it is made"
            );
        }
    }

    #[test]
    fn pictures_may_come_from_the_servers_that_collections_name() {
        for (template, allowed) in [
            ("https://pictures.example/a/{id}?b=c", Some("https://pictures.example")),
            ("http://me:secret@[::1]:8000/{id}", Some("http://[::1]:8000")),
            ("https://{id}.cdn.example/", Some("https://*.cdn.example")),
            ("https://a;script-src/{id}", None),
            ("", None),
        ] {
            assert_eq!(source(template).as_deref(), allowed, "{template}");
        }
        let page = PageConfig {
            endpoint: "http://127.0.0.1:7".to_owned(),
            maps: watch::channel(None).1,
        }
        .page();
        assert_eq!(page.headers()[header::CONTENT_SECURITY_POLICY], POLICY);
    }

    #[test]
    fn the_page_stays_small() {
        // The limit without a name is for all other files, which every visit loads.
        let limits = [
            ("duplicates.", 42_000),
            ("events.", 10_000),
            ("map.", 52_000),
            ("timeline.", 21_000),
            ("selected.", 7_000),
            ("facets.", 9_000),
            ("", 134_000),
        ];
        let view_of = |name: &str| {
            limits
                .iter()
                .map(|(view, _)| *view)
                .find(|view| name.starts_with(*view))
        };
        for (view, limit) in limits {
            let files = FILES.iter().filter(|(name, _)| view_of(name) == Some(view));
            let bytes: usize = files.map(|(_, content)| content.len()).sum();
            assert!(bytes < limit, "{view} {bytes}");
        }
    }

    #[test]
    fn only_comments_are_left_out() {
        let source = "// a\n/** b\n * c */\n  d('//e'); // f\n/* g */\n* { h }\n";
        assert_eq!(compact(source), "d('//e'); // f\n* { h }\n");
        let typed = "/** @param {A} a */\n  /** @type {B} */ b = /** @type {C} */ (c);\n";
        assert_eq!(compact(typed), "b = (c);\n");
        assert_eq!(
            compact_script("a = b === c;\nd = 'e = f';\n"),
            "a=b === c;\nd='e = f';\n"
        );
        assert_eq!(
            compact_style("a :is(b, c) { d: 1 - 2; e: f; }"),
            "a :is(b,c){d:1 - 2;e:f}\n"
        );
    }

    #[test]
    fn a_file_that_is_known_is_not_sent_again() {
        let first = answer("index.html", &HeaderMap::new());
        assert_eq!(
            (first.status(), first.headers()[header::CONTENT_TYPE].to_str().unwrap()),
            (StatusCode::OK, kind("index.html"))
        );
        let known = HeaderMap::from_iter([(header::IF_NONE_MATCH, first.headers()[header::ETAG].clone())]);
        assert_eq!(answer("index.html", &known).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(answer("../mod.rs", &known).status(), StatusCode::NOT_FOUND);
    }
}
