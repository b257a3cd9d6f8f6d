//! Tests the whole encoder, with the real runtime and the built-in model.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

mod several_models;

use std::sync::OnceLock;

use image::{ImageFormat, RgbImage};

use super::*;

/// Returns the encoder that all tests share, because a process can load only one runtime. The library is downloaded on
/// first use.
pub(super) fn encoder() -> &'static Encoder {
    static ENCODER: OnceLock<Encoder> = OnceLock::new();
    ENCODER.get_or_init(|| {
        let config = EncoderConfig {
            device: Device::Cpu,
            workers: 2,
            ..config()
        };
        Encoder::start(config).unwrap()
    })
}

pub(super) fn config() -> EncoderConfig {
    let library = omma_fetch::onnxruntime().unwrap();
    EncoderConfig {
        runtime_library: Some(library),
        ..EncoderConfig::default()
    }
}

pub(super) fn deadline() -> Deadline {
    Deadline::after(Duration::from_secs(60))
}

impl Encoder {
    /// The embedding of an image by the default model.
    pub(crate) async fn embed(&self, image: Bytes) -> Result<Vec<f32>, ApiError> {
        let models = [self.default_model().clone()];
        Ok(self
            .encode(image, &models, Flow::DEFAULT, deadline(), false)
            .await?
            .embeddings
            .remove(0)
            .whole_image)
    }
}

fn image(seed: u32, format: ImageFormat) -> Bytes {
    let pattern = |x: u32, y: u32, k: u32| (((x * k / 7) ^ (y * (k + seed) / 5)) % 256) as u8;
    let image = RgbImage::from_fn(300, 200, |x, y| {
        image::Rgb([pattern(x, y, 3), pattern(x, y, 5), pattern(x, y, 2)])
    });
    let mut out = std::io::Cursor::new(Vec::new());
    image.write_to(&mut out, format).unwrap();
    out.into_inner().into()
}

