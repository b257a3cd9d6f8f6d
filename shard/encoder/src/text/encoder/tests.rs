//! Compares tiny models in the common export layouts with a Python reference. `models/fixtures/text/make.py` generates
//! both.

mod clip;

use std::path::PathBuf;

use omma_common::deadline::Deadline;
use serde_json::Value;

use omma_common::error::Reason;

use super::*;
use crate::model::layout::TextEncoderFiles;
use crate::tests::{config, deadline};
use crate::text::TextEmbedder;
use crate::{Device, Encoder, EncoderConfig, ModelSource};

fn fixtures() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/fixtures/text")
}

fn cases() -> Vec<Value> {
    serde_json::from_slice(&std::fs::read(fixtures().join("rows.json")).unwrap()).unwrap()
}

fn case(name: &str) -> Value {
    cases().into_iter().find(|case| case["name"] == name).unwrap()
}

/// Creates the model folder of a test case.
fn folder(case: &Value) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (path, content) in case["files"].as_object().unwrap() {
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

fn to_vector(value: &Value) -> Vec<f32> {
    value
        .as_array()
        .unwrap()
        .iter()
        .map(|number| number.as_f64().unwrap() as f32)
        .collect()
}

#[tokio::test]
async fn each_kind_of_model_embeds_texts_as_its_reference() {
    for case in cases() {
        let folder = folder(&case);
        let encoder = start(&folder).unwrap();
        assert!(
            encoder.default_model().info().text_encoder_id.starts_with("omma-text-"),
            "{}",
            case["name"]
        );
        for expected in case["texts"].as_array().unwrap() {
            let text = expected["text"].as_str().unwrap();
            let embedding = encoder
                .default_model()
                .embed_text(text, 0, deadline())
                .await
                .unwrap()
                .embedding
                .unwrap();
            let cosine = cosine(&embedding, &to_vector(&expected["embedding"]));
            assert!(cosine > 0.999, "{}: {text}: {cosine}", case["name"]);
        }
    }
}

#[tokio::test]
async fn a_text_encoder_may_not_name_weights_outside_its_folder() {
    let folder = folder(&cases()[0]);
    let mut graph = std::fs::read(fixtures().join("../external.onnx")).unwrap();
    let index = memchr::memmem::find(&graph, b"weights.bin").unwrap();
    graph[index..index + 3].copy_from_slice(b"../");
    std::fs::write(TextEncoderFiles::find(folder.path()).unwrap().graph, graph).unwrap();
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
fn tokens_match_the_reference() {
    for case in cases() {
        let folder = folder(&case);
        let files = TextEncoderFiles::find(folder.path());
        let files =
            files.unwrap_or_else(|| TextEncoderFiles::for_graph(folder.path(), folder.path().join("onnx/model.onnx")));
        let json = std::fs::read(files.tokenizer.unwrap()).unwrap();
        let tokenizer = TextTokenizer::new(
            super::tokens::parse(&json).unwrap(),
            TextSettings::read(&files.folders).unwrap(),
            None,
        )
        .unwrap();
        for expected in case["texts"].as_array().unwrap() {
            let tokens = tokenizer
                .tokenize(
                    &tokenizer
                        .settings
                        .normalization
                        .apply(expected["text"].as_str().unwrap()),
                )
                .unwrap();
            assert_eq!(
                serde_json::to_value(&tokens.ids).unwrap(),
                expected["ids"],
                "{}",
                case["name"]
            );
        }
    }
}

#[tokio::test]
async fn a_text_encoder_does_not_change_the_vector_space() {
    let folder = folder(&case("CLIP"));
    let original = start(&folder).unwrap().default_model().info().clone();
    std::fs::write(folder.path().join("tokenizer_config.json"), r#"{"pad_token": "a"}"#).unwrap();
    let changed = start(&folder).unwrap().default_model().info().clone();
    std::fs::remove_file(folder.path().join("onnx/text_model.onnx")).unwrap();
    let without = start(&folder).unwrap();
    assert_ne!(original.text_encoder_id, changed.text_encoder_id);
    assert_eq!(
        (&original.space_id, &changed.space_id),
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
            .contains("has no text encoder")
    );
}

#[tokio::test]
async fn an_unusable_text_encoder_is_reported_and_does_not_affect_images() {
    let error_after = async |name: &str, change: &dyn Fn(&std::path::Path)| {
        let folder = folder(&case(name));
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
        error_after("CLIP", &without("tokenizer.json"))
            .await
            .contains("no tokenizer.json")
    );
    assert!(
        error_after("SigLIP", &without("tokenizer_config.json"))
            .await
            .contains("no file names the padding")
    );
    let planes = |folder: &std::path::Path| {
        _ = std::fs::copy(fixtures().join("../planes.onnx"), folder.join("onnx/vision_model.onnx")).unwrap();
    };
    assert!(error_after("CLIP", &planes).await.contains("image embeddings have 3"));
    // Remove everything that identifies the model as SigLIP.
    let remove_model_type = |folder: &std::path::Path| {
        std::fs::remove_file(folder.join("config.json")).unwrap();
        std::fs::write(folder.join("tokenizer_config.json"), "{}").unwrap();
    };
    assert!(
        error_after("SigLIP 2", &remove_model_type)
            .await
            .contains("depend on the padding")
    );
}

#[tokio::test]
async fn equal_texts_are_cached_and_expired_requests_fail() {
    let encoder = start(&folder(&case("CLIP"))).unwrap();
    let embed = |text| encoder.default_model().embed_text(text, 0, deadline());
    let (first, same, other) = tokio::join!(embed("two dogs"), embed("  two \t dogs "), embed("two cats"));
    let first = first.unwrap();
    let same = same.unwrap();
    let other = other.unwrap();
    assert!(first == same && first != other);
    let TextEmbedder::Encoder(text_encoder) = &encoder.default_model().inner.text_embedder else {
        panic!("no text encoder")
    };
    assert_eq!(text_encoder.queue.embedding_cache.len(), 2);
    assert_eq!(embed(" \n").await.unwrap_err().reason, Reason::InvalidArgument);
    let expired = encoder
        .default_model()
        .embed_text("three dogs", 0, Deadline::after(std::time::Duration::ZERO))
        .await;
    assert_eq!(expired.unwrap_err().reason, Reason::DeadlineExceeded);
}

/// Returns the CPU time of this process, in seconds.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let values: Vec<f64> = stat
        .rsplit(')')
        .next()
        .unwrap()
        .split(' ')
        .filter_map(|n| n.parse().ok())
        .collect();
    // The user and system time, in hundredths of a second. The state field is a letter, and was filtered out.
    (values[10] + values[11]) / 100.0
}

/// Measures the CPU time of text and image queries for the model folder in `OMMA_MODEL`.
/// `models/fixtures/text/clip_sized.py` generates a suitable model.
#[tokio::test]
#[ignore = "nightly: benchmark; run it by hand, with a model folder in OMMA_MODEL"]
async fn nightly_cost_of_texts_and_images() {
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
    let mut previous = cpu_seconds();
    let mut report_cost = |label: &str| {
        let now = cpu_seconds();
        eprintln!("{label}: {:.1} ms", (now - previous) * 1e3 / f64::from(QUERIES));
        previous = now;
    };
    for _ in 0..QUERIES {
        encoder.embed(jpeg.clone()).await.unwrap();
    }
    report_cost("an image");
    for n in 0..QUERIES {
        encoder
            .default_model()
            .embed_text(&format!("a photo of {n} red bicycles"), 0, deadline())
            .await
            .unwrap();
    }
    report_cost("a text of a few words");
    for n in 0..QUERIES {
        encoder
            .default_model()
            .embed_text(&format!("{n} {long}"), 0, deadline())
            .await
            .unwrap();
    }
    report_cost("the longest text");
}
