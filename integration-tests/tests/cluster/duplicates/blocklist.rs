//! An upsert that is checked against another collection stores no blocked picture without saying so.

use std::io::Cursor;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use image::codecs::gif::GifEncoder;
use image::imageops::{flip_horizontal, replace, thumbnail};
use image::{DynamicImage, Frame, ImageFormat, Pixel, Rgb, RgbImage, Rgba, RgbaImage};
use omma_client::{
    CollectionOptions, Omma, ReadOptions, SearchOptions, image_from_content, image_from_embedding, query,
};
use omma_common::error::Reason;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::Client;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{jpeg, scene};
use omma_proto::attributes::{string, strings};
use omma_proto::v1::{CheckVerdict, NewImage, UpsertImagesRequest};
use serde_json::json;
use tonic::Code;

use super::commands::pluck;
use crate::home::Home;

const BLOCKED: u64 = 1;
const HARMLESS: u64 = 2;

fn checked(id: &str, content: Bytes, blocklist: &str) -> NewImage {
    NewImage {
        check_against: blocklist.to_owned(),
        ..image_from_content(id, content)
    }
}

/// Returns the blocked scene, with stripes across its top and a sticker in its middle.
fn meme() -> Result<Bytes> {
    let mut image = scene(BLOCKED);
    for (x, y, pixel) in image.enumerate_pixels_mut() {
        if (10..50).contains(&y) && (30..370).contains(&x) && x % 12 < 8 {
            *pixel = Rgb([if x % 12 < 2 { 0 } else { 255 }; 3]);
        } else if x.abs_diff(200).pow(2) + y.abs_diff(170).pow(2) < 45 * 45 {
            *pixel = Rgb([255, 220, 0]);
        }
    }
    jpeg(&image, 80)
}

fn gif(scenes: &[u64]) -> Result<Bytes> {
    let to_frame = |seed: &u64| {
        let pixels: RgbImage = thumbnail(&scene(*seed), 200, 150);
        Frame::new(DynamicImage::from(pixels).into_rgba8())
    };
    let mut file = Vec::new();
    GifEncoder::new_with_speed(&mut file, 30).encode_frames(scenes.iter().map(to_frame))?;
    Ok(file.into())
}

/// Returns four scenes in two rows.
fn collage(seeds: [u64; 4]) -> Result<Bytes> {
    let mut image = RgbImage::new(800, 600);
    for (position, seed) in (0..).zip(seeds) {
        replace(&mut image, &scene(seed), position % 2 * 400, position / 2 * 300);
    }
    jpeg(&image, 85)
}

/// Returns a file that is an empty black frame on a white page, and shows a scene on a black one.
fn hidden_in_alpha(seed: u64, format: ImageFormat) -> Result<Bytes> {
    let picture = scene(seed);
    let image = RgbaImage::from_fn(picture.width(), picture.height(), |x, y| match x.min(y) {
        0..4 => Rgba([0, 0, 0, 255]),
        _ => Rgba([255, 255, 255, picture.get_pixel(x, y).to_luma()[0]]),
    });
    let mut file = Cursor::new(Vec::new());
    image.write_to(&mut file, format)?;
    Ok(file.into_inner().into())
}

