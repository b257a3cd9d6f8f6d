use std::process::Command;

use super::*;

const HOUR: Duration = Duration::from_secs(3600);

/// Makes a video with three scenes: five seconds of one color, three of a moving pattern, two of another color.
fn video(path: &Path) {
    let source = "color=red:s=320x180:r=25:d=5[a];testsrc=s=320x180:r=25:d=3[b];color=blue:s=320x180:r=25:d=2[c];\
                  [a][b][c]concat=n=3";
    let args = ["-v", "error", "-f", "lavfi", "-i", source, "-c:v", "mpeg4", "-q:v", "3"];
    assert!(Command::new("ffmpeg").args(args).arg(path).status().unwrap().success());
}

async fn read(ffmpeg: Ffmpeg, path: &Path) -> (Vec<f64>, Result<(), String>) {
    let mut video = ffmpeg.open(path).unwrap();
    let mut seconds = Vec::new();
    loop {
        match video.next().await {
            Ok(Some(frame)) => seconds.push(frame.second),
            Ok(None) => return (seconds, Ok(())),
            Err(reason) => return (seconds, Err(reason)),
        }
    }
}

#[tokio::test]
async fn extracts_a_frame_every_two_seconds_and_at_each_cut() {
    let Some(ffmpeg) = Ffmpeg::detect(HOUR).await else {
        return omma_test_support::skip("ffmpeg");
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a video: 100%.mp4");
    video(&path);
    let (seconds, result) = read(ffmpeg, &path).await;
    // The red frames at 2 s and 4 s look like the first one, and are skipped.
    assert_eq!((seconds, result), (vec![0.0, 5.0, 6.0, 8.0], Ok(())));

    let content = std::fs::read(&path).unwrap();
    std::fs::write(&path, &content[..content.len() / 2]).unwrap();
    let (seconds, result) = read(ffmpeg, &path).await;
    assert!(
        seconds.is_empty() && result.as_ref().is_err_and(|reason| reason.contains("moov atom")),
        "{result:?}"
    );
}

#[tokio::test]
async fn reads_allowed_formats_and_rejects_playlists() {
    let Some(ffmpeg) = Ffmpeg::detect(HOUR).await else {
        return omma_test_support::skip("ffmpeg");
    };
    let folder = tempfile::tempdir().unwrap();
    let names = [
        "mp4", "mov", "mkv", "avi", "wmv", "flv", "mpg", "vob", "m2v", "ts", "m2ts", "mxf",
    ];
    let paths = names.map(|extension| folder.path().join(format!("secret.{extension}")));
    let mut command = Command::new("ffmpeg");
    command
        .args(["-v", "error", "-f", "lavfi", "-i", "testsrc=s=64x64:r=25:d=1"])
        .args(&paths);
    assert!(command.status().unwrap().success());
    for path in &paths {
        let (seconds, result) = read(ffmpeg, path).await;
        assert!(!seconds.is_empty() && result.is_ok(), "{}: {result:?}", path.display());
    }
    let secret = paths[0].display();
    let hls = |seconds| format!("#EXTM3U\n#EXT-X-TARGETDURATION:{seconds}\n#EXTINF:{seconds},\n{secret}\n");
    let dash = format!(
        r#"<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-on-demand:2011" type="static"
        mediaPresentationDuration="PT1S"><Period><AdaptationSet mimeType="video/mp4"><Representation id="1" bandwidth="1">
        <BaseURL>file:{secret}</BaseURL></Representation></AdaptationSet></Period></MPD>"#
    );
    let concat = "ffconcat version 1.0\nfile secret.mp4\n".to_owned();
    // An HLS playlist without the ENDLIST tag is a live stream that never ends.
    for playlist in [hls(1) + "#EXT-X-ENDLIST\n", dash, concat, hls(2_000_000)] {
        let path = folder.path().join("playlist.mp4");
        std::fs::write(&path, &playlist).unwrap();
        let (seconds, result) = read(ffmpeg, &path).await;
        assert!(
            seconds.is_empty() && result.as_ref().is_err_and(|reason| !reason.contains("hang")),
            "{playlist}: {result:?}"
        );
    }
}

#[tokio::test]
async fn a_video_that_never_ends_fails() {
    let limit = Duration::from_millis(200);
    let Some(ffmpeg) = Ffmpeg::detect(limit).await else {
        return omma_test_support::skip("ffmpeg");
    };
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe.mp4");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let (_, result) = read(ffmpeg, &pipe).await;
    assert!(
        result.as_ref().is_err_and(|reason| reason.contains("--video-timeout")),
        "{result:?}"
    );
}

#[test]
fn parses_versions_and_rounds_times() {
    let old = |version: &str| is_before_5_1(&format!("ffmpeg version {version} Copyright"));
    assert_eq!(
        [
            "4.4.2-0ubuntu0.22.04.1",
            "n5.0",
            "5.1.9-0+deb12u1",
            "7.1",
            "N-109000-gabc"
        ]
        .map(old),
        [true, true, false, false, false]
    );
    assert_eq!(round_to_tenths(0.0).to_string(), "0");
    assert_eq!(
        [0.0, 2.002, 12.04, 5.96, 61.0].map(round_to_tenths),
        [0.0, 2.0, 12.1, 6.0, 61.0]
    );
}
