//! Reads the subtitles of a video from its tracks and sidecar files, and assigns them to frames.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use omma_common::frames::MAX_SUBTITLE_BYTES;

use super::{Ffmpeg, file_command, run};
use crate::encoding::decode;
use crate::kind::extension;

/// The maximum size of one track or sidecar.
const MAX_FILE_BYTES: u64 = 8 << 20;
/// The maximum number of tracks, and of sidecars.
const MAX_SOURCES: usize = 64;
/// How long a frame with subtitles may continue after they end. Shorter pauses in a dialogue cause no extra frames.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// A piece of text, and when it is shown.
#[derive(Debug)]
struct Cue {
    start: Duration,
    end: Duration,
    text: String,
}

/// The subtitles of a video in all languages.
#[derive(Debug, Default)]
pub(super) struct Subtitles {
    /// The cues that later frames still need, sorted by start time.
    cues: Vec<Cue>,
    /// What could not be read, and why.
    pub(super) warnings: Vec<String>,
}

pub(crate) fn has_subtitle_extension(path: &Path) -> bool {
    ["srt", "vtt", "ass", "ssa"].contains(&extension(path).as_str())
}

/// Returns the paths, without extension, of the videos that a sidecar may belong to. For `a.en.srt`, they are `a.en`
/// and `a`. A language has digits only in a region code such as `es-419`, so `a.2.srt` does not belong to `a.mp4`.
pub(crate) fn video_stems(sidecar: &Path) -> impl Iterator<Item = PathBuf> {
    let stems = std::iter::successors(Some(sidecar.with_extension("")), |stem| {
        let suffix = stem.extension()?.to_str()?;
        let is_language = suffix.split(['-', '_']).enumerate().all(|(position, subtag)| {
            let is_region_code = position > 0 && subtag.len() == 3 && subtag.chars().all(|c| c.is_ascii_digit());
            is_region_code || subtag.chars().all(char::is_alphabetic)
        });
        is_language.then(|| stem.with_extension(""))
    });
    // The language may be followed by a variant, as in `a.en.forced.srt`.
    stems.take(3)
}

impl Subtitles {
    /// Reads the given tracks of the video at `path`, and the subtitle files among its `sidecars`.
    pub(super) async fn read(ffmpeg: Ffmpeg, path: &Path, tracks: &[u64], sidecars: &[PathBuf]) -> Self {
        let mut subtitles = Self::default();
        let files: Vec<_> = sidecars.iter().filter(|path| has_subtitle_extension(path)).collect();
        if tracks.len().max(files.len()) > MAX_SOURCES {
            subtitles
                .warnings
                .push(format!("only {MAX_SOURCES} subtitle tracks and files were read"));
        }

        if !tracks.is_empty()
            && let Err(reason) = subtitles.add_tracks(ffmpeg, path, tracks).await
        {
            subtitles.warnings.push(format!("a subtitle track {reason}"));
        }
        for file in files.into_iter().take(MAX_SOURCES) {
            if let Err(reason) = subtitles.add_file(file.clone()).await {
                let name = file.file_name().unwrap_or_default().display();
                subtitles.warnings.push(format!("{name} {reason}"));
            }
        }
        subtitles.cues.sort_by_key(|cue| cue.start);
        subtitles
    }

    /// Converts all tracks to SubRip files in one pass over the video, and reads these.
    async fn add_tracks(&mut self, ffmpeg: Ffmpeg, path: &Path, tracks: &[u64]) -> Result<(), String> {
        let folder = tempfile::tempdir().map_err(|error| format!("cannot be extracted: {error}"))?;
        let mut command = file_command("ffmpeg", "error", path);
        let mut files = Vec::new();
        for track in tracks.iter().take(MAX_SOURCES) {
            let file = folder.path().join(format!("{track}.srt"));
            command.args(["-map", &format!("0:{track}"), "-fs", &MAX_FILE_BYTES.to_string()]);
            command.arg(&file);
            files.push(file);
        }

        run(&mut command, ffmpeg.video_timeout).await?;
        for file in files {
            self.add_file(file).await?;
        }
        Ok(())
    }

    async fn add_file(&mut self, path: PathBuf) -> Result<(), String> {
        let cues = tokio::task::spawn_blocking(move || read_file(&path)).await;
        self.cues.extend(cues.map_err(|error| error.to_string())??);
        Ok(())
    }

    /// Returns when the text of the frame at `position` is outdated: at the start of the next cue, or [`MAX_PAUSE`]
    /// after the end of the frame's own cues, whichever is first.
    pub(super) fn next_change(&self, position: Duration) -> Option<Duration> {
        let started_count = self.cues.partition_point(|cue| cue.start <= position);
        let (started, upcoming) = self.cues.split_at(started_count);
        let pause_end = started.iter().map(|cue| cue.end.saturating_add(MAX_PAUSE)).max();
        let next_start = upcoming.first().map(|cue| cue.start);
        pause_end.into_iter().chain(next_start).min()
    }