async fn create_blocklist(omma: &Omma, name: &str, options: CollectionOptions) -> Result<()> {
    omma.create_collection_with(name, options).await?;
    let image = image_from_content("banned", jpeg(&scene(BLOCKED), 90)?);
    omma.upsert_images(name, vec![image]).await?.remove(0).result?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pasted_copy_is_found_although_other_blocked_images_resemble_the_upload_more() -> Result<()> {
    const LIST: &str = "collage-list";
    const UPLOADS: &str = "collage-uploads";
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection(UPLOADS, None).await?;
    create_blocklist(&omma, LIST, CollectionOptions::default()).await?;
    let other_collage = |n: u64| {
        let content = collage([0, 1, 2, 3].map(|position| 100 + 4 * n + position))?;
        anyhow::Ok(image_from_content(format!("other-{n}"), content))
    };
    let others = (0..20).map(other_collage).collect::<Result<_>>()?;
    for outcome in omma.upsert_images(LIST, others).await? {
        outcome.result?;
    }

    let mut crowded_out_count = 0;
    // With position 4, the collage lacks the blocked scene.
    for position in 0..=4 {
        let content = collage([0, 1, 2, 3].map(|n| if n == position { BLOCKED } else { 10 + n }))?;
        let whole = query::image(content.clone(), 10);
        let hits = omma.search(LIST, whole, &SearchOptions::default()).await?.hits;
        crowded_out_count += usize::from(position < 4 && hits.iter().all(|hit| hit.id != "banned"));

        let upload = checked("collage", content, LIST);
        let outcome = omma.upsert_images(UPLOADS, vec![upload]).await?.remove(0);
        let found = outcome.result.as_ref().err().map(|error| error.metadata("match_id"));
        ensure!(found == (position < 4).then_some(Some("banned")), "{outcome:?}");
    }
    ensure!(crowded_out_count > 0, "the whole collages find the blocked scene");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_does_not_pass_is_rejected_or_flagged() -> Result<()> {
    const LIST: &str = "check-list";
    const BARE_LIST: &str = "check-list-without-thumbnails";
    const UPLOADS: &str = "check-uploads";
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection(UPLOADS, None).await?;
    create_blocklist(&omma, LIST, CollectionOptions::default()).await?;
    let without_thumbnails = CollectionOptions {
        without_thumbnails: true,
        ..CollectionOptions::default()
    };
    create_blocklist(&omma, BARE_LIST, without_thumbnails).await?;

    let harmless = jpeg(&scene(HARMLESS), 80)?;
    let mirrored = jpeg(&flip_horizontal(&scene(BLOCKED)), 70)?;
    let animation = gif(&[HARMLESS, 3, BLOCKED])?;
    let damaged = animation.slice(..animation.len() - 2000);
    let first_frame = NewImage {
        file_attributes: [("traits".to_owned(), strings(["animation"]))].into(),
        ..checked("first frame", harmless.clone(), LIST)
    };
    let transparent = |id, seed, format| anyhow::Ok(checked(id, hidden_in_alpha(seed, format)?, LIST));
    let svg = r#"<svg xmlns="http://www.w3.org/2000/svg" width="99" height="99"><circle r="70"/>
        <rect width="99" height="9" opacity="0"><animate attributeName="opacity" to="1" dur="1s"/></rect></svg>"#;
    let cases = [
        (checked("harmless", harmless, LIST), None),
        (checked("harmless animation", gif(&[HARMLESS, 3])?, LIST), None),
        (transparent("harmless transparency", HARMLESS, ImageFormat::Png)?, None),
        (transparent("PNG on black", BLOCKED, ImageFormat::Png)?, Some("matched")),
        (
            transparent("TIFF on black", BLOCKED, ImageFormat::Tiff)?,
            Some("matched"),
        ),
        (checked("drawing", svg.into(), LIST), Some("incomplete")),
        (checked("mirrored", mirrored.clone(), LIST), Some("matched")),
        (checked("meme", meme()?, LIST), Some("matched")),
        (checked("last frame", animation, LIST), Some("matched")),
        (checked("damaged last frame", damaged, LIST), Some("incomplete")),
        (first_frame, Some("incomplete")),
        (checked("no thumbnails", mirrored, BARE_LIST), Some("incomplete")),
    ];
    let ids: Vec<_> = cases.iter().map(|(image, _)| image.id.clone()).collect();
    let options = ReadOptions::default();

    let images = cases.iter().map(|(image, _)| image.clone());
    let outcomes = omma.upsert_images(UPLOADS, images.clone().collect()).await?;
    for (outcome, (_, flag)) in outcomes.iter().zip(&cases) {
        let expected = match flag {
            Some("matched") => Some((Some(Reason::ImageBlocked), Some("banned"))),
            Some(_) => Some((Some(Reason::CheckIncomplete), None)),
            None => None,
        };
        let error = outcome.result.as_ref().err();
        let found = error.map(|error| (error.reason(), error.metadata("match_id")));
        ensure!(found == expected, "{outcome:?}");
    }
    let stored = omma.batch_get_images(UPLOADS, ids.clone(), &options).await?;
    ensure!(stored.iter().map(|image| &image.id).eq(&ids[..3]), "{stored:?}");

    // An uploader cannot choose the flag.
    let with_flag = |image| NewImage {
        flag_attribute: "review".to_owned(),
        attributes: [("review".to_owned(), string("approved"))].into(),
        ..image
    };
    let outcomes = omma.upsert_images(UPLOADS, images.map(with_flag).collect()).await?;
    let stored = omma.batch_get_images(UPLOADS, ids, &options).await?;
    ensure!(stored.len() == cases.len(), "{outcomes:?}");
    for ((outcome, image), (_, flag)) in outcomes.iter().zip(&stored).zip(&cases) {
        let check = outcome.check.as_ref().context("no result of the check")?;
        let verdict = format!("CHECK_VERDICT_{}", flag.unwrap_or("passed").to_uppercase());
        ensure!(check.verdict().as_str_name() == verdict, "{outcome:?}");
        ensure!(
            check.matches.len() == usize::from(*flag == Some("matched")),
            "{outcome:?}"
        );
        ensure!(image.attributes.get("review") == flag.map(string).as_ref(), "{image:?}");
    }

    // A check that cannot even begin stores nothing, with or without a flag.
    let embedding = NewImage {
        check_against: LIST.to_owned(),
        ..image_from_embedding("new", vec![1.0; 1280])
    };
    for image in [
        checked("new", meme()?, "check-typo"),
        checked("new", meme()?, UPLOADS),
        embedding,
    ] {
        let result = omma.upsert_images(UPLOADS, vec![with_flag(image)]).await;
        let error = result.err().context("the upsert has succeeded")?;
        ensure!(error.message().contains("check_against"), "{error}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_reports_the_check_of_each_stored_image_as_it_was() -> Result<()> {
    const LIST: &str = "check-retry-list";
    const UPLOADS: &str = "check-retry-uploads";
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection(UPLOADS, None).await?;
    create_blocklist(&omma, LIST, CollectionOptions::default()).await?;

    let flagged = NewImage {
        flag_attribute: "review".to_owned(),
        ..checked("flagged", meme()?, LIST)
    };
    let request = UpsertImagesRequest {
        collection: UPLOADS.to_owned(),
        images: vec![flagged, checked("rejected", meme()?, LIST)],
        request_id: "check-retry".to_owned(),
    };
    let client = cluster.client()?;
    let send = async || {
        anyhow::Ok(
            client
                .images()
                .upsert_images(request.clone())
                .await?
                .into_inner()
                .results,
        )
    };

    let first = send().await?;
    let verdict = first[0].check.as_ref().map(|check| check.verdict());
    ensure!(
        verdict == Some(CheckVerdict::Matched) && first[1].error.is_some(),
        "{first:?}"
    );

    // The rejection had no effect, so that image is checked again.
    omma.delete_images(LIST, vec!["banned".to_owned()]).await?;
    let second = send().await?;
    ensure!(second[0] == first[0] && second[1].error.is_none(), "{second:?}");

    omma.delete_collection(LIST).await?;
    let third = send().await?;
    ensure!(third == second, "{third:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_needs_permission_to_read_all_of_the_blocklist() -> Result<()> {
    let both = ["uploads".to_owned(), "list".to_owned()];
    let read_write = [Role::Read, Role::Write];
    let operator = new_key(
        "operator",
        &[Role::Read, Role::Write, Role::Admin],
        &["*".to_owned()],
        None,
    )?;
    let moderator = new_key("moderator", &read_write, &both, None)?;
    let denied_keys = [
        new_key("writer", &[Role::Write], &both, None)?,
        new_key("outsider", &read_write, &both[..1], None)?,
        new_key("member", &read_write, &both, None)?.with_namespace("a")?,
    ];
    let key_file = tempfile::NamedTempFile::new()?;
    let lines = denied_keys
        .iter()
        .chain([&operator, &moderator])
        .map(|key| key.line.as_str());
    std::fs::write(&key_file, lines.collect::<Vec<_>>().join("\n"))?;
    let options = ClusterOptions {
        api_key: Some(operator.key),
        ..ClusterOptions::single("blocklist_permissions")
    };
    let cluster =
        Cluster::start(options.coordinator_flags(&[&format!("--api-keys={}", key_file.path().display())])).await?;
    let client = cluster.client()?;
    for name in &both {
        client.create(name, None).await?;
    }

    let content = meme()?;
    let upsert = async |key: &str, blocklist: &str| {
        let images = vec![checked("a/1", content.clone(), blocklist)];
        anyhow::Ok(Client::with_key(client.channel(), key)?.upsert("uploads", images).await)
    };
    // A collection that does not exist is denied in the same way.
    for (key, blocklist) in denied_keys.iter().flat_map(|key| [(key, "list"), (key, "other")]) {
        let result = upsert(&key.key, blocklist).await?;
        let code = result.as_ref().err().map(tonic::Status::code);
        ensure!(code == Some(Code::PermissionDenied), "{}: {result:?}", key.line);
    }
    ensure!(client.count("uploads").await? == 0);
    let response = upsert(&moderator.key, "list").await??;
    ensure!(response.results[0].check.is_some(), "{response:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_report_a_covered_copy() -> Result<()> {
    let home = Home::start("blocklist").await?;
    create_blocklist(&home.client().await?, "list", CollectionOptions::default()).await?;
    let folder = home.folder.join("uploads");
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("meme.jpg"), meme()?)?;
    std::fs::write(folder.join("fine.jpg"), jpeg(&scene(HARMLESS), 80)?)?;
    std::fs::write(home.folder.join("clip.gif"), gif(&[HARMLESS, BLOCKED])?)?;

    home.expect_failure("index uploads --check-against typo", "is no collection")?;
    home.expect_failure("index uploads --check-against list", "IMAGE_BLOCKED")?;
    let report = home.json("index uploads --check-against list --flag-attribute review")?;
    ensure!(report["created"] == 1 && report["unchanged"] == 1, "{report}");
    ensure!(report["flagged"]["meme.jpg"]["verdict"] == "matched", "{report}");

    let leaks = home.json("duplicates --in list")?;
    let kinds = pluck(&leaks["images"], "/duplicates/0/relation/kind");
    ensure!(kinds == [json!("similar_shot")], "{leaks}");
    home.expect_success("search -c list --copies clip.gif", "banned")?;
    Ok(())
}
