//! Extracts video frames with `ffmpeg`: one every two seconds, and one at each scene cut. Frames that look like the
//! previous one are skipped.
//!
//! Each video gets its own process, which blocks until its frames are consumed, so memory use is bounded. The process
//! is restricted to one file, a list of formats, and a timeout.

mod frame;
mod messages;

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_cli_common::text::format_duration;
use tokio::io::BufReader;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use frame::{FrameSignature, RawFrame};
use messages::FfmpegLog;

/// The formats that ffmpeg may read, none of which opens other files. ffmpeg detects formats by content, so a playlist
/// disguised as a video could otherwise make it read arbitrary files or hang.
const ALLOWED_FORMATS: &str = "mov,matroska,avi,asf,flv,mpeg,mpegts,mpegvideo,m4v,h264,hevc,ogg,mxf";
/// Part of ffmpeg's error message for a format that is not allowed.
const DISALLOWED_FORMAT_MESSAGE: &str = "not on whitelist";
/// The timeout for extracting the next frame, for which ffmpeg must decode up to two seconds of video.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);

/// The ffmpeg filter graph that selects frames. Each line is one step:
///
/// 1. Keep at most 8 frames per second.
/// 2. Downscale them to at most 512 pixels on the shorter side.
/// 3. Keep one frame every two seconds, and each scene cut (a change of more than 30 %). `showinfo` logs their times.
///
/// The first two steps save time: comparing all frames at full size would take longer than decoding them.
const FILTER: &str = "select='isnan(prev_selected_t)+gt(floor(t*8),floor(prev_selected_t*8))',\
     scale=w='trunc(iw*sar*min(1,512/min(iw*sar,ih)))':h='trunc(ih*min(1,512/min(iw*sar,ih)))':flags=area,\
     select='isnan(prev_selected_t)+gt(floor(t/2),floor(prev_selected_t/2))+gt(scene,0.3)',format=rgb24,showinfo";

/// The settings for running the installed `ffmpeg` program.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ffmpeg {
    /// Whether the version is older than 5.1, which replaced `-vsync` with `-fps_mode`.
    needs_vsync_flag: bool,
    /// The timeout for one video, excluding time spent waiting for the server.
    video_timeout: Duration,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Frame {
    /// The position in the video in seconds, rounded to tenths.
    pub(crate) second: f64,
    pub(crate) jpeg: Bytes,
}

impl Ffmpeg {
    /// Detects the installed ffmpeg version. Returns `None` if ffmpeg is not installed.
    pub(crate) async fn detect(video_timeout: Duration) -> Option<Self> {
        let command = Command::new("ffmpeg")
            .arg("-version")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let output = timeout(FRAME_TIMEOUT, command).await.ok()?.ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success().then(|| Self {
            needs_vsync_flag: is_before_5_1(&text),
            video_timeout,
        })
    }

    pub(crate) fn open(self, path: &Path) -> Result<Video, String> {
        let mut url = OsString::from("file:");
        url.push(path);
        let mut command = Command::new("ffmpeg");
        command.args(["-hide_banner", "-nostdin", "-nostats", "-loglevel", "level+info"]);
        command
            .args([
                "-protocol_whitelist",
                "file",
                "-format_whitelist",
                ALLOWED_FORMATS,
                "-i",
            ])
            .arg(url);
        // Select the first video stream, and drop audio, subtitles and data. Unlike "v", "V" does not match cover art.
        command.args(["-map", "0:V:0", "-an", "-sn", "-dn", "-vf", FILTER]);
        command.args(if self.needs_vsync_flag {
            ["-vsync", "passthrough"]
        } else {
            ["-fps_mode", "passthrough"]
        });
        command.args(["-f", "image2pipe", "-c:v", "ppm", "pipe:1"]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);

        let mut process = command.spawn().map_err(|e| format!("ffmpeg cannot be started: {e}"))?;
        let frames = process.stdout.take().ok_or("ffmpeg has no output")?;
        let log = process.stderr.take().ok_or("ffmpeg has no output")?;
        Ok(Video {
            process,
            frames: BufReader::with_capacity(64 << 10, frames),
            log: FfmpegLog::spawn(log),
            previous_frame: None,
            time_left: self.video_timeout,
        })
    }
}

/// Returns whether the output of `ffmpeg -version` shows a version before 5.1. Development builds count as newer.
fn is_before_5_1(text: &str) -> bool {
    // The output starts with "ffmpeg version 5.1.2", or with "ffmpeg version n5.1.2" in some builds.
    let version = text
        .split_whitespace()
        .nth(2)
        .unwrap_or_default()
        .trim_start_matches('n');
    let mut parts = version.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    match (parts.next(), parts.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) < (5, 1),
        (Some(Ok(major)), _) => major < 5,
        _ => false,
    }
}

