//! Parses ffmpeg's log for frame times, the dynamic range, and errors.

use omma_media::hdr::Transfer;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::ChildStderr;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Longer log lines are split.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Reads ffmpeg's log in a background task. ffmpeg would block if its log were not drained.
#[derive(Debug)]
pub(super) struct FfmpegLog {
    /// The timestamp and the HDR transfer function of each upcoming frame. Although the channel is unbounded, it
    /// stays small, because ffmpeg only logs as many frames ahead as it can buffer.
    pub(super) frame_times: mpsc::UnboundedReceiver<(u64, Option<Transfer>)>,
    /// The task that reads the log. Its result is the first error message in the log.
    task: Option<JoinHandle<Option<String>>>,
}

impl FfmpegLog {
    pub(super) fn spawn(log: ChildStderr) -> Self {
        let (sender, frame_times) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let mut log = BufReader::new(log);
            let mut line = Vec::new();
            let mut first_error = None;
            // `None` until the log has described the video stream, and then the result of `parse_dynamic_range`.
            let mut dynamic_range = None;
            while (&mut log)
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut line)
                .await
                .is_ok_and(|bytes_read| bytes_read > 0)
            {
                let text = String::from_utf8_lossy(&line);
                if let Some(time) = parse_frame_time(&text) {
                    // Sending only fails if the video has been dropped.
                    let _ = sender.send((time, dynamic_range.flatten()));
                }
                dynamic_range = dynamic_range.or_else(|| parse_dynamic_range(&text));
                first_error = first_error.or_else(|| parse_error(&text));
                line.clear();
            }
            first_error
        });
        Self {
            frame_times,
            task: Some(task),
        }
    }

    /// Waits for the log to end, and returns its first error.
    pub(super) async fn first_error(&mut self) -> Option<String> {
        self.task.take()?.await.ok()?
    }
}

/// Parses `pts` in a line from the `showinfo` filter. After the `fps` filter, this timestamp is the frame's index.
/// `pts_time` is not used, because its six significant digits are too imprecise once a stream has run for two days.
fn parse_frame_time(line: &str) -> Option<u64> {
    // Match only at the start of a line, because the log also quotes the video's title and other tags.
    let (_, rest) = line.strip_prefix("[Parsed_showinfo")?.split_once(" pts:")?;
    let timestamp: i64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(u64::try_from(timestamp).unwrap_or_default())
}

/// Parses a stream description such as `Video: hevc, yuv420p10le(tv, bt2020nc/bt2020/smpte2084)`. Returns `None` for
/// other lines, and `Some(None)` for a stream that is not HDR.
fn parse_dynamic_range(line: &str) -> Option<Option<Transfer>> {
    // ffmpeg lists cover art as a video stream with this label.
    if line.contains("attached pic") {
        return None;
    }

    let (_, description) = line.split_once("Stream #0:")?;
    let (_, stream) = description.split_once(": Video: ")?;
    let hdr_transfers = [("smpte2084", Transfer::Pq), ("arib-std-b67", Transfer::Hlg)];
    Some(
        hdr_transfers
            .into_iter()
            .find_map(|(name, transfer)| stream.contains(name).then_some(transfer)),
    )
}

/// Returns the message of an error line, without the prefix that names the component.
pub(super) fn parse_error(line: &str) -> Option<String> {
    let (_, text) = line.split_once("[error] ").or_else(|| line.split_once("[fatal] "))?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_errors_are_found() {
        let line = "[Parsed_showinfo_4 @ 0x5] [info] n:   3 pts:  72 pts_time:6.04    pos: 10 fmt:rgb24";
        assert_eq!((parse_frame_time(line), parse_error(line)), (Some(72), None));
        assert_eq!(parse_frame_time(&format!("[info] title : {line}")), None);
        let line = "[mov,mp4 @ 0x5] [error] moov atom not found\n";
        assert_eq!(
            (parse_frame_time(line), parse_error(line)),
            (None, Some("moov atom not found".into()))
        );
        assert_eq!(
            parse_frame_time("[info] config in time_base: 1/12800, pts_time:1"),
            None
        );
    }
}
