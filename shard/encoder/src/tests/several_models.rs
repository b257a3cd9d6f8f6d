// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::path::Path;

use omma_common::error::Reason;

use super::*;

fn tiny_model(name: &str) -> ModelSource {
    ModelSource::Directory(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("models/fixtures/publishers")
            .join(name),
    )
}

#[tokio::test]
async fn a_model_gives_the_same_embedding_alone_with_others_and_for_a_job() {
    let encoder = encoder();
    let image = image(1, ImageFormat::Png);
    let models =
        [tiny_model("siglip"), ModelSource::BuiltIn, tiny_model("dinov2")].map(|source| encoder.load(&source).unwrap());
    assert_eq!(
        models.each_ref().map(|model| model.info().supports_text),
        [true, true, false]
    );
    let together = encoder
        .encode(image.clone(), &models, Flow::DEFAULT, deadline(), false)
        .await
        .unwrap();
    for (model, embedding) in models.iter().zip(together.embeddings) {
        let alone = encoder.encode(
            image.clone(),
            std::slice::from_ref(model),
            Flow::DEFAULT,
            deadline(),
            false,
        );
        assert_eq!(alone.await.unwrap().embeddings[0], embedding);
        assert_eq!(
            encoder
                .encode_in_background(image.clone(), model, 0, deadline())
                .await
                .unwrap(),
            embedding
        );
    }
    assert_eq!(models[0].counters().images, 3);
}

#[test]
fn the_default_model_is_not_loaded_again() {
    let copy = ModelSource::Directory(Path::new(env!("CARGO_MANIFEST_DIR")).join("models/efficientnet-lite0"));
    assert!(Arc::ptr_eq(
        &encoder().load(&copy).unwrap().inner,
        &encoder().default_model().inner
    ));
    assert_eq!(encoder().memory_needed(&copy).unwrap(), 0);
    assert!(encoder().memory_needed(&ModelSource::BuiltInCompact).unwrap() > 50 << 20);
}

#[tokio::test]
async fn jobs_obey_the_limits_and_use_the_loaded_weights() {
    let encoder = Encoder::start(EncoderConfig {
        max_image_pixels: 1000,
        workers: 1,
        ..config()
    })
    .unwrap();
    let folder = fixture("planes.onnx");
    let model = encoder.load(&ModelSource::Directory(folder.path().to_owned())).unwrap();
    let large = encoder
        .encode_in_background(image(1, ImageFormat::Png), &model, 0, deadline())
        .await;
    assert_eq!(large.unwrap_err().reason, Reason::ImageTooLarge);
    let embed = async || {
        encoder
            .encode_in_background(small_image(), &model, 0, deadline())
            .await
            .unwrap()
    };
    let before = embed().await;
    std::fs::write(folder.path().join("onnx/model.onnx"), "another model").unwrap();
    assert_eq!(embed().await, before);
}
