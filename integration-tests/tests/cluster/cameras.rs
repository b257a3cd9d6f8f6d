//! Indexes a stream from a real RTSP server, and delivers its alerts to a webhook.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use image::{Rgb, RgbImage};
use omma_client::ListOptions;
use omma_client::proto::Image;
use omma_integration_tests::images::jpeg;
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::home::{Home, TIMEOUT, wait_for_log};

const PASSWORD: &str = "hunter2";
const BLUE: [u8; 3] = [0, 0, 255];
const RED: [u8; 3] = [255, 0, 0];
const DARKER_RED: [u8; 3] = [215, 0, 0];

/// An RTSP server, and an ffmpeg process that streams the current content of an image file to it.
struct Camera {
    url: String,
    scene: PathBuf,
    server: Process,
    publisher: Process,
}

impl Camera {
    fn new(home: &Home) -> Result<Self> {
        let address = format!("127.0.0.1:{}", free_port()?);
        let permissions = json!([{ "action": "publish" }, { "action": "read" }]);
        let config = json!({
            "rtspAddress": address, "rtspTransports": ["tcp"], "readTimeout": "10m", "paths": { "door": {} },
            "rtmp": false, "hls": false, "webrtc": false, "srt": false,
            "authInternalUsers": [{ "user": "ada", "pass": PASSWORD, "permissions": permissions }],
        });
        let config_file = home.folder.join("mediamtx.yml");
        std::fs::write(&config_file, config.to_string())?;

        let url = format!("rtsp://ada:{PASSWORD}@{address}/door");
        let scene = home.folder.join("scene.jpg");
        let scene_path = scene.to_string_lossy();
        let input = "-nostdin -re -f image2 -framerate 10 -loop 1 -i"
            .split(' ')
            .chain([&*scene_path]);
        let output = "-c:v mpeg4 -g 1 -f rtsp -rtsp_transport tcp".split(' ').chain([&*url]);
        let process = |name: &str, arguments| {
            let log = home.folder.join(format!("{name}.log"));
            Process::new(name.to_owned(), name.into(), arguments, log, &home.folder)
        };
        Ok(Self {
            server: process("mediamtx", vec![config_file.display().to_string()]),
            publisher: process("ffmpeg", input.chain(output).map(str::to_owned).collect()),
            url,
            scene,
        })
    }

    async fn start(&self) -> Result<()> {
        let count_starts = || self.server.log().unwrap_or_default().matches("listener opened").count();
        let earlier_starts = count_starts();
        self.server.start()?;
        wait_until("mediamtx listens", async || Ok(count_starts() > earlier_starts)).await?;
        self.publisher.start()
    }

    fn show(&self, color: [u8; 3]) -> Result<()> {
        let temporary = self.scene.with_extension("tmp");
        std::fs::write(&temporary, jpeg(&RgbImage::from_pixel(96, 64, Rgb(color)), 90)?)?;
        Ok(std::fs::rename(temporary, &self.scene)?)
    }
}

fn has_programs() -> bool {
    let missing = ["ffmpeg", "mediamtx"]
        .into_iter()
        .find(|name| Command::new(name).arg("--help").output().is_err());
    if let Some(name) = missing {
        omma_test_support::skip(name);
    }
    missing.is_none()
}

