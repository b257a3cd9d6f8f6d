//! Reads frames of videos with `ffmpeg`: one every two seconds and one at each cut. Frames that look like the one before
//! them are left out.
//!
//! A process decodes one video at a time and waits until its frames are taken, so that memory stays bounded. It reads
//! one file, of a listed format, within a time limit.

mod frame;
mod messages;

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_cli_common::text::duration;
use tokio::io::BufReader;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use frame::{FrameSignature, RawFrame};
use messages::Messages;

/// The formats that ffmpeg may read, by its names. It recognises a format by the content, so a playlist with the name of
/// a video could make it read other files, or wait for ever. None of these formats opens a second file.
const FORMATS: &str = "mov,matroska,avi,asf,flv,mpeg,mpegts,mpegvideo,m4v,h264,hevc,ogg,mxf";
/// What ffmpeg says of other formats.
const OTHER_FORMAT: &str = "not on whitelist";
/// Longest time that ffmpeg may take for one frame, which stands for two seconds of a video.
const STALL: Duration = Duration::from_secs(60);

/// Chooses frames and logs their times. A cut changes 30 % of the picture. Cuts are looked for in 8 frames a second, of
/// at most 512 pixels on the shorter side: comparing all frames in full size would take longer than decoding them.
const FILTER: &str = "select='isnan(prev_selected_t)+gt(floor(t*8),floor(prev_selected_t*8))',\
     scale=w='trunc(iw*sar*min(1,512/min(iw*sar,ih)))':h='trunc(ih*min(1,512/min(iw*sar,ih)))':flags=area,\
     select='isnan(prev_selected_t)+gt(floor(t/2),floor(prev_selected_t/2))+gt(scene,0.3)',format=rgb24,showinfo";

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ffmpeg {
    /// Older than 5.1: an option has another name.
    is_old: bool,
    /// Longest time that it may take for one video. The time in which it waits for the server does not count.
    limit: Duration,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Frame {
    /// Seconds since the video's beginning, in tenths.
    pub(crate) second: f64,
    pub(crate) jpeg: Bytes,
}

impl Ffmpeg {
    /// `None` if ffmpeg is not installed. `limit`: the longest time that it may take for one video.
    pub(crate) async fn find(limit: Duration) -> Option<Self> {
        let asking = Command::new("ffmpeg")
            .arg("-version")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let asked = timeout(STALL, asking).await.ok()?.ok()?;
        let text = String::from_utf8_lossy(&asked.stdout).into_owned();
        asked.status.success().then(|| Self {
            is_old: is_old(&text),
            limit,
        })
    }

    pub(crate) fn open(self, path: &Path) -> Result<Video, String> {
        let mut url = OsString::from("file:");
        url.push(path);
        let mut command = Command::new("ffmpeg");
        command.args(["-hide_banner", "-nostdin", "-nostats", "-loglevel", "level+info"]);
        command
            .args(["-protocol_whitelist", "file", "-format_whitelist", FORMATS, "-i"])
            .arg(url);
        // A capital V: not the cover of a song.
        command.args(["-map", "0:V:0", "-an", "-sn", "-dn", "-vf", FILTER]);
        command.args(if self.is_old {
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
        let (Some(frames), Some(log)) = (process.stdout.take(), process.stderr.take()) else {
            return Err("ffmpeg has no output".into());
        };
        Ok(Video {
            process,
            frames: BufReader::with_capacity(64 << 10, frames),
            messages: Messages::of(log),
            last: None,
            time_left: self.limit,
        })
    }
}

/// Whether `ffmpeg -version` names a version before 5.1. Builds between versions have other names, and are new.
fn is_old(text: &str) -> bool {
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

/// A video that is being decoded. The process ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Video {
    process: Child,
    frames: BufReader<ChildStdout>,
    messages: Messages,
    /// The last frame: its time and its signature.
    last: Option<(f64, FrameSignature)>,
    time_left: Duration,
}

impl Video {
    /// The next frame that differs from the one before; `None` at the end. An error says why the rest cannot be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, String> {
        while let Some((raw, second)) = self.read_in_time().await? {
            let last = self.last.take();
            let encode = move || {
                let signature = raw.signature();
                match last {
                    Some((before, old)) if before >= second || old.is_like(&signature) => Ok((before, old, None)),
                    _ => raw.jpeg().map(|jpeg| (second, signature, Some(jpeg))),
                }
            };
            let encoded = tokio::task::spawn_blocking(encode)
                .await
                .map_err(|_| "a frame could not be encoded")?;
            let (second, signature, jpeg) = encoded?;
            self.last = Some((second, signature));
            if let Some(jpeg) = jpeg {
                return Ok(Some(Frame { second, jpeg }));
            }
        }
        Ok(None)
    }

    /// When and where it was filmed, once a frame has come.
    pub(crate) fn facts(&self) -> omma_decode::FileMetadata {
        self.messages.facts.lock().clone()
    }

    async fn read_in_time(&mut self) -> Result<Option<(RawFrame, f64)>, String> {
        let begun = Instant::now();
        let limit = self.time_left.min(STALL);
        let read = timeout(limit, self.read()).await;
        self.time_left = self.time_left.saturating_sub(begun.elapsed());
        match read {
            Ok(read) if !self.time_left.is_zero() => read,
            _ if limit < STALL => Err("takes ffmpeg too long (--video-timeout allows more time)".into()),
            _ => Err(format!("makes ffmpeg hang: there was no frame for {}", duration(STALL))),
        }
    }

    /// The next frame and its second; `None` if the process has ended without an error.
    async fn read(&mut self) -> Result<Option<(RawFrame, f64)>, String> {
        if let Some(mut raw) = RawFrame::read(&mut self.frames).await? {
            let (second, transfer) = self
                .messages
                .times
                .recv()
                .await
                .ok_or("ffmpeg does not say when its frames are shown")?;
            raw.transfer = transfer;
            return Ok(Some((raw, tenths(second))));
        }
        let ended = self.process.wait().await.map_err(|e| e.to_string())?;
        let error = self.messages.first_error().await.unwrap_or_else(|| ended.to_string());
        match self.last {
            Some(_) if ended.success() => Ok(None),
            Some(_) => Err(format!("can only be read in part: {error}")),
            None if error.contains(OTHER_FORMAT) => Err("is not a video of a known format".into()),
            None => Err(format!("has no frames that ffmpeg can read: {error}")),
        }
    }
}

/// Rounds up to tenths, so that a player that jumps there shows the frame and not the one before a cut. Video clocks are
/// a few hundredths off full seconds.
fn tenths(second: f64) -> f64 {
    // The sum makes zero of minus zero.
    (second * 10.0 - 0.3).ceil().max(0.0) / 10.0 + 0.0
}

#[cfg(test)]
mod tests;