fn cosine(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

#[tokio::test]
async fn only_the_same_image_gets_the_same_embedding() {
    let encode = |bytes| async { encoder().embed(bytes).await.unwrap() };
    let png = encode(image(1, ImageFormat::Png)).await;
    assert_eq!(png.len(), 1280);
    assert!((cosine(&png, &png) - 1.0).abs() < 1e-5);
    assert_eq!(
        png,
        encode(image(1, ImageFormat::Png)).await,
        "the same file must give the same embedding"
    );
    assert!(cosine(&png, &encode(image(1, ImageFormat::Bmp)).await) > 0.99999);
    let other = cosine(&png, &encode(image(9, ImageFormat::Png)).await);
    assert!(other < 0.99, "{other}");
}

#[tokio::test]
async fn similar_images_are_near_each_other() {
    let encode = |image: image::DynamicImage| async move {
        let mut png = std::io::Cursor::new(Vec::new());
        image.write_to(&mut png, ImageFormat::Png).unwrap();
        encoder().embed(png.into_inner().into()).await.unwrap()
    };
    let disc = |x: u32, y: u32| x.abs_diff(50).pow(2) + y.abs_diff(50).pow(2) < 1600;
    let icon = |ink: u8, inside: &dyn Fn(u32, u32) -> bool| {
        let pixel = |x, y| image::Rgba(if inside(x, y) { [ink, ink, ink, 255] } else { [0; 4] });
        image::RgbaImage::from_fn(100, 100, pixel).into()
    };
    let black = encode(icon(0, &disc)).await;
    let opaque = RgbImage::from_fn(100, 100, |x, y| image::Rgb([if disc(x, y) { 0 } else { 255 }; 3]));
    assert!(cosine(&black, &encode(opaque.into()).await) > 0.9999);
    let others = [
        encode(icon(0, &|x, _| x / 10 % 2 == 0)).await,
        encode(icon(255, &|x, _| x / 10 % 2 == 0)).await,
    ];
    let white = encode(icon(255, &disc)).await;
    assert!(cosine(&black, &white) > 0.6, "{}", cosine(&black, &white));
    assert!(
        others
            .iter()
            .all(|other| cosine(&black, other) < 0.5 && cosine(&white, other) < 0.5)
    );
    let solid = |gray: u8| encode(RgbImage::from_pixel(50, 40, image::Rgb([gray; 3])).into());
    let gray = solid(128).await;
    assert!(cosine(&gray, &solid(120).await) > 0.99 && cosine(&gray, &solid(255).await) > 0.9);
    assert!(cosine(&gray, &black) < 0.7 && cosine(&gray, &others[0]) < 0.7);
}

#[test]
fn the_vector_space_keeps_its_identifier() {
    // Stored collections become unusable if this identifier changes: only a new model or preprocessing may change it.
    let info = encoder().default_model().info();
    assert_eq!((info.space_id.as_str(), info.dimension), (SPACE, 1280));
}

const SPACE: &str = "omma-enc-9659a17eb865ecac";
const COMPACT_SPACE: &str = "omma-enc-6c3fb94810e82fb2";

#[tokio::test]
async fn the_compact_model_has_a_space_of_its_own() {
    encoder();
    let compact = EncoderConfig {
        model: ModelSource::BuiltInCompact,
        device: Device::Cpu,
        workers: 1,
        ..config()
    };
    let compact = Encoder::start(compact).unwrap();
    assert_eq!(
        (
            compact.default_model().info().space_id.as_str(),
            compact.default_model().info().dimension
        ),
        (COMPACT_SPACE, 512)
    );
    let mut near = Vec::new();
    let mut far = Vec::new();
    for encoder in [encoder(), &compact] {
        let encode = |seed, format| encoder.embed(image(seed, format));
        let png = encode(1, ImageFormat::Png).await.unwrap();
        let bmp = encode(1, ImageFormat::Bmp).await.unwrap();
        near.push(cosine(&png, &bmp));
        far.push(cosine(&png, &encode(9, ImageFormat::Png).await.unwrap()));
    }
    assert!(
        near.iter().all(|near| *near > 0.9999) && far[1] < far[0],
        "{near:?} {far:?}"
    );
    let compact = &compact;
    let embed = |text| async move {
        compact
            .default_model()
            .embed_text(text, 0, deadline())
            .await
            .unwrap()
            .embedding
            .unwrap()
    };
    let dog = embed("a dog").await;
    let puppy = embed("a puppy").await;
    let ship = embed("a ship").await;
    assert!(dog.len() == 512 && cosine(&dog, &puppy) > cosine(&dog, &ship));
}

#[test]
fn a_model_directory_gives_the_same_space() {
    encoder();
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/efficientnet-lite0");
    let model = ModelSource::Directory(directory);
    let copy = Encoder::start(EncoderConfig {
        model,
        device: Device::Cpu,
        workers: 1,
        ..config()
    })
    .unwrap();
    assert_eq!(
        copy.default_model().info().space_id,
        encoder().default_model().info().space_id
    );
}

#[tokio::test]
async fn only_the_built_in_model_embeds_text_without_a_text_encoder() {
    let result = encoder()
        .default_model()
        .embed_text("a dog", 0, deadline())
        .await
        .unwrap();
    assert_eq!((result.embedding.unwrap().len(), result.unknown_words.len()), (1280, 0));
    let long = "dog ".repeat(250);
    assert!(encoder().default_model().embed_text(&long, 0, deadline()).await.is_ok());
    let error = encoder()
        .default_model()
        .embed_text(&(long + "."), 0, deadline())
        .await
        .unwrap_err();
    assert_eq!(error.message, "the text has 1001 bytes; at most 1000 are accepted");
    let other = start("batch1.onnx").unwrap();
    let error = other
        .default_model()
        .embed_text("a dog", 0, deadline())
        .await
        .unwrap_err();
    assert!(
        error.message.contains("has no text encoder") && other.default_model().info().text_encoder_id.is_empty(),
        "{error}"
    );
}

#[test]
fn unavailable_devices() {
    encoder();
    let auto = Encoder::start(EncoderConfig {
        device: Device::Auto,
        workers: 1,
        ..config()
    })
    .unwrap();
    assert_eq!(
        auto.default_model().device(),
        Device::Cpu,
        "the library of the CPU package has no CUDA"
    );
    let cuda = Encoder::start(EncoderConfig {
        device: Device::Cuda(0),
        workers: 1,
        ..config()
    })
    .err()
    .unwrap();
    assert!(cuda.message.contains("cannot run on cuda:0"), "{cuda}");
}

#[test]
fn invalid_graphs() {
    encoder();
    let folder = tempfile::tempdir().unwrap();
    let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/efficientnet-lite0");
    std::fs::write(folder.path().join("model.onnx"), "not a graph").unwrap();
    std::fs::copy(
        source.join("preprocessor_config.json"),
        folder.path().join("preprocessor_config.json"),
    )
    .unwrap();
    let start = || {
        let model = ModelSource::Directory(folder.path().to_owned());
        Encoder::start(EncoderConfig {
            model,
            device: Device::Cpu,
            ..config()
        })
        .err()
        .unwrap()
    };
    assert!(start().message.contains("cannot be used"), "{}", start());
    // The right graph with the preprocessing of another size.
    std::fs::copy(source.join("model.onnx"), folder.path().join("model.onnx")).unwrap();
    let json = std::fs::read_to_string(source.join("preprocessor_config.json")).unwrap();
    std::fs::write(
        folder.path().join("preprocessor_config.json"),
        json.replace("224", "192"),
    )
    .unwrap();
    let error = start().to_string();
    assert!(error.contains("[batch, 3, 192, 192]"), "{error}");
}

/// A folder with one of the small test graphs and a preprocessing that leaves images of 8 x 8 pixels unchanged.
fn fixture(graph: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let graphs = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("models/fixtures");
    std::fs::create_dir(folder.path().join("onnx")).unwrap();
    std::fs::copy(graphs.join(graph), folder.path().join("onnx/model.onnx")).unwrap();
    let config = r#"{"do_resize": false, "crop_size": 8, "do_rescale": false, "do_normalize": false}"#;
    std::fs::write(folder.path().join("preprocessor_config.json"), config).unwrap();
    folder
}

fn start(graph: &str) -> Result<Encoder, ApiError> {
    encoder();
    let folder = fixture(graph);
    let model = ModelSource::Directory(folder.path().to_owned());
    Encoder::start(EncoderConfig {
        model,
        device: Device::Cpu,
        workers: 1,
        max_batch: 8,
        ..config()
    })
}

/// An image of 8 x 8 pixels with red in the first row and green everywhere.
fn small_image() -> Bytes {
    let image = RgbImage::from_fn(8, 8, |_, y| image::Rgb([if y == 0 { 200 } else { 0 }, 100, 0]));
    let mut out = std::io::Cursor::new(Vec::new());
    image.write_to(&mut out, ImageFormat::Png).unwrap();
    out.into_inner().into()
}

#[tokio::test]
async fn each_kind_of_output_is_read() {
    for (graph, dimension, first_component) in [
        ("tokens.onnx", 64, 8f32.sqrt().recip()),
        ("planes.onnx", 3, 0.242_54),
        ("batch1.onnx", 3, 0.242_54),
        ("half.onnx", 3, 0.242_54),
        ("towers.onnx", 3, 0.242_54),
    ] {
        let encoder = start(graph).unwrap();
        assert_eq!(encoder.default_model().info().dimension, dimension, "{graph}");
        let embedding = encoder.embed(small_image()).await.unwrap();
        assert!((embedding[0] - first_component).abs() < 1e-4, "{graph}: {embedding:?}");
    }
}

#[test]
fn errors_of_unusable_models() {
    for (graph, expected) in [
        ("classes.onnx", "no output is an embedding"),
        ("batch4.onnx", "batches of 4"),
    ] {
        let error = start(graph).err().unwrap();
        assert!(error.message.contains(expected), "{graph}: {error}");
    }
}

#[test]
fn a_model_with_an_infinite_output_is_rejected() {
    let error = start("infinite.onnx").map(drop).unwrap_err();
    assert!(error.message.contains("infinite or not a number"), "{error}");
}
