//! Compares tiny models with the `transformers` library. `models/fixtures/publishers/make.py` generates the models and
//! the expected embeddings.

use std::path::{Path, PathBuf};

use omma_common::error::ApiError;
use serde_json::Value;

use super::Precision::{self, Float, Float16, Int8};
use crate::cores::{Purpose, RunningTask};
use crate::inference::runtime;
use crate::inference::session::{ExecutionOptions, ImageSession};
use crate::model::Model;
use crate::tests::{config, deadline};
use crate::{Device, Encoder, EncoderConfig, ModelSource};

pub(crate) fn fixtures() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/fixtures/publishers")
}

pub(crate) fn start(folder: &Path, precision: Precision) -> Result<Encoder, ApiError> {
    let model = ModelSource::Directory(folder.to_owned());
    Encoder::start(EncoderConfig {
        model,
        device: Device::Cpu,
        precision: Some(precision),
        ..config()
    })
}

/// Copies a fixture model, and applies `change` to the bytes of `file`.
pub(crate) fn modified_copy(name: &str, file: &str, change: impl FnOnce(&mut Vec<u8>)) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for entry in std::fs::read_dir(fixtures().join(name)).unwrap().flatten() {
        std::fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    let mut bytes = std::fs::read(copy.path().join(file)).unwrap();
    change(&mut bytes);
    std::fs::write(copy.path().join(file), bytes).unwrap();
    copy
}

fn replace(old: &str, new: &str) -> impl FnOnce(&mut Vec<u8>) {
    move |bytes| {
        let index = memchr::memmem::find(bytes, old.as_bytes()).unwrap_or_else(|| panic!("{old} is not there"));
        bytes.splice(index..index + old.len(), new.bytes());
    }
}

/// Applies `change` to the data of a tensor.
fn change_tensor(tensor: &str, change: impl FnOnce(&mut [u8])) -> impl FnOnce(&mut Vec<u8>) {
    move |bytes| {
        let start = 8 + u64::from_le_bytes(bytes[..8].try_into().unwrap()) as usize;
        let header: Value = serde_json::from_slice(&bytes[8..start]).unwrap();
        let [from, to] = [0, 1].map(|end| start + header[tensor]["data_offsets"][end].as_u64().unwrap() as usize);
        change(&mut bytes[from..to]);
    }
}

/// Changes one bit of a tensor.
fn flip_bit(tensor: &str) -> impl FnOnce(&mut Vec<u8>) {
    change_tensor(tensor, |data| data[0] ^= 1)
}

#[tokio::test]
async fn every_architecture_agrees_with_transformers_in_all_precisions_and_one_space() {
    let expected: Value = serde_json::from_slice(&std::fs::read(fixtures().join("expected.json")).unwrap()).unwrap();
    let image = bytes::Bytes::from(std::fs::read(fixtures().join("picture.png")).unwrap());
    for (name, expected) in expected.as_object().unwrap() {
        let mut spaces = Vec::new();
        for (precision, min_cosine) in [(Float, 0.999_99), (Float16, 0.999_9), (Int8, 0.995)] {
            let check = |label: &str, actual: Vec<f32>, reference: &Value| {
                let reference = reference.as_array().unwrap();
                let cosine: f64 = actual
                    .iter()
                    .zip(reference)
                    .map(|(a, b)| f64::from(*a) * b.as_f64().unwrap())
                    .sum();
                assert!(
                    actual.len() == reference.len() && cosine > min_cosine,
                    "{name}, {precision:?}, {label}: {cosine}"
                );
            };
            let encoder = start(&fixtures().join(name), precision).unwrap();
            let encoded = encoder.embed(image.clone()).await.unwrap();
            check("the image", encoded, &expected["picture"]);
            for (text, reference) in expected["texts"].as_object().into_iter().flatten() {
                check(
                    text,
                    encoder
                        .default_model()
                        .embed_text(text, 0, deadline())
                        .await
                        .unwrap()
                        .embedding
                        .unwrap(),
                    reference,
                );
            }
            let long = encoder
                .default_model()
                .embed_text(&"a dog ".repeat(150), 0, deadline())
                .await;
            assert_eq!(long.is_ok(), expected.get("texts").is_some(), "{name}: {long:?}");
            spaces.push(encoder.default_model().info().space_id.clone());
        }
        assert!(spaces.iter().all(|space| *space == spaces[0]), "{name}");
    }
}

#[test]
fn an_embedding_depends_neither_on_its_batch_nor_on_the_threads() {
    let runtime = runtime::load(config().runtime_library.as_deref()).unwrap();
    for name in ["siglip", "clip", "dinov2"] {
        let model = Model::read(&ModelSource::Directory(fixtures().join(name))).unwrap();
        let open = |threads| {
            ImageSession::open(
                &runtime,
                &model,
                ExecutionOptions {
                    device: Device::Cpu,
                    threads,
                    precision: Some(Int8),
                },
            )
        };
        let image = |scale: f32| (0..3 * 32 * 32).map(move |i| scale * (i as f32).sin());
        let alone = open(1)
            .unwrap()
            .run_normalized(&image(1.0).collect::<Vec<_>>())
            .unwrap()
            .remove(0);
        let batch: Vec<f32> = [1000.0, 1.0, 0.0].into_iter().flat_map(image).collect();
        let _task = RunningTask::new(Purpose::Query);
        let together = open(3).unwrap().run_normalized(&batch).unwrap();
        assert!(together.iter().flatten().all(|number| number.is_finite()), "{name}");
        assert!(
            alone.iter().zip(&together[1]).all(|(a, b)| (a - b).abs() < 1e-4),
            "{name}: {alone:?} {together:?}"
        );
    }
}

