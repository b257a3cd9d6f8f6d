//! Against a hub in this process.

#[path = "../../common/src/http_client/test_server.rs"]
mod test_server;

use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;

use serde_json::json;
use tempfile::{TempDir, tempdir};

use self::test_server::serve;
use super::fake_hub::{COMMIT, FakeHub, Faults, Files, REPOSITORY, digest_of};
use super::*;

const WEIGHTS: &str = "model.safetensors";

fn weights() -> Vec<u8> {
    (0..300_000_u32).map(|n| (n.wrapping_mul(n) >> 7) as u8).collect()
}

fn model() -> Files {
    vec![
        ("config.json", br#"{"model_type": "siglip", "text_config": {}}"#.into()),
        ("preprocessor_config.json", b"pictures".into()),
        ("tokenizer_config.json", b"texts".into()),
        ("tokenizer.json", b"tokens".into()),
        (WEIGHTS, weights()),
    ]
}

/// The model without the files `removed`, and with `added`.
fn changed(removed: &[&str], added: &[(&'static str, &str)]) -> Files {
    let kept = model().into_iter().filter(|(path, _)| !removed.contains(path));
    kept.chain(added.iter().map(|(path, text)| (*path, text.as_bytes().to_vec())))
        .collect()
}

fn in_parts(second: &'static str) -> Files {
    let index = json!({ "weight_map": { "a": "1.safetensors", "b": second, "c": second } }).to_string();
    changed(
        &[WEIGHTS],
        &[
            ("model.safetensors.index.json", &index),
            ("1.safetensors", "one"),
            (second, "two"),
        ],
    )
}

/// Fetches into `model` in `home`, where `cache` is the hub's cache if it exists.
async fn fetch(hub: &str, revision: &str, home: &TempDir) -> Result<Record, CliError> {
    let repository = Repository::new(hub, REPOSITORY, Some(&home.path().join("cache")))?;
    repository.fetch(revision, &home.path().join("model")).await
}

fn entries(folder: &Path) -> usize {
    std::fs::read_dir(folder).unwrap().count()
}

fn assert_fetched(home: &TempDir, files: &Files) {
    let folder = home.path().join("model");
    for (path, bytes) in files {
        assert!(std::fs::read(folder.join(path)).unwrap() == *bytes, "{path}");
    }
    assert_eq!(entries(&folder), files.len() + 1, "only the record is there, too");
    assert_eq!(Record::read(&folder).unwrap().revision, COMMIT);
    assert!(!home.path().join("model.unfinished").exists());
}

fn no_hub() -> String {
    format!(
        "http://{}",
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
    )
}

/// A home whose cache has `files`, as the hub's tools store them. Also returns the repository's folder there.
fn home_with_cache(files: &Files) -> (TempDir, PathBuf) {
    let home = tempdir().unwrap();
    let cached = home.path().join("cache/models--someone--small");
    let snapshot = cached.join("snapshots").join(COMMIT);
    for folder in [&cached.join("blobs"), &cached.join("refs"), &snapshot] {
        std::fs::create_dir_all(folder).unwrap();
    }
    std::fs::write(cached.join("refs/main"), COMMIT).unwrap();
    for (path, bytes) in files {
        let blob = format!("blobs/{}", digest_of(path, bytes));
        std::fs::write(cached.join(&blob), bytes).unwrap();
        std::os::unix::fs::symlink(format!("../../{blob}"), snapshot.join(path)).unwrap();
    }
    (home, cached)
}

#[tokio::test]
async fn only_the_files_of_the_model_are_fetched() {
    let tokenizer = ["config.json", "tokenizer.json", "tokenizer_config.json"];
    let one_tower = changed(&tokenizer, &[("config.json", r#"{"model_type": "dinov2"}"#)]);
    for (files, revision) in [
        (model(), "main"),
        (in_parts("2.safetensors"), "refs/pr/3"),
        (one_tower, COMMIT),
    ] {
        let others = vec![("pytorch_model.bin", vec![1]), ("open_clip_model.safetensors", vec![2])];
        let hub = FakeHub::start([files.clone(), others].concat(), Faults::default());
        let home = tempdir().unwrap();
        fetch(&hub.url, revision, &home).await.unwrap();
        assert_fetched(&home, &files);
        assert_eq!(entries(home.path()), 1, "no cache is created");
    }
}

#[tokio::test]
async fn an_unusable_model_is_refused_before_its_weights_are_fetched() {
    let config = |text| changed(&["config.json"], &[("config.json", text)]);
    let naflex = r#"{"model_type": "siglip2"}"#;
    let mut cases = vec![
        (config(naflex), omma_encoder::check_architecture(naflex).unwrap_err()),
        (config("<html>"), String::new()),
        (in_parts("../2.safetensors"), "not a file of weights".into()),
        (in_parts("omma-model.json"), "not a file of weights".into()),
    ];
    cases.extend(
        model()
            .iter()
            .map(|(path, _)| (changed(&[path], &[]), format!("it has no {path}"))),
    );
    for (files, why) in cases {
        let hub = FakeHub::start(files, Faults::default());
        let home = tempdir().unwrap();
        let error = fetch(&hub.url, "main", &home).await.unwrap_err().to_string();
        assert!(
            error.starts_with("someone/small cannot be used: ") && error.contains(&why),
            "{error}"
        );
        assert_eq!(
            (hub.requests_of(".safetensors ").len(), entries(home.path())),
            (0, 0),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_download_that_breaks_off_goes_on() {
    for (ignores_ranges, last) in [(false, " 225000"), (true, " 150000")] {
        let hub = FakeHub::start(
            model(),
            Faults {
                breaks: 2,
                ignores_ranges,
                ..Faults::default()
            },
        );
        let home = tempdir().unwrap();
        fetch(&hub.url, "main", &home).await.unwrap();
        assert_fetched(&home, &model());
        let asked = hub.requests_of("/elsewhere");
        assert!(asked.len() == 3 && asked[2].ends_with(last), "{asked:?}");
    }
}

#[tokio::test]
async fn the_next_run_goes_on_once_the_first_has_ended() {
    let hub = FakeHub::start(model(), Faults::default());
    let home = tempdir().unwrap();
    let unfinished = home.path().join("model.unfinished");
    let first = lock(&unfinished).unwrap();
    let part = format!("{WEIGHTS}.{}.part", &digest_of(WEIGHTS, &weights())[..16]);
    std::fs::write(unfinished.join(part), &weights()[..299_999]).unwrap();
    std::fs::write(unfinished.join("tokenizer.json"), "tokens").unwrap();
    std::fs::write(unfinished.join("of-another-commit.safetensors"), "old").unwrap();
    let error = fetch(&hub.url, "main", &home).await.unwrap_err();
    assert!(error.to_string().starts_with("another process is fetching"), "{error}");
    // Closing is not enough while another test forks.
    first.unlock().unwrap();
    fetch(&hub.url, "main", &home).await.unwrap();
    assert_fetched(&home, &model());
    assert_eq!(hub.requests_of("/elsewhere"), ["/elsewhere/model.safetensors 299999"]);
    assert!(hub.requests_of("tokenizer.json").is_empty());
}

#[tokio::test]
async fn files_with_a_wrong_digest_are_deleted() {
    let hub = FakeHub::start(
        model(),
        Faults {
            flips_a_bit: true,
            ..Faults::default()
        },
    );
    let (home, cached) = home_with_cache(&Vec::new());
    let error = fetch(&hub.url, "main", &home).await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("model.safetensors does not have the digest sha256:"),
        "{error}"
    );
    assert!(!home.path().join("model").exists());
    assert_eq!(
        [home.path().join("model.unfinished"), cached.join("blobs")].map(|f| entries(&f)),
        [4, 4]
    );
}

#[tokio::test]
async fn a_cached_model_needs_no_hub_and_outlives_the_cache() {
    for (files, revision) in [(model(), COMMIT), (in_parts("2.safetensors"), "main")] {
        let (home, cached) = home_with_cache(&files);
        fetch(&no_hub(), revision, &home).await.unwrap();
        assert_eq!(home.path().join("model/tokenizer.json").metadata().unwrap().nlink(), 2);
        std::fs::remove_dir_all(cached).unwrap();
        assert_fetched(&home, &files);
    }
}

#[tokio::test]
async fn only_what_the_cache_lacks_is_fetched_and_then_shared() {
    let hub = FakeHub::start(model(), Faults::default());
    let (home, cached) = home_with_cache(&changed(&["tokenizer.json"], &[]));
    fetch(&hub.url, "main", &home).await.unwrap();
    assert_fetched(&home, &model());
    assert_eq!(
        hub.requests_of("/resolve/"),
        [format!("/{REPOSITORY}/resolve/{COMMIT}/tokenizer.json 0")]
    );
    assert_eq!(
        std::fs::read(cached.join("snapshots").join(COMMIT).join("tokenizer.json")).unwrap(),
        b"tokens"
    );
}

#[tokio::test]
async fn a_damaged_file_of_the_cache_is_neither_used_nor_changed() {
    for (path, bytes) in model() {
        for damaged in [vec![b'x'; bytes.len()], bytes[1..].to_vec()] {
            let hub = FakeHub::start(model(), Faults::default());
            let (home, cached) = home_with_cache(&model());
            let blob = cached.join("blobs").join(digest_of(path, &bytes));
            std::fs::write(&blob, &damaged).unwrap();
            fetch(&hub.url, COMMIT, &home).await.unwrap();
            assert_fetched(&home, &model());
            assert!(std::fs::read(&blob).unwrap() == damaged, "{path}");
        }
    }
}

#[tokio::test]
async fn a_missing_branch_differs_from_a_missing_hub() {
    let hub = FakeHub::start(model(), Faults::default());
    let home = tempdir().unwrap();
    let error = fetch(&hub.url, "no-such-branch", &home).await.unwrap_err();
    assert!(
        matches!(&error, CliError::Failed(why) if why.contains("404 Not Found; check the")),
        "{error}"
    );
    let error = fetch(&no_hub(), "main", &home).await.unwrap_err();
    assert!(matches!(error, CliError::Unavailable(_)), "{error}");
}

#[tokio::test]
async fn an_invalid_listing_is_an_error_and_writes_nothing() {
    let home = tempdir().unwrap();
    let long = "a".repeat(5000);
    for bad in ["/../../../x", "", "é", "a\0b", &"/".repeat(40), &long] {
        for (commit, digest) in [(bad, COMMIT), (COMMIT, bad)] {
            let tree = json!([{ "type": "file", "path": "config.json", "oid": digest, "size": u64::MAX }]);
            let revision = json!({ "sha": commit });
            let answer = move |path: &str| {
                if path.contains("/tree/") {
                    tree.to_string()
                } else {
                    revision.to_string()
                }
            };
            let hub = serve(move |path, _| ("200 OK".to_owned(), answer(path).into())).await;
            let error = fetch(&hub.replace("://", "://me:secret@"), "main", &home)
                .await
                .unwrap_err()
                .to_string();
            assert!(
                error.contains("its listing is not valid") && !error.contains("secret"),
                "{error}"
            );
        }
    }
    assert_eq!(entries(home.path()), 0);
}

#[tokio::test]
#[ignore = "nightly: downloads 88 MB from the model hub"]
async fn nightly_the_real_hub_answers_as_expected() {
    let home = tempdir().unwrap();
    let model = omma_common::models::recommended("dinov2-small").unwrap();
    let repository = Repository::new(DEFAULT_URL, model.repository, None).unwrap();
    let record = repository.fetch(model.commit, &home.path().join("x")).await.unwrap();
    assert!(record.files[WEIGHTS].starts_with("sha256:"), "{record:?}");
    assert!(home.path().join("x").join(WEIGHTS).metadata().unwrap().len() > 80 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_two_repositories_of_ocr_become_one_model_that_is_checked_when_it_is_used_again() {
    let files = ["inference.onnx", "inference.yml", "README.md"].map(|path| (path, path.into()));
    let hub = FakeHub::start(files.into(), Faults::default());
    let home = tempdir().unwrap();
    for _ in 0..2 {
        ocr::fetch(&hub.url, None, home.path()).await.unwrap();
    }
    assert_eq!(hub.requests_of("/resolve/").len(), 4);
    assert_eq!(omma_ocr::ModelFiles::find(home.path()).unwrap().paths().count(), 3);
    std::fs::write(home.path().join("rec/inference.onnx"), "damaged").unwrap();
    ocr::fetch(&hub.url, None, home.path()).await.unwrap_err();
}