/// A video that is being decoded. Dropping it kills the ffmpeg process.
#[derive(Debug)]
pub(crate) struct Video {
    process: Child,
    frames: BufReader<ChildStdout>,
    log: FfmpegLog,
    /// The previous frame's time in seconds, and its signature: a summary of its pixels, used to detect similar frames.
    previous_frame: Option<(f64, FrameSignature)>,
    /// The remaining part of the timeout for the whole video.
    time_left: Duration,
}

impl Video {
    /// Returns the next frame that differs from the previous one, or `None` at the end. Fails if the rest of the video
    /// cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, String> {
        while let Some((raw_frame, second)) = self.read_with_timeout().await? {
            let last_frame = self.previous_frame.take();
            // Returns the time and signature to compare the next frame with, and this frame's JPEG. There is no JPEG if
            // this frame is skipped, because it looks like the previous one or its rounded time is not later.
            let encode = move || {
                let signature = raw_frame.signature();
                match last_frame {
                    Some((last_second, last_signature))
                        if last_second >= second || last_signature.is_similar(&signature) =>
                    {
                        Ok((last_second, last_signature, None))
                    }
                    _ => raw_frame.into_jpeg().map(|jpeg| (second, signature, Some(jpeg))),
                }
            };
            let encoded = tokio::task::spawn_blocking(encode)
                .await
                .map_err(|_| "a frame could not be encoded")?;
            let (second, signature, jpeg) = encoded?;
            self.previous_frame = Some((second, signature));
            if let Some(jpeg) = jpeg {
                return Ok(Some(Frame { second, jpeg }));
            }
        }
        Ok(None)
    }

    /// Returns the capture time and location, which are available after the first frame.
    pub(crate) fn metadata(&self) -> omma_decode::FileMetadata {
        self.log.metadata.lock().clone()
    }

    async fn read_with_timeout(&mut self) -> Result<Option<(RawFrame, f64)>, String> {
        let started_at = Instant::now();
        let limit = self.time_left.min(FRAME_TIMEOUT);
        let result = timeout(limit, self.read()).await;
        self.time_left = self.time_left.saturating_sub(started_at.elapsed());
        match result {
            Ok(frame_result) if !self.time_left.is_zero() => frame_result,
            // The timeout for the whole video has expired, not the timeout for one frame.
            _ if limit < FRAME_TIMEOUT => Err("takes too long to decode (--video-timeout allows more time)".into()),
            _ => Err(format!(
                "makes ffmpeg hang: there was no frame for {}",
                format_duration(FRAME_TIMEOUT)
            )),
        }
    }

    /// Returns the next frame and its time in seconds, or `None` if ffmpeg has exited successfully.
    async fn read(&mut self) -> Result<Option<(RawFrame, f64)>, String> {
        if let Some(mut raw_frame) = RawFrame::read(&mut self.frames).await? {
            let (second, hdr_transfer_function) = self
                .log
                .frame_times
                .recv()
                .await
                .ok_or("ffmpeg did not report the time of a frame")?;
            raw_frame.transfer = hdr_transfer_function;
            return Ok(Some((raw_frame, round_to_tenths(second))));
        }

        let status = self.process.wait().await.map_err(|e| e.to_string())?;
        let error = self.log.first_error().await.unwrap_or_else(|| status.to_string());
        match self.previous_frame {
            Some(_) if status.success() => Ok(None),
            Some(_) => Err(format!("can only be read in part: {error}")),
            None if error.contains(DISALLOWED_FORMAT_MESSAGE) => Err("is not a video of a known format".into()),
            None => Err(format!("has no frames that ffmpeg can read: {error}")),
        }
    }
}

/// Rounds a frame's time up to tenths of a second. Rounding down could make a player seek to the scene before a cut.
///
/// A time that is at most 0.03 s past a tenth is rounded down anyway, so that 2.002 becomes 2.0.
fn round_to_tenths(second: f64) -> f64 {
    const TOLERANCE_TENTHS: f64 = 0.3;
    // Adding zero turns -0.0 into 0.0, so that no minus sign appears in a frame's ID.
    (second * 10.0 - TOLERANCE_TENTHS).ceil().max(0.0) / 10.0 + 0.0
}

#[cfg(test)]
mod tests;