    /// Returns the text of the frame at `position`: the cues that are shown then, and those that began since the
    /// previous frame. The last frame, which has no `next_position`, also gets all remaining cues.
    pub(super) fn take_text(&mut self, position: Duration, next_position: Option<Duration>) -> String {
        let started = self
            .cues
            .iter()
            .take_while(|cue| cue.start <= position || next_position.is_none());
        let mut lines: Vec<_> = started.map(|cue| cue.text.as_str()).collect();
        lines.dedup();
        let mut text = lines.join("\n");
        if text.len() > MAX_SUBTITLE_BYTES {
            text.truncate(text.floor_char_boundary(MAX_SUBTITLE_BYTES));
            self.warnings
                .push(format!("the subtitles were truncated to {MAX_SUBTITLE_BYTES} bytes"));
        }

        if let Some(next_position) = next_position {
            self.cues.retain(|cue| cue.start > position || cue.end > next_position);
        }
        text
    }
}

fn read_file(path: &Path) -> Result<Vec<Cue>, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot be read: {error}"))?;
    if bytes.len() as u64 == MAX_FILE_BYTES {
        return Err(format!("is larger than {} MiB", MAX_FILE_BYTES >> 20));
    }
    let (text, _) = decode(bytes).map_err(|_| "has an unknown encoding: save it as UTF-8")?;
    let cues = parse(&text);
    if cues.is_empty() && !text.trim().is_empty() {
        return Err("has no subtitles in a known format".into());
    }
    Ok(cues)
}

/// Parses SubRip, WebVTT or SubStation Alpha. Ignores everything that is not a cue.
fn parse(file: &str) -> Vec<Cue> {
    let mut cues = Vec::new();
    let mut lines = file.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if let Some(dialogue) = line.strip_prefix("Dialogue:") {
            let fields: Vec<_> = dialogue.splitn(10, ',').collect();
            if let [_, start, end, .., text] = fields[..] {
                cues.extend(parse_cue(start, end, text));
            }
        } else if let Some((start, end)) = line.split_once("-->") {
            let text: Vec<_> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
            cues.extend(parse_cue(start, end, &text.join(" ")));
        }
    }
    cues
}

fn parse_cue(start: &str, end: &str, text: &str) -> Option<Cue> {
    let cue = Cue {
        start: parse_time(start)?,
        end: parse_time(end)?,
        text: strip_markup(text),
    };
    (!cue.text.is_empty()).then_some(cue)
}

/// Parses the first word of `text`, such as `01:02:03,500` or `02:03.5`.
fn parse_time(text: &str) -> Option<Duration> {
    let mut seconds = 0.0;
    for part in text.split_whitespace().next()?.replace(',', ".").split(':') {
        seconds = seconds * 60.0 + part.parse::<f64>().ok()?;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// Removes tags such as `<i>` and `{\an8}`, and resolves escapes.
fn strip_markup(text: &str) -> String {
    let mut text = text.to_owned();
    for (open, close) in [('<', '>'), ('{', '}')] {
        text = text
            .split_inclusive(close)
            .map(|piece| match piece.rsplit_once(open) {
                Some((before, tag)) if tag.ends_with(close) && !tag.starts_with(' ') => before,
                _ => piece,
            })
            .collect();
    }
    for (escape, plain) in [
        (r"\N", " "),
        (r"\h", " "),
        ("&nbsp;", " "),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ] {
        text = text.replace(escape, plain);
    }
    text.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_all_formats() {
        for file in [
            "1\r\n00:01:01,500 --> 00:01:03,000\r\n<i>Yes,</i>\r\n1 < 2\r\n\r\n2\r\nnan --> -1\r\nbroken",
            "WEBVTT\n\nNOTE a\n\n01:01.500 --> 01:03.000 line:0\n<v Ada>Yes, 1 &lt; 2",
            r"Dialogue: 0,0:01:01.50,0:01:03.00,Default,,0,0,0,,{\an8}Yes,\N1 < 2",
        ] {
            let cues = parse(file);
            let [cue] = &cues[..] else { panic!("{cues:?}") };
            assert_eq!(
                (cue.start.as_millis(), cue.end.as_secs(), &*cue.text),
                (61_500, 63, "Yes, 1 < 2")
            );
        }
    }

    #[test]
    fn cues_between_frames_and_after_the_last_frame_are_kept() {
        let mut subtitles = Subtitles {
            cues: parse("1 --> 2\na\n\n3 --> 12\nb\n\n20 --> 21\nc"),
            ..Subtitles::default()
        };
        let texts = [(0, Some(5)), (5, Some(10)), (10, Some(15)), (15, None)]
            .map(|(second, next)| subtitles.take_text(Duration::from_secs(second), next.map(Duration::from_secs)));
        assert_eq!(texts, ["", "a\nb", "b", "c"]);
    }

    #[test]
    fn an_unknown_format_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(read_file(file.path()).is_ok(), "an empty track is valid");
        std::fs::write(file.path(), "{25}{50}Hello").unwrap();
        assert!(read_file(file.path()).is_err());
    }

    #[test]
    fn sidecar_names_may_have_a_language() {
        let belongs_to_a = |name: &str| video_stems(Path::new(name)).any(|stem| stem == Path::new("a"));
        assert_eq!(
            [
                "a.srt",
                "a.pt-BR.forced.srt",
                "a.es-419.srt",
                "a.2.srt",
                "a.cd-2.srt",
                "ab.srt"
            ]
            .map(belongs_to_a),
            [true, true, true, false, false, false]
        );
    }
}
