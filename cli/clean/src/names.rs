//! Heuristics that infer the purpose of a file or folder from its name, such as "annotations of a machine learning
//! dataset" or "trash". Nothing here performs I/O.
//!
//! Names are normalized to lowercase and Unicode NFC before they are compared, because file systems and applications
//! differ in both.

use std::ffi::OsStr;
use std::path::Path;

use icu_normalizer::ComposingNormalizerBorrowed;

/// Prefixes of words that datasets use for annotations.
const ANNOTATION_PREFIXES: [&str; 11] = [
    "annot",
    "bbox",
    "caption",
    "groundtruth",
    "imageset",
    "keypoint",
    "label",
    "mask",
    "metadata",
    "segment",
    "trimap",
];

/// Words for annotations that must match exactly, not just as a prefix.
const ANNOTATION_WORDS: [&str; 11] = [
    "ann", "anno", "anns", "boxes", "depth", "gt", "matte", "seg", "segs", "splits", "truth",
];

/// The [`ANNOTATION_WORDS`] that also occur in album titles, such as `Visit Ann` and `Golf GT`.
const AMBIGUOUS_WORDS: [&str; 3] = ["ann", "anno", "gt"];

/// Names of trash, cache and temporary folders, reduced to their letters: `$RECYCLE.BIN` is "recyclebin".
const TRASH_AND_CACHE_FOLDERS: [&str; 23] = [
    "caches",
    "cestino",
    "corbeille",
    "deleted",
    "deleteditems",
    "dtrash",
    "filestrashbin",
    "papelera",
    "papierkorb",
    "recentlydeleted",
    "recycle",
    "recyclebin",
    "recycled",
    "recycler",
    "stversions",
    "temp",
    "temporaryitems",
    "thumbnails",
    "tmp",
    "trash",
    "trashbin",
    "trashed",
    "trashes",
];

/// Names that datasets give to their folder of images.
const IMAGE_FOLDERS: [&str; 9] = [
    "frames",
    "image",
    "images",
    "img",
    "imgs",
    "input",
    "inputs",
    "jpegimages",
    "rgb",
];

/// Names of the splits of a dataset.
const DATASET_SPLITS: [&str; 8] = [
    "test",
    "testing",
    "train",
    "training",
    "trainval",
    "val",
    "valid",
    "validation",
];

/// Thumbnail caches and view settings that file managers leave in every folder that they have shown.
const FILE_MANAGER_FILES: [&str; 7] = [
    ".directory",
    ".ds_store",
    ".localized",
    "desktop.ini",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "thumbs.db",
];

fn normalize(name: Option<&OsStr>) -> String {
    let name = name.unwrap_or_default().to_string_lossy();
    ComposingNormalizerBorrowed::new_nfc().normalize(&name).to_lowercase()
}

/// Returns the normalized file name of `path`.
pub(crate) fn normalized_name(path: &Path) -> String {
    normalize(path.file_name())
}

/// Returns the normalized file name of `path`, without its extension.
pub(crate) fn normalized_stem(path: &Path) -> String {
    normalize(path.file_stem())
}

/// Returns the normalized file name without a leading `.` or `._`, so that `._a.jpg` and `.a.xmp` match `a.jpg`.
pub(crate) fn name_without_dot_prefix(path: &Path) -> String {
    let name = normalized_name(path);
    let visible = name.strip_prefix("._").or(name.strip_prefix('.'));
    visible.unwrap_or(&name).to_owned()
}

/// Returns the folder that contains `path`.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Returns the prefixes of `name` that end where a word ends, longest first: `a_1.xmp`, `a_1`, `a`.
pub(crate) fn word_prefixes(name: &str) -> impl Iterator<Item = &str> {
    let ends = name.rmatch_indices(|c: char| !c.is_alphanumeric());
    let shorter = ends.map(move |(end, _)| &name[..end]);
    std::iter::once(name).chain(shorter).filter(|prefix| !prefix.is_empty())
}