async fn wait_until(description: &str, condition: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let started_at = Instant::now();
    while !condition().await? {
        ensure!(started_at.elapsed() < TIMEOUT, "timed out waiting until {description}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Waits until at least `count` frames are stored, and returns them in order.
async fn wait_for_frames(home: &Home, count: usize) -> Result<Vec<Image>> {
    let omma = home.client().await?;
    let options = ListOptions::default();
    let list = || omma.list_images("photos", &options, "");
    wait_until(&format!("frame {count} is stored"), async || {
        Ok(list().await?.images.len() >= count)
    })
    .await?;
    Ok(list().await?.images)
}

/// Runs a new reader, whose webhook responds with each of `statuses` in turn. Returns the image IDs that it received.
async fn deliver(home: &Home, statuses: &'static [u16]) -> Result<Vec<Value>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/{PASSWORD}", listener.local_addr()?);
    let webhook = tokio::spawn(async move {
        let mut ids = Vec::new();
        for status in statuses {
            let (mut socket, _) = listener.accept().await?;
            while socket.read_u8().await? != b'{' {}
            let mut body = vec![b'{'];
            while !body.ends_with(b"}") {
                body.push(socket.read_u8().await?);
            }
            ids.push(serde_json::from_slice::<Value>(&body)?["image_id"].take());
            let response = format!("HTTP/1.1 {status} Status\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
            socket.write_all(response.as_bytes()).await?;
        }
        Ok(ids)
    });

    let command = format!("subscription follow red --no-wait --cursor-file cursor --webhook {url}");
    let output = home.expect(statuses.ends_with(&[200]), &command, "")?;
    ensure!(!output.contains(PASSWORD), "{output}");
    tokio::time::timeout(TIMEOUT, webhook).await??
}

#[tokio::test(flavor = "multi_thread")]
async fn each_appearance_alerts_once_across_restarts() -> Result<()> {
    if !has_programs() {
        return Ok(());
    }
    let home = Home::start_with("camera-alerts", &["--groups=3"], &[]).await?;
    home.expect_success("collection create", "")?;
    home.expect_success(
        "subscription create red --where omma.colors='red' --appearance-gap 1ms",
        "",
    )?;
    let camera = Camera::new(&home)?;
    camera.show(RED)?;
    camera.start().await?;
    let indexer = home.spawn("index", &["index", &camera.url, "--stall-timeout=10m"])?;

    // An event that the webhook has not accepted is delivered again by the next reader.
    let first_id = &*wait_for_frames(&home, 1).await?[0].id.clone();
    assert_eq!(deliver(&home, &[404]).await?, [first_id]);
    assert_eq!(deliver(&home, &[503, 200]).await?, [first_id, first_id]);

    for (count, color) in [(2, DARKER_RED), (3, RED), (4, BLUE)] {
        camera.show(color)?;
        wait_for_frames(&home, count).await?;
    }
    camera.server.kill();
    camera.publisher.kill();
    wait_for_log(&indexer, "the connection was refused").await?;
    camera.show(RED)?;
    camera.start().await?;
    let frames = wait_for_frames(&home, 5).await?;
    assert_eq!(deliver(&home, &[200]).await?, [&*frames[4].id]);

    indexer.terminate(TIMEOUT)?;
    indexer.start()?;
    let frames = wait_for_frames(&home, 6).await?;
    let numbers: Vec<_> = frames
        .iter()
        .map(|frame| json!(frame.file_attributes["page"]))
        .collect();
    assert_eq!(numbers, [1, 2, 3, 4, 6, 8]);
    let collection = home.client().await?.get_collection("photos").await?;
    ensure!(
        frames
            .iter()
            .all(|frame| frame.attributes.contains_key(&collection.expiry_attribute))
    );
    for text in [format!("{frames:?}"), indexer.log()?, home.server.log()?] {
        ensure!(!text.contains(PASSWORD), "{text}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_passwords_dropped_frames_and_stalls_are_reported() -> Result<()> {
    if !has_programs() {
        return Ok(());
    }
    let home = Home::start("camera-faults").await?;
    let camera = Camera::new(&home)?;
    camera.show(BLUE)?;
    camera.start().await?;
    let wrong_url = camera.url.replace("ada:", "ada:it's-not-");
    let output = home.expect_failure(&format!("index {wrong_url}"), "password was rejected")?;
    ensure!(!output.contains(PASSWORD), "{output}");

    let indexer = home.spawn("index", &["index", &camera.url, "--min-change=0", "--backlog=2"])?;
    let stored_count = wait_for_frames(&home, 1).await?.len();
    home.server.signal("STOP")?;
    wait_for_log(&indexer, "dropping frames").await?;
    home.server.signal("CONT")?;
    wait_for_frames(&home, stored_count + 3).await?;
    indexer.terminate(TIMEOUT)?;

    camera.server.signal("STOP")?;
    indexer.start_with(&["--stall-timeout=1s"])?;
    wait_for_log(&indexer, "there was no video for").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_video_file_causes_one_event_at_the_start_of_an_appearance() -> Result<()> {
    let home = Home::start_with("video-alerts", &["--groups=3"], &[]).await?;
    let Ok(status) = Command::new("ffmpeg")
        .args("-v error -f lavfi -i testsrc=s=64x64:d=10:r=5 -c:v mpeg4 a.mp4".split(' '))
        .current_dir(&home.folder)
        .status()
    else {
        omma_test_support::skip("ffmpeg");
        return Ok(());
    };
    ensure!(status.success());

    home.expect_success("collection create", "")?;
    home.expect_success("subscription create any --where second>=0 --appearance-gap 1ms", "")?;
    let follow = "subscription follow any --no-wait --cursor-file cursor";
    home.expect_success(follow, "")?;
    home.expect_success("index a.mp4 --min-change 0", "")?;

    let events = home.expect_success(follow, "a.mp4#t=0.0")?;
    assert_eq!(events.matches("a.mp4#t=").count(), 1, "{events}");
    Ok(())
}
