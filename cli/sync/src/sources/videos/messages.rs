//! What ffmpeg logs: the time of each chosen frame, the dynamic range, when and where it was filmed, and errors.

use std::sync::Arc;

use omma_common::file_attributes::{SOURCE, TAKEN, UTC};
use omma_decode::{FileMetadata, Transfer, location_metadata};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::ChildStderr;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Most bytes of a line that are looked at.
const LINE: u64 = 64 << 10;

/// Reads the log beside the frames: ffmpeg would wait for ever if nobody read it.
#[derive(Debug)]
pub(super) struct Messages {
    /// Seconds of the next frames, at most those that ffmpeg holds, and the transfer function if they have a high dynamic range.
    pub(super) times: mpsc::UnboundedReceiver<(f64, Option<Transfer>)>,
    /// Complete before the first frame.
    pub(super) facts: Arc<Mutex<FileMetadata>>,
    reading: Option<JoinHandle<Option<String>>>,
}

impl Messages {
    pub(super) fn of(log: ChildStderr) -> Self {
        let (sender, times) = mpsc::unbounded_channel();
        let facts = Arc::<Mutex<FileMetadata>>::default();
        let known = Arc::clone(&facts);
        let reading = tokio::spawn(async move {
            let mut log = BufReader::new(log);
            let mut line = Vec::new();
            let mut first_error = None;
            let mut range = None;
            while (&mut log)
                .take(LINE)
                .read_until(b'\n', &mut line)
                .await
                .is_ok_and(|read| read > 0)
            {
                let text = String::from_utf8_lossy(&line);
                if let Some(time) = time(&text) {
                    // The receiver is gone if the video is no longer wanted.
                    let _ = sender.send((time, range.flatten()));
                }
                note(&mut known.lock(), &text);
                range = range.or_else(|| dynamic_range(&text));
                first_error = first_error.or_else(|| error(&text));
                line.clear();
            }
            first_error
        });
        Self {
            times,
            facts,
            reading: Some(reading),
        }
    }

    /// The first error, after the process has ended.
    pub(super) async fn first_error(&mut self) -> Option<String> {
        self.reading.take()?.await.ok()?
    }
}

/// Adds what a line of the video's metadata says, such as `[info]     creation_time   : 2019-07-14T12:00:00.000000Z`.
fn note(facts: &mut FileMetadata, line: &str) {
    let Some((name, value)) = line.strip_prefix("[info]").and_then(|line| line.split_once(": ")) else {
        return;
    };
    // Devices without a clock write the beginning of their epoch.
    let time = omma_decode::parse_time(value).filter(|_| value > "1970-01-02");
    match (name.trim(), time) {
        ("com.apple.quicktime.creationdate", Some(local)) => {
            facts.remove(SOURCE);
            facts.insert(TAKEN.to_owned(), local);
        }
        ("creation_time", Some(time)) if !facts.contains_key(TAKEN) => {
            facts.extend([(TAKEN.to_owned(), time), (SOURCE.to_owned(), UTC.into())]);
        }
        // "+48.1400+011.5800+520.0/" by ISO 6709.
        ("location" | "com.apple.quicktime.location.ISO6709", _) => {
            let spaced = value.replace('+', " +").replace('-', " -").replace('/', " ");
            let mut degrees = spaced.split_whitespace().map_while(|number| number.parse().ok());
            facts.extend(location_metadata(degrees.next(), degrees.next()));
        }
        _ => {}
    }
}

/// The time in a line of the filter `showinfo`.
fn time(line: &str) -> Option<f64> {
    let (_, rest) = line.split_once("showinfo")?.1.split_once(" pts_time:")?;
    rest.split_whitespace().next()?.parse().ok()
}

/// If the line describes a stream of frames, as in `Video: hevc, yuv420p10le(tv, bt2020nc/bt2020/smpte2084)`: its transfer
/// function, if that has a high dynamic range.
fn dynamic_range(line: &str) -> Option<Option<Transfer>> {
    let (_, stream) = line
        .split_once("Stream #0:")?
        .1
        .split_once(": Video: ")
        .filter(|_| !line.contains("attached pic"))?;
    let known = [("smpte2084", Transfer::Pq), ("arib-std-b67", Transfer::Hlg)];
    Some(
        known
            .into_iter()
            .find_map(|(name, transfer)| stream.contains(name).then_some(transfer)),
    )
}

/// The text of an error, without the address of the part that reports it.
fn error(line: &str) -> Option<String> {
    let (_, text) = line.split_once("[error] ").or_else(|| line.split_once("[fatal] "))?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_errors_are_found() {
        let line = "[Parsed_showinfo_4 @ 0x5] [info] n:   3 pts:  72 pts_time:6.04    pos: 10 fmt:rgb24";
        assert_eq!((time(line), error(line)), (Some(6.04), None));
        let line = "[mov,mp4 @ 0x5] [error] moov atom not found\n";
        assert_eq!((time(line), error(line)), (None, Some("moov atom not found".into())));
        assert_eq!(time("[info] config in time_base: 1/12800, pts_time:1"), None);
    }

    #[test]
    fn the_local_time_beats_that_in_utc() {
        let mut facts = FileMetadata::new();
        note(&mut facts, "[info]     creation_time   : 1970-01-01T00:00:00.000000Z\n");
        note(&mut facts, "[info]     creation_time   : 2019-07-15T02:00:00.000000Z\n");
        assert_eq!([&facts[TAKEN], &facts[SOURCE]], ["2019-07-15T02:00:00.000000Z", UTC]);
        note(
            &mut facts,
            "[info]     com.apple.quicktime.creationdate: 2019-07-14T19:00:00-0700\n",
        );
        note(&mut facts, "[info]     location        : +37.5000-122.2500+010.0/\n");
        let expected = serde_json::json!({ "taken": "2019-07-14T19:00:00Z", "has_place": true, "place.latitude": 37.5, "place.longitude": -122.25 });
        assert_eq!(serde_json::json!(facts), expected);
    }
}
