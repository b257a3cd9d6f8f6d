//! What is left out of a folder, and why. The report has a line for each reason.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use glob::{MatchOptions, Pattern};
use omma_cli_common::text::thousands;
use serde::Serialize;

/// Folders of NAS, sync and system programs. They contain copies of pictures, or deleted ones.
pub(crate) const SERVICE_FOLDERS: [&str; 31] = [
    "__MACOSX",
    "@eaDir",
    "@Recycle",
    "@Recently-Snapshot",
    "@tmp",
    ".@__thumb",
    "#recycle",
    "#snapshot",
    "$RECYCLE.BIN",
    "RECYCLER",
    "System Volume Information",
    "lost+found",
    "trashbox",
    "files_trashbin",
    "files_versions",
    "Network Trash Folder",
    "Temporary Items",
    ".Trash*",
    ".recycle",
    ".stfolder*",
    ".stversions",
    ".sync",
    ".thumbnails",
    ".picasaoriginals",
    ".dropbox.cache",
    ".Spotlight-V100",
    ".fseventsd",
    ".snapshot*",
    "appdata_*",
    "*.lrdata",
    "*.photoslibrary/resources",
];

/// Why a file or folder is not indexed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "`texts` describes each reason")]
pub enum LeftOutReason {
    NoPicture,
    ServiceFolder,
    Hidden,
    Excluded,
    LinkedFolder,
    BrokenLink,
    LivePhoto,
    InArchive,
    OtherArchive,
    FurtherPages,
    NoFfmpeg,
    NoVideos,
    JustChanged,
}

impl LeftOutReason {
    /// Texts that follow the number one, and other numbers: "3 files that are not pictures".
    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::NoPicture => ("file that is not a picture", "files that are not pictures"),
            Self::ServiceFolder => (
                "folder of a NAS, sync or system program",
                "folders of NAS, sync and system programs",
            ),
            Self::Hidden => ("hidden file or folder", "hidden files and folders"),
            Self::Excluded => (
                "file or folder that --exclude names",
                "files and folders that --exclude names",
            ),
            Self::LinkedFolder => (
                "linked folder that was read already, or that contains this one",
                "linked folders that were read already, or that contain this one",
            ),
            Self::BrokenLink => ("broken link", "broken links"),
            Self::LivePhoto => ("video of a live photo", "videos of live photos"),
            Self::InArchive => (
                "video or archive inside an archive (unpack it)",
                "videos and archives inside archives (unpack them)",
            ),
            Self::OtherArchive => (
                "archive that is neither ZIP nor tar with gzip (unpack it)",
                "archives that are neither ZIP nor tar with gzip (unpack them)",
            ),
            Self::FurtherPages => (
                "file's pages after the first (put the file into a folder)",
                "files' pages after the first (put the files into a folder)",
            ),
            Self::NoFfmpeg => (
                "video, which needs ffmpeg (install it and index again)",
                "videos, which need ffmpeg (install it and index again)",
            ),
            Self::NoVideos => ("video (--no-videos)", "videos (--no-videos)"),
            Self::JustChanged => (
                "file that may still be written (it follows when it is complete)",
                "files that may still be written (they follow when they are complete)",
            ),
        }
    }
}

/// Number of items, and the first of them as an example.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examples {
    /// Number of items.
    pub count: u64,
    /// The first item; empty if there is none.
    pub example: String,
}

impl Examples {
    /// Counts an item.
    pub fn add(&mut self, example: &str) {
        if self.count == 0 {
            example.clone_into(&mut self.example);
        }
        self.count += 1;
    }

    pub(crate) fn add_all(&mut self, more: Self) {
        if self.count == 0 {
            self.example = more.example;
        }
        self.count += more.count;
    }

    /// "3 pictures, such as a.jpg".
    pub fn describe(&self, one: &str, many: &str) -> String {
        match self.count {
            1 => format!("1 {one}: {}", self.example),
            n => format!("{} {many}, such as {}", thousands(n), self.example),
        }
    }
}

/// What was left out, by reason.
#[derive(Debug, Default)]
pub struct LeftOut(pub BTreeMap<LeftOutReason, Examples>);

impl LeftOut {
    pub(crate) fn add(&mut self, why: LeftOutReason, example: &str) {
        self.0.entry(why).or_default().add(example);
    }

    /// Number of files and folders that were left out for this reason.
    pub fn count(&self, why: LeftOutReason) -> u64 {
        self.0.get(&why).map_or(0, |left| left.count)
    }

    /// A line for each reason.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(why, left)| {
            let (one, many) = why.texts();
            format!("left out: {}", left.describe(one, many))
        })
    }
}

/// Patterns of files and folders to leave out.
#[derive(Debug, Default)]
pub(crate) struct Exclude {
    /// Each with whether it has matched something.
    patterns: Vec<(Pattern, AtomicBool)>,
    /// The indexed folder as the command line names it.
    folder: PathBuf,
}

/// Parses a pattern. Removes what a shell's completion adds to a path: "./" and "/".
pub(crate) fn parse_pattern(text: &str) -> Result<Pattern, String> {
    Pattern::new(text.trim_start_matches("./").trim_end_matches('/')).map_err(|e| e.to_string())
}

/// Ignores case. '*' does not match '/', but "**" does.
fn matches(pattern: &Pattern, text: &str) -> bool {
    let options = MatchOptions {
        case_sensitive: false,
        require_literal_separator: true,
        require_literal_leading_dot: false,
    };
    pattern.matches_with(text, options)
}