#[tokio::test]
async fn an_embedding_does_not_depend_on_other_requests() {
    let encoder = start(&fixtures().join("siglip"), Int8).unwrap();
    let image = bytes::Bytes::from(std::fs::read(fixtures().join("picture.png")).unwrap());
    let model = encoder.default_model();
    // A query on an idle node is spread over the cores. Background texts are neither spread nor cached.
    let text_alone = model.embed_text("a dog", 0, deadline()).await.unwrap().embedding;
    let image_alone = encoder.embed(image.clone()).await.unwrap();

    let client = async |client: usize| {
        for round in 0..20 {
            let other_text = "a cat ".repeat(1 + client * round);
            model.embed_text(&other_text, 0, deadline()).await.unwrap();
            let text = model.embed_text_in_background("a dog", deadline()).await.unwrap();
            assert_eq!(text.embedding, text_alone);
            assert_eq!(encoder.embed(image.clone()).await.unwrap(), image_alone);
        }
    };
    futures::future::join_all((0..6).map(client)).await;
}

#[tokio::test]
async fn merged_padding_keeps_its_weight() {
    // Without position embeddings, all padding tokens are equal.
    let positions = change_tensor("text_model.embeddings.position_embedding.weight", |data| data.fill(0));
    let folder = modified_copy("siglip", "model.safetensors", positions);
    let [exact, merged] = [Float, Int8].map(|precision| start(folder.path(), precision).unwrap());
    for text in ["dog", "a photo of a dog"] {
        let embed = async |encoder: &Encoder| {
            let embedded = encoder.default_model().embed_text(text, 0, deadline()).await;
            embedded.unwrap().embedding.unwrap()
        };
        let products = embed(&exact).await.into_iter().zip(embed(&merged).await);
        let cosine: f32 = products.map(|(a, b)| a * b).sum();
        assert!(cosine > 0.999, "{text}: {cosine}");
    }
}

#[test]
fn the_vector_space_depends_only_on_the_image_encoder() {
    let info = |folder: &Path| start(folder, Int8).unwrap().default_model().info().clone();
    let original = info(&fixtures().join("siglip"));
    // Stored collections depend on this ID, so it must never change.
    assert_eq!(original.space_id, "omma-enc-56734a2f3aefbd40");
    let weights = modified_copy("siglip", "model.safetensors", flip_bit("vision_model.head.probe"));
    let settings = modified_copy("siglip", "config.json", |bytes| {
        let mut config: Value = serde_json::from_slice(bytes).unwrap();
        config["vision_config"]["num_attention_heads"] = 4.into();
        *bytes = config.to_string().into();
    });
    assert!(
        [weights, settings]
            .iter()
            .all(|other| info(other.path()).space_id != original.space_id)
    );
    let texts = info(modified_copy("siglip", "model.safetensors", flip_bit("text_model.head.bias")).path());
    assert!(texts.space_id == original.space_id && texts.text_encoder_id != original.text_encoder_id);
}

#[test]
fn errors_say_what_is_wrong_with_the_files() {
    let weights = "model.safetensors";
    for (folder, expected) in [
        (
            modified_copy("dinov2", "config.json", replace("\"dinov2\"", "\"resnet\"")),
            "resnet, and Omma runs SigLIP",
        ),
        (
            modified_copy("dinov2", "config.json", replace("\"gelu\"", "\"relu\"")),
            "activation is relu",
        ),
        (
            modified_copy("dinov2", "config.json", replace("_heads\": 2", "_heads\": 5")),
            "cannot be used",
        ),
        (
            modified_copy("dinov2", weights, |bytes| bytes.truncate(bytes.len() - 1)),
            "damaged or incomplete",
        ),
        (
            modified_copy("dinov2", weights, |bytes| bytes[..8].fill(0xff)),
            "damaged or incomplete",
        ),
        (modified_copy("dinov2", weights, Vec::clear), "damaged or incomplete"),
        (
            modified_copy("dinov2", weights, replace("1.mlp.fc1.weight", "1.mlp.fc7.weight")),
            "no tensor encoder.layer.1.mlp.fc1",
        ),
        (
            modified_copy(
                "dinov2",
                weights,
                change_tensor("encoder.layer.0.mlp.fc1.weight", |data| data[..4].fill(0xff)),
            ),
            "a weight is infinite or not a number",
        ),
        (
            modified_copy("dinov2", weights, replace("\"F32\"", "\"I32\"")),
            "has the type I32",
        ),
        (
            modified_copy("dinov2", weights, replace("[1,1,32]", "[1,0,32]")),
            "bytes for the shape",
        ),
        (
            modified_copy(
                "clip",
                "model.safetensors.index.json",
                replace("\"model-0", "\"../model-0"),
            ),
            "not a file in its folder",
        ),
    ] {
        let message = start(folder.path(), Int8)
            .err()
            .unwrap_or_else(|| panic!("{expected}"))
            .message;
        assert!(message.contains(expected), "{expected}: {message}");
    }
}
