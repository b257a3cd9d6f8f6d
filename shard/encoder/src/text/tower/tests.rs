//! Compares small models in the layouts of the usual exports with a reference in Python. `models/fixtures/text/make.py`
//! makes and describes both.

mod clip;

use std::path::PathBuf;

use omma_common::deadline::Deadline;
use serde_json::Value;

use omma_common::error::Reason;

use super::*;
use crate::model::layout::TextFiles;
use crate::tests::{config, deadline};
use crate::text::TextEncoder;
use crate::{Device, Encoder, EncoderConfig, ModelSource};

fn fixtures() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/fixtures/text")
}

fn rows() -> Vec<Value> {
    serde_json::from_slice(&std::fs::read(fixtures().join("rows.json")).unwrap()).unwrap()
}

fn row(name: &str) -> Value {
    rows().into_iter().find(|row| row["name"] == name).unwrap()
}

/// A model folder in the layout of its export.
fn folder(row: &Value) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (path, content) in row["files"].as_object().unwrap() {
        let path = folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        match content {
            Value::String(file) => _ = std::fs::copy(fixtures().join(file), path).unwrap(),
            json => std::fs::write(path, json.to_string()).unwrap(),
        }
    }
    folder
}

fn start(folder: &tempfile::TempDir) -> Result<Encoder, ApiError> {
    let model = ModelSource::Directory(folder.path().to_owned());
    Encoder::start(EncoderConfig {
        model,
        device: Device::Cpu,
        workers: 1,
        ..config()
    })
}

fn numbers(value: &Value) -> Vec<f32> {
    value
        .as_array()
        .unwrap()
        .iter()
        .map(|number| number.as_f64().unwrap() as f32)
        .collect()
}

#[tokio::test]
async fn each_kind_of_model_embeds_texts_as_its_reference() {
    for row in rows() {
        let folder = folder(&row);
        let encoder = start(&folder).unwrap();
        assert!(
            encoder.default_model().info().text_tower.starts_with("omma-text-"),
            "{}",
            row["name"]
        );
        for expected in row["texts"].as_array().unwrap() {
            let text = expected["text"].as_str().unwrap();
            let found = encoder
                .default_model()
                .embed_text(text, 0, deadline())
                .await
                .unwrap()
                .embedding
                .unwrap();
            let cosine = cosine(&found, &numbers(&expected["embedding"]));
            assert!(cosine > 0.999, "{}: {text}: {cosine}", row["name"]);
        }
    }
}

#[tokio::test]
async fn a_text_tower_may_not_name_weights_outside_its_folder() {
    let folder = folder(&rows()[0]);
    let mut graph = std::fs::read(fixtures().join("../external.onnx")).unwrap();
    let at = memchr::memmem::find(&graph, b"weights.bin").unwrap();
    graph[at..at + 3].copy_from_slice(b"../");
    std::fs::write(TextFiles::find(folder.path()).unwrap().graph, graph).unwrap();
    let error = start(&folder)
        .unwrap()
        .default_model()
        .embed_text("a dog", 0, deadline())
        .await
        .unwrap_err();
    assert!(
        error.message.contains("only paths within the graph's folder"),
        "{error}"
    );
}

#[test]
fn tokens_are_those_of_the_reference() {
    for row in rows() {
        let folder = folder(&row);
        let files = TextFiles::find(folder.path());
        let files = files.unwrap_or_else(|| TextFiles::beside(folder.path(), folder.path().join("onnx/model.onnx")));
        let json = std::fs::read(files.tokenizer.unwrap()).unwrap();
        let tokenizer = TextTokenizer::new(
            super::tokens::parse(&json).unwrap(),
            TextSettings::read(&files.folders).unwrap(),
            None,
        )
        .unwrap();
        for expected in row["texts"].as_array().unwrap() {
            let tokens = tokenizer
                .tokens(&tokenizer.settings.cleaning.apply(expected["text"].as_str().unwrap()))
                .unwrap();
            assert_eq!(
                serde_json::to_value(&tokens.ids).unwrap(),
                expected["ids"],
                "{}",
                row["name"]
            );
        }
    }
}

