//! Indexes real videos, and tests their moments in the CLI, their duplicates, and who may play them.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_client::{Omma, image_from_content};
use omma_coordinator::access::Role::{Admin, Read, Write};
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::images::{draw, png};
use omma_integration_tests::ports::free_port;
use omma_proto::v1::NewImage;
use omma_test_support::documents::pdf;
use serde_json::Value;

use crate::exploring::originals::{fetch, fetch_with_header};
use crate::home::Home;

const FRAME_PATH: &str = "photos/images/clip.webm%23t=5.0";

/// Writes a video that shows each of the sample images `scenes` for five seconds. `None` is a black screen.
fn write_video(path: &Path, codec: &str, scenes: &[Option<u64>]) -> Result<()> {
    let stills = tempfile::tempdir()?;
    for (index, scene) in scenes.iter().enumerate() {
        let still = scene.map_or_else(|| image::RgbImage::new(120, 90), |n| draw(n, 120, 90));
        std::fs::write(stills.path().join(format!("{index}.png")), png(&still)?)?;
    }
    let output = Command::new("ffmpeg")
        .args([
            "-framerate",
            "1/5",
            "-i",
            "%d.png",
            "-vf",
            "fps=2,format=yuv420p",
            "-c:v",
            codec,
        ])
        // The player must translate positions to the file's timestamps.
        .args(["-output_ts_offset", "100"])
        .args(["-metadata", "creation_time=2024-05-01T10:00:00Z"])
        .arg(path)
        .current_dir(stills.path())
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hit_is_played_at_its_time_for_those_who_may_read_it() -> Result<()> {
    if Command::new("ffmpeg").arg("-version").output().is_err() {
        omma_test_support::skip("ffmpeg");
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let folder = root.path().canonicalize()?.join("videos");
    let clip = folder.join("clip.webm");
    std::fs::create_dir(&folder)?;
    write_video(&clip, "libvpx", &[None, Some(1), None, Some(1)])?;
    // No browser plays FFV1.
    write_video(&folder.join("lossless.mkv"), "ffv1", &[3, 4, 5].map(Some))?;
    std::fs::write(folder.join("report.pdf"), pdf(&["9 9 50 50 re f", "0 40 200 9 re f"]))?;

    let admin = new_key("all", &[Read, Write, Admin], &["*".to_owned()], None)?;
    let outsider = new_key("stranger", &[Read], &["other".to_owned()], None)?;
    std::fs::write(root.path().join("keys"), [&*admin.line, &outsider.line].join("\n"))?;
    let http = format!("127.0.0.1:{}", free_port()?);
    let flags = [
        format!("--http={http}"),
        format!("--api-keys={}", root.path().join("keys").display()),
        format!("--originals=photos={}", folder.display()),
    ];
    let home = Home::start_with("playback", &flags.each_ref().map(String::as_str), &[]).await?;

    check_commands(&home, &admin.key, &folder)?;
    check_access(&http, &admin.key, &outsider.key, &std::fs::read(&clip)?).await?;
    crate::web_ui::player::check(&http, &admin.key, &clip).await?;
    check_forged_frame(&home, &http, &admin.key).await?;
    check_deleted_parts(&home, &http, &admin.key, &folder).await
}

fn check_commands(home: &Home, key: &str, folder: &Path) -> Result<()> {
    let run = |command: &str, expected| home.expect_success(&format!("{command} -c photos --api-key {key}"), expected);
    run(&format!("index {}", folder.display()), "")?;
    run("search pictures/1.jpg -k 2", "clip.webm, 0:05–0:10")?;
    run("search pictures/1.jpg -k 2 --frames", "clip.webm#t=5.0")?;
    run("search pictures/1.jpg -k 2 --paths", "/videos/clip.webm#t=5,10\n")?;

    // Both scenes of the clip are shown twice.
    let groups = run("duplicates", "")?;
    ensure!(!groups.contains("clip.webm"), "{groups}");
    let hits = run("search pictures/1.jpg -k 2 --distinct", "0:05–0:10")?;
    ensure!(hits.contains("0:15–0:20"), "{hits}");

    // Two videos that only begin with the same scene are no duplicates. The browser test expects both on the timeline.
    write_video(&folder.join("sequel.mkv"), "ffv1", &[3, 6].map(Some))?;
    run(&format!("index {}", folder.display()), "")?;
    run("duplicates", "There are no duplicates")?;
    Ok(())
}

async fn check_access(http: &str, key: &str, outsider_key: &str, content: &[u8]) -> Result<()> {
    let status = async |key: &str, path: &str| anyhow::Ok(fetch(http, key, path).await?.0[9..12].to_owned());
    for route in ["playback", "playback-ticket"] {
        assert_eq!(status("", &format!("{FRAME_PATH}/{route}")).await?, "401");
        assert_eq!(status(outsider_key, &format!("{FRAME_PATH}/{route}")).await?, "403");
    }
    let (head, body) = fetch(http, key, &format!("{FRAME_PATH}/playback")).await?;
    ensure!(body == content && head.contains("video/webm"), "{head}");

    let (_, body) = fetch(http, key, &format!("{FRAME_PATH}/playback-ticket")).await?;
    let response: Value = serde_json::from_slice(&body)?;
    let ticket = response["ticket"].as_str().context("no ticket")?;
    let path = format!("{FRAME_PATH}/playback?ticket={ticket}");
    let (head, body) = fetch_with_header(http, "range: bytes=10-19", &path).await?;
    let content_range = format!("bytes 10-19/{}", content.len());
    ensure!(
        body == content[10..20] && head.contains(" 206 ") && head.contains(&content_range),
        "{head}"
    );
    let (head, _) = fetch_with_header(http, "range: bytes=99999999-", &path).await?;
    ensure!(head.contains(" 416 "), "{head}");
    assert_eq!(status("", &path.replace("clip.webm", "lossless.mkv")).await?, "401");
    Ok(())
}

/// Checks that knowing all attributes of a frame is not enough to create another one that opens its video.
async fn check_forged_frame(home: &Home, http: &str, key: &str) -> Result<()> {
    let omma = Omma::builder(&home.endpoint).api_key(key).connect().await?;
    let mut genuine = omma
        .get_image("photos", "lossless.mkv#t=0.0", &Default::default())
        .await?;
    genuine.file_attributes.retain(|name, _| name.starts_with("file_"));
    let forged = NewImage {
        file_attributes: genuine.file_attributes,
        ..image_from_content("mine/lossless.mkv#t=0.0", png(&draw(9, 64, 64))?)
    };
    omma.upsert_images("photos", vec![forged]).await?;

    let (_, body) = fetch(http, key, "photos/images/mine/lossless.mkv%23t=0.0/playback").await?;
    ensure!(String::from_utf8(body)?.contains("no original is available"));
    Ok(())
}

/// Checks that a deleted page or frame cannot be obtained through the rest of its file.
async fn check_deleted_parts(home: &Home, http: &str, key: &str, folder: &Path) -> Result<()> {
    let omma = Omma::builder(&home.endpoint).api_key(key).connect().await?;
    for (deleted, route) in [
        ("report.pdf", "report.pdf%23page=2/download"),
        ("report.pdf#page=2", "report.pdf/download"),
        ("lossless.mkv#t=0.0", "lossless.mkv%23t=5.0/playback"),
        ("lossless.mkv#t=5.0", "lossless.mkv%23t=0.0/playback-ticket"),
        ("lossless.mkv#t=10.0", "lossless.mkv%23t=5.0/playback"),
    ] {
        let path = format!("photos/images/{route}");
        let (head, _) = fetch(http, key, &path).await?;
        ensure!(head.contains(" 200 "), "{route}: {head}");

        ensure!(omma.delete_images("photos", vec![deleted.to_owned()]).await? == 1);
        let (_, body) = fetch(http, key, &path).await?;
        ensure!(String::from_utf8_lossy(&body).contains("were deleted"), "{deleted}");
        home.expect_success(
            &format!("index {} -c photos --api-key {key}", folder.display()),
            "1 new",
        )?;
    }

    let arguments = "-v error -f lavfi -i color=s=64x64:d=1 -map 0 -map 0 -c:v mpeg4 drive.mp4".split(' ');
    ensure!(
        Command::new("ffmpeg")
            .args(arguments)
            .current_dir(folder)
            .status()?
            .success()
    );
    home.expect_success(
        &format!("index {} -c photos --api-key {key}", folder.display()),
        "2 new",
    )?;
    let (head, _) = fetch(http, key, "photos/images/drive.mp4%23track=2%23t=0.0/playback").await?;
    ensure!(head.contains(" 200 "), "{head}");
    ensure!(
        omma.delete_images("photos", vec!["drive.mp4#track=2#t=0.0".to_owned()])
            .await?
            == 1
    );
    let (_, body) = fetch(http, key, "photos/images/drive.mp4%23t=0.0/playback").await?;
    ensure!(String::from_utf8_lossy(&body).contains("were deleted"));
    Ok(())
}
