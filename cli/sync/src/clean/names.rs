//! Interprets the names of files and folders. Pure.
//!
//! Names are compared as *keys*: in lowercase and in Unicode normalization form C, because file systems and
//! applications disagree about both.

use std::ffi::OsStr;
use std::path::Path;

use icu_normalizer::ComposingNormalizerBorrowed;

/// Beginnings of words that datasets use for annotations.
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

/// Words for annotations that only count in full.
const ANNOTATION_WORDS: [&str; 11] = [
    "ann", "anno", "anns", "boxes", "depth", "gt", "matte", "seg", "segs", "splits", "truth",
];

/// The [`ANNOTATION_WORDS`] that also occur in titles, such as `Visit Ann` and `Golf GT`.
const AMBIGUOUS_WORDS: [&str; 3] = ["ann", "anno", "gt"];

/// The words of the names of trash, cache and temporary folders, without separators.
const DISPOSABLE_FOLDERS: [&str; 23] = [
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
const SPLITS: [&str; 8] = [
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
const CLUTTER: [&str; 7] = [
    ".directory",
    ".ds_store",
    ".localized",
    "desktop.ini",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "thumbs.db",
];

fn key(name: Option<&OsStr>) -> String {
    let name = name.unwrap_or_default().to_string_lossy();
    ComposingNormalizerBorrowed::new_nfc().normalize(&name).to_lowercase()
}

/// Returns the key of the last component of `path`.
pub(super) fn name_key(path: &Path) -> String {
    key(path.file_name())
}

/// Returns the key of the last component of `path`, without its extension.
pub(super) fn stem_key(path: &Path) -> String {
    key(path.file_stem())
}

/// Returns the name key of a file without the marks of hidden files, so that `._a.jpg` and `.a.xmp` match `a.jpg`.
pub(super) fn visible_key(path: &Path) -> String {
    let name = name_key(path);
    let visible = name.strip_prefix("._").or(name.strip_prefix('.'));
    visible.unwrap_or(&name).to_owned()
}

/// Returns the folder that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Returns the prefixes of `name` that end where a word ends, longest first: `a_1.xmp`, `a_1`, `a`.
pub(super) fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    let ends = name.rmatch_indices(|c: char| !c.is_alphanumeric());
    let shorter = ends.map(move |(end, _)| &name[..end]);
    std::iter::once(name).chain(shorter).filter(|prefix| !prefix.is_empty())
}

/// Returns every part of `name` that begins and ends at a word boundary.
pub(super) fn infixes(name: &str) -> impl Iterator<Item = &str> {
    let separators = name.match_indices(|c: char| !c.is_alphanumeric());
    let suffixes = separators.map(move |(start, separator)| &name[start + separator.len()..]);
    std::iter::once(name).chain(suffixes).flat_map(prefixes)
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
/// A name of more than two words with spaces, such as `Masks of Venice`, is taken for a title.
pub(super) fn is_annotation(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.split(' ').count() > 2 {
        return false;
    }

    let mut words = words(&name);
    let is_title = name.contains(' ') && name.split(' ').all(is_title_word);
    if is_title {
        words.retain(|word| !AMBIGUOUS_WORDS.contains(&word.as_str()));
    }

    words.push(words.concat());
    words.iter().any(|word| {
        ANNOTATION_WORDS.contains(&word.as_str()) || ANNOTATION_PREFIXES.iter().any(|prefix| word.starts_with(prefix))
    })
}

/// Returns true unless `word` is a number, or names a split or the images of a dataset.
fn is_title_word(word: &str) -> bool {
    let path = Path::new(word);
    word.starts_with(char::is_alphabetic) && !is_split(path) && !is_image_folder(Path::new(&stem_key(path)))
}

/// Returns true for folders that get emptied, such as `.Trash-1000`, `$RECYCLE.BIN`, `Recently Deleted` and `.cache`.
pub(super) fn is_disposable(folder: &Path) -> bool {
    let name = words(&name_key(folder)).concat();
    DISPOSABLE_FOLDERS.contains(&name.as_str()) || name.ends_with("cache")
}

/// Returns true for names such as `images`, `JPEGImages` and `train_imgs`.
pub(super) fn is_image_folder(path: &Path) -> bool {
    let mut words = words(&name_key(path));
    words.retain(|word| !SPLITS.contains(&word.as_str()));
    IMAGE_FOLDERS.contains(&words.concat().as_str())
}

/// Returns true for names such as `train2017` and `val.txt`.
pub(super) fn is_split(path: &Path) -> bool {
    SPLITS.contains(&words(&stem_key(path)).concat().as_str())
}

pub(super) fn is_clutter(path: &Path) -> bool {
    CLUTTER.contains(&name_key(path).as_str())
}

/// Returns true for stems such as `img_0001` and `p1000001`, which cameras reuse for unrelated photos.
pub(super) fn is_camera_stem(stem: &str) -> bool {
    let number = stem.trim_start_matches(|c: char| c.is_ascii_alphabetic() || c == '_' || c == '-');
    let prefix_length = stem.len() - number.len();
    (1..=5).contains(&prefix_length) && number.len() >= 3 && number.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true if `suffix` only numbers a file, as in `beach-2` and `beach copy (3)`.
pub(super) fn is_counter(suffix: &str) -> bool {
    words(suffix).iter().all(|word| word == "copy")
}