#[tokio::test]
async fn a_text_tower_does_not_change_the_vector_space() {
    let folder = folder(&row("CLIP"));
    let with = start(&folder).unwrap().default_model().info().clone();
    std::fs::write(folder.path().join("tokenizer_config.json"), r#"{"pad_token": "a"}"#).unwrap();
    let changed = start(&folder).unwrap().default_model().info().clone();
    std::fs::remove_file(folder.path().join("onnx/text_model.onnx")).unwrap();
    let without = start(&folder).unwrap();
    assert_ne!(with.text_tower, changed.text_tower);
    assert_eq!(
        (&with.space_id, &changed.space_id),
        (
            &without.default_model().info().space_id,
            &without.default_model().info().space_id
        )
    );
    assert!(
        without
            .default_model()
            .embed_text("a dog", 0, deadline())
            .await
            .unwrap_err()
            .message
            .contains("has no text tower")
    );
}

#[tokio::test]
async fn an_unusable_text_tower_is_reported_and_does_not_affect_pictures() {
    let problem = async |name: &str, change: &dyn Fn(&std::path::Path)| {
        let folder = folder(&row(name));
        change(folder.path());
        let error = start(&folder)
            .unwrap()
            .default_model()
            .embed_text("a dog", 0, deadline())
            .await
            .unwrap_err();
        assert!(error.message.contains("cannot be used: "), "{error}");
        error.message
    };
    let without = |file: &'static str| move |folder: &std::path::Path| std::fs::remove_file(folder.join(file)).unwrap();
    assert!(
        problem("CLIP", &without("tokenizer.json"))
            .await
            .contains("no tokenizer.json")
    );
    assert!(
        problem("SigLIP", &without("tokenizer_config.json"))
            .await
            .contains("no file names the padding")
    );
    let planes = |folder: &std::path::Path| {
        _ = std::fs::copy(fixtures().join("../planes.onnx"), folder.join("onnx/vision_model.onnx")).unwrap();
    };
    assert!(problem("CLIP", &planes).await.contains("those of pictures 3"));
    // No file declares any more that this is a SigLIP.
    let nameless = |folder: &std::path::Path| {
        std::fs::remove_file(folder.join("config.json")).unwrap();
        std::fs::write(folder.join("tokenizer_config.json"), "{}").unwrap();
    };
    assert!(problem("SigLIP 2", &nameless).await.contains("depend on the padding"));
}

#[tokio::test]
async fn equal_texts_are_encoded_once_and_late_ones_never() {
    let encoder = start(&folder(&row("CLIP"))).unwrap();
    let embed = |text| encoder.default_model().embed_text(text, 0, deadline());
    let (one, same, other) = tokio::join!(embed("two dogs"), embed("  two \t dogs "), embed("two cats"));
    let one = one.unwrap();
    let same = same.unwrap();
    let other = other.unwrap();
    assert!(one == same && one != other);
    let TextEncoder::Tower(tower) = &encoder.default_model().0.texts else {
        panic!("no text tower")
    };
    assert_eq!(tower.queue.embeddings.len(), 2);
    assert_eq!(embed(" \n").await.unwrap_err().reason, Reason::InvalidArgument);
    let late = encoder
        .default_model()
        .embed_text("three dogs", 0, Deadline::after(std::time::Duration::ZERO))
        .await;
    assert_eq!(late.unwrap_err().reason, Reason::DeadlineExceeded);
}

/// Processor time of this process, in seconds.
fn processor_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let numbers: Vec<f64> = stat
        .rsplit(')')
        .next()
        .unwrap()
        .split(' ')
        .filter_map(|n| n.parse().ok())
        .collect();
    // User and system time, in hundredths; the state before them is a letter.
    (numbers[10] + numbers[11]) / 100.0
}

/// Measures the cost of a query by words and by picture, with the model folder in `OMMA_MODEL`;
/// `models/fixtures/text/clip_sized.py` makes one.
#[tokio::test]
#[ignore = "nightly: benchmark; run it by hand, with a model folder in OMMA_MODEL"]
async fn nightly_cost_of_texts_and_pictures() {
    const QUERIES: u32 = 40;
    let model = ModelSource::Directory(std::env::var_os("OMMA_MODEL").unwrap().into());
    let encoder = Encoder::start(EncoderConfig {
        model,
        device: Device::Cpu,
        workers: 1,
        ..config()
    })
    .unwrap();
    let photo = image::RgbImage::from_fn(1000, 750, |x, y| {
        image::Rgb([(x / 4) as u8, (y / 3) as u8, (x * y / 999) as u8])
    });
    let mut jpeg = std::io::Cursor::new(Vec::new());
    photo.write_to(&mut jpeg, image::ImageFormat::Jpeg).unwrap();
    let jpeg = bytes::Bytes::from(jpeg.into_inner());
    let long = "two dogs play in the snow ".repeat(20);
    let mut begin = processor_seconds();
    let mut cost = |what: &str| {
        let now = processor_seconds();
        eprintln!("{what}: {:.1} ms", (now - begin) * 1e3 / f64::from(QUERIES));
        begin = now;
    };
    for _ in 0..QUERIES {
        encoder.embed(jpeg.clone()).await.unwrap();
    }
    cost("a picture");
    for n in 0..QUERIES {
        encoder
            .default_model()
            .embed_text(&format!("a photo of {n} red bicycles"), 0, deadline())
            .await
            .unwrap();
    }
    cost("a text of a few words");
    for n in 0..QUERIES {
        encoder
            .default_model()
            .embed_text(&format!("{n} {long}"), 0, deadline())
            .await
            .unwrap();
    }
    cost("the longest text");
}
