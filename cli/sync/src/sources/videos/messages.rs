//! Parses ffmpeg's log for frame times, the dynamic range, the capture time and location, and errors.

use std::sync::Arc;

use omma_common::file_attributes::{SOURCE_UTC, TAKEN_ATTRIBUTE, TAKEN_SOURCE};
use omma_decode::{FileMetadata, Transfer, location_metadata};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::ChildStderr;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Longer log lines are split.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Reads ffmpeg's log in a background task. ffmpeg would block if its log were not drained.
#[derive(Debug)]
pub(super) struct FfmpegLog {
    /// The time in seconds and the HDR transfer function of each upcoming frame. Although the channel is unbounded, it
    /// stays small, because ffmpeg only logs as many frames ahead as it can buffer.
    pub(super) frame_times: mpsc::UnboundedReceiver<(f64, Option<Transfer>)>,
    /// The video's metadata, which is complete once the first frame arrives.
    pub(super) metadata: Arc<Mutex<FileMetadata>>,
    /// The task that reads the log. Its result is the first error message in the log.
    task: Option<JoinHandle<Option<String>>>,
}

impl FfmpegLog {
    pub(super) fn spawn(log: ChildStderr) -> Self {
        let (sender, frame_times) = mpsc::unbounded_channel();
        let metadata = Arc::<Mutex<FileMetadata>>::default();
        let shared_metadata = Arc::clone(&metadata);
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
                parse_metadata(&mut shared_metadata.lock(), &text);
                dynamic_range = dynamic_range.or_else(|| parse_dynamic_range(&text));
                first_error = first_error.or_else(|| parse_error(&text));
                line.clear();
            }
            first_error
        });
        Self {
            frame_times,
            metadata,
            task: Some(task),
        }
    }

    /// Waits for the log to end, and returns its first error.
    pub(super) async fn first_error(&mut self) -> Option<String> {
        self.task.take()?.await.ok()?
    }
}

/// Parses a line such as `[info] creation_time : 2019-07-14T12:00:00.000000Z` into `metadata`.
fn parse_metadata(metadata: &mut FileMetadata, line: &str) {
    let Some((name, value)) = line.strip_prefix("[info]").and_then(|line| line.split_once(": ")) else {
        return;
    };
    // Devices without a clock write a timestamp of zero, which shows as 1970-01-01 or earlier. Ignore such times. ISO
    // 8601 dates sort alphabetically, so a string comparison is enough.
    let time = omma_decode::parse_time(value).filter(|_| value > "1970-01-02");
    match (name.trim(), time) {
        // Apple devices also record the local time, which replaces the UTC time below. `TAKEN_ATTRIBUTE` holds the
        // capture time. The attribute `TAKEN_SOURCE` can mark that time as UTC, so it is removed for a local time.
        ("com.apple.quicktime.creationdate", Some(local_time)) => {
            metadata.remove(TAKEN_SOURCE);
            metadata.insert(TAKEN_ATTRIBUTE.to_owned(), local_time);
        }
        ("creation_time", Some(time)) if !metadata.contains_key(TAKEN_ATTRIBUTE) => {
            metadata.extend([
                (TAKEN_ATTRIBUTE.to_owned(), time),
                (TAKEN_SOURCE.to_owned(), SOURCE_UTC.into()),
            ]);
        }
        // The format is ISO 6709, such as "+48.1400+011.5800+520.0/".
        ("location" | "com.apple.quicktime.location.ISO6709", _) => {
            let space_separated = value.replace('+', " +").replace('-', " -").replace('/', " ");
            let mut degrees = space_separated
                .split_whitespace()
                .map_while(|number| number.parse().ok());
            metadata.extend(location_metadata(degrees.next(), degrees.next()));
        }
        _ => {}
    }
}

/// Parses the frame time in a line from the `showinfo` filter.
fn parse_frame_time(line: &str) -> Option<f64> {
    let (_, rest) = line.split_once("showinfo")?.1.split_once(" pts_time:")?;
    rest.split_whitespace().next()?.parse().ok()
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
fn parse_error(line: &str) -> Option<String> {
    let (_, text) = line.split_once("[error] ").or_else(|| line.split_once("[fatal] "))?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_errors_are_found() {
        let line = "[Parsed_showinfo_4 @ 0x5] [info] n:   3 pts:  72 pts_time:6.04    pos: 10 fmt:rgb24";
        assert_eq!((parse_frame_time(line), parse_error(line)), (Some(6.04), None));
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

    #[test]
    fn local_time_takes_precedence_over_utc() {
        let mut metadata = FileMetadata::new();
        parse_metadata(
            &mut metadata,
            "[info]     creation_time   : 1970-01-01T00:00:00.000000Z\n",
        );
        parse_metadata(
            &mut metadata,
            "[info]     creation_time   : 2019-07-15T02:00:00.000000Z\n",
        );
        assert_eq!(
            [&metadata[TAKEN_ATTRIBUTE], &metadata[TAKEN_SOURCE]],
            ["2019-07-15T02:00:00.000000Z", SOURCE_UTC]
        );
        parse_metadata(
            &mut metadata,
            "[info]     com.apple.quicktime.creationdate: 2019-07-14T19:00:00-0700\n",
        );
        parse_metadata(&mut metadata, "[info]     location        : +37.5000-122.2500+010.0/\n");
        let expected = serde_json::json!({ "taken": "2019-07-14T19:00:00Z", "has_place": true, "place.latitude": 37.5, "place.longitude": -122.25 });
        assert_eq!(serde_json::json!(metadata), expected);
    }
}