/// Returns every part of `name` that begins and ends at a word boundary.
pub(crate) fn word_substrings(name: &str) -> impl Iterator<Item = &str> {
    let separators = name.match_indices(|c: char| !c.is_alphanumeric());
    let suffixes = separators.map(move |(start, separator)| &name[start + separator.len()..]);
    std::iter::once(name).chain(suffixes).flat_map(word_prefixes)
}

/// Splits a name into lowercase words at non-letters and at capitals in camel case.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lowercase = false;
    for character in name.chars() {
        if follows_lowercase && character.is_uppercase() {
            spaced.push(' ');
        }
        spaced.push(character);
        follows_lowercase = character.is_lowercase();
    }

    spaced
        .split(|c: char| !c.is_alphabetic())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// Returns true for names such as `labels`, `gtFine`, `train_masks` and `0001_seg.png`.
///
/// A name with three or more space-separated words, such as `Masks of Venice`, is treated as an album title instead.
pub(crate) fn is_annotation(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.split(' ').count() > 2 {
        return false;
    }

    let mut words = words(&name);
    let is_title = name.contains(' ') && name.split(' ').all(is_title_word);
    if is_title {
        words.retain(|word| !AMBIGUOUS_WORDS.contains(&word.as_str()));
    }

    // Also try the joined words, so that `ground_truth` matches "groundtruth".
    words.push(words.concat());
    words.iter().any(|word| {
        ANNOTATION_WORDS.contains(&word.as_str()) || ANNOTATION_PREFIXES.iter().any(|prefix| word.starts_with(prefix))
    })
}

/// Returns whether `word` could be part of an album title. Numbers and dataset terms such as "train" and "images"
/// cannot.
fn is_title_word(word: &str) -> bool {
    let path = Path::new(word);
    word.starts_with(char::is_alphabetic)
        && !is_dataset_split(path)
        && !is_image_folder(Path::new(&normalized_stem(path)))
}

/// Returns true for folders that get emptied, such as `.Trash-1000`, `$RECYCLE.BIN`, `Recently Deleted` and `.cache`.
pub(crate) fn is_trash_or_cache(folder: &Path) -> bool {
    let name = words(&normalized_name(folder)).concat();
    TRASH_AND_CACHE_FOLDERS.contains(&name.as_str()) || name.ends_with("cache")
}

/// Returns true for names such as `images`, `JPEGImages` and `train_imgs`.
pub(crate) fn is_image_folder(path: &Path) -> bool {
    let mut words = words(&normalized_name(path));
    words.retain(|word| !DATASET_SPLITS.contains(&word.as_str()));
    IMAGE_FOLDERS.contains(&words.concat().as_str())
}

/// Returns true for names such as `train2017` and `val.txt`.
pub(crate) fn is_dataset_split(path: &Path) -> bool {
    DATASET_SPLITS.contains(&words(&normalized_stem(path)).concat().as_str())
}

pub(crate) fn is_file_manager_data(path: &Path) -> bool {
    FILE_MANAGER_FILES.contains(&normalized_name(path).as_str())
}

/// Returns true for stems such as `img_0001` and `p1000001`, which cameras reuse for unrelated photos: a prefix of up
/// to five characters, followed by at least three digits.
pub(crate) fn is_camera_stem(stem: &str) -> bool {
    let number = stem.trim_start_matches(|c: char| c.is_ascii_alphabetic() || c == '_' || c == '-');
    let prefix_length = stem.len() - number.len();
    (1..=5).contains(&prefix_length) && number.len() >= 3 && number.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true if `suffix` is only a copy number, like the end of `beach-2` or `beach copy (3)`.
pub(crate) fn is_copy_number(suffix: &str) -> bool {
    // `words` drops digits and punctuation, so a plain number has no words and passes too.
    words(suffix).iter().all(|word| word == "copy")
}