impl Exclude {
    /// `folder`: the indexed folder as the command line names it. Patterns may begin with it.
    pub(crate) fn new(patterns: Vec<Pattern>, folder: &Path) -> Self {
        let patterns = patterns
            .into_iter()
            .map(|pattern| (pattern, AtomicBool::new(false)))
            .collect();
        Self {
            patterns,
            folder: folder.strip_prefix("./").unwrap_or(folder).to_owned(),
        }
    }

    /// Patterns that have matched nothing yet.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = &str> {
        let unmatched = self
            .patterns
            .iter()
            .filter(|(_, matched)| !matched.load(Ordering::Relaxed));
        unmatched.map(|(pattern, _)| pattern.as_str())
    }

    /// Why a path in a bucket or an archive is left out, if it is, and which of its folders or itself is the cause.
    pub(crate) fn reason_within<'a>(&self, name: &'a Path) -> Option<(&'a Path, LeftOutReason)> {
        let mut parents = name.ancestors().skip(1).filter(|parent| !parent.as_os_str().is_empty());
        let of_folder = parents.find_map(|folder| Some((folder, self.reason(folder, folder, true)?)));
        of_folder.or_else(|| Some((name, self.reason(name, name, false)?)))
    }

    /// Why an entry of a folder is left out, if it is. `relative` is its path within the indexed folder, `path` its
    /// full path.
    pub(crate) fn reason(&self, relative: &Path, path: &Path, is_folder: bool) -> Option<LeftOutReason> {
        let name = relative.file_name().unwrap_or_default().to_string_lossy();
        let typed = || self.folder.join(relative).to_string_lossy().into_owned();
        let relative = relative.to_string_lossy();
        let path = path.to_string_lossy();
        let named = |pattern: &Pattern| match pattern.as_str().contains('/') {
            true => matches(pattern, &relative) || matches(pattern, &path) || matches(pattern, &typed()),
            false => matches(pattern, &name),
        };
        let mut is_excluded = false;
        for (_, matched) in self.patterns.iter().filter(|(pattern, _)| named(pattern)) {
            matched.store(true, Ordering::Relaxed);
            is_excluded = true;
        }
        if is_excluded {
            return Some(LeftOutReason::Excluded);
        }
        let is_service = || {
            SERVICE_FOLDERS.iter().any(|text| match text.split_once('/') {
                Some((folder, inside)) => {
                    let around = Path::new(path.as_ref())
                        .parent()
                        .and_then(Path::file_name)
                        .unwrap_or_default();
                    name == inside && fits(folder, &around.to_string_lossy())
                }
                None => fits(text, &name),
            })
        };
        match (is_folder && is_service(), name.starts_with('.')) {
            (true, _) => Some(LeftOutReason::ServiceFolder),
            (false, true) => Some(LeftOutReason::Hidden),
            (false, false) => None,
        }
    }
}

/// Matches a name with a pattern that has at most one '*', at its beginning or end.
fn fits(pattern: &str, name: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), _) => name.ends_with(end),
        (_, Some(start)) => name.starts_with(start),
        _ => name.eq_ignore_ascii_case(pattern),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_other_programs_and_what_is_excluded() {
        let patterns = [
            "*.CR2",
            "old/*/small",
            "./drafts/",
            "/disk/photos/private",
            "photos/typed/",
            "2025",
        ];
        let exclude = Exclude::new(
            patterns.map(|text| parse_pattern(text).unwrap()).to_vec(),
            Path::new("./photos"),
        );
        let root = Path::new("/disk/photos");
        for (relative, is_folder, why) in [
            ("a.jpg", false, None),
            ("2024", true, None),
            ("2024/@eaDir", true, Some(LeftOutReason::ServiceFolder)),
            ("@eadir", true, Some(LeftOutReason::ServiceFolder)),
            ("@eaDir", false, None),
            (".Trash-1000", true, Some(LeftOutReason::ServiceFolder)),
            ("My.photoslibrary/resources", true, Some(LeftOutReason::ServiceFolder)),
            ("resources", true, None),
            (".hidden.jpg", false, Some(LeftOutReason::Hidden)),
            ("2024/x.cr2", false, Some(LeftOutReason::Excluded)),
            ("old/a/small", true, Some(LeftOutReason::Excluded)),
            ("old/a/b/small", true, None),
            ("2024/drafts", true, Some(LeftOutReason::Excluded)),
            ("private", true, Some(LeftOutReason::Excluded)),
            ("typed", true, Some(LeftOutReason::Excluded)),
        ] {
            assert_eq!(
                exclude.reason(Path::new(relative), &root.join(relative), is_folder),
                why,
                "{relative}"
            );
        }
        assert_eq!(exclude.unmatched().collect::<Vec<_>>(), ["2025"]);
        assert!(parse_pattern("a[").is_err());
    }

    #[test]
    fn each_reason_is_a_line_with_an_example() {
        let mut left_out = LeftOut::default();
        for (why, example) in [
            (LeftOutReason::ServiceFolder, "@eaDir"),
            (LeftOutReason::NoPicture, "a.txt"),
            (LeftOutReason::NoPicture, "b.txt"),
        ] {
            left_out.add(why, example);
        }
        let lines: Vec<_> = left_out.lines().collect();
        let service = "left out: 1 folder of a NAS, sync or system program: @eaDir";
        assert_eq!(
            lines,
            ["left out: 2 files that are not pictures, such as a.txt", service]
        );
    }
}
