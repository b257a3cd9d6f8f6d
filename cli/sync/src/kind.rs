//! Classifies files: pictures that Omma can decode, pictures that it cannot decode yet, and others.

use std::io::Read;
use std::path::Path;

use omma_decode::{SNIFFED_BYTES, Sniffed, sniff};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Omma decodes it, unless it is damaged.
    Picture,
    /// A picture in this format, which Omma cannot decode.
    Unreadable(&'static str),
    /// A video; ffmpeg may decode it.
    Video,
    /// ZIP or tar.
    Archive,
    Other,
}

/// Kinds of files by their extensions. A file is only opened if its extension is not here or is [`Kind::Unreadable`]:
/// opening files is slow on a NAS.
const EXTENSIONS: &[(Kind, &[&str])] = &[
    (
        Kind::Picture,
        &[
            "jpg", "jpeg", "jpe", "jfif", "png", "gif", "webp", "bmp", "tif", "tiff", "heic", "heif", "hif",
        ],
    ),
    (Kind::Picture, &["avif", "avifs", "jxl", "dcm", "dicom", "pdf", "svg"]),
    (Kind::Archive, &["zip", "cbz", "tar", "tgz", "tar.gz"]),
    // Raw formats of cameras. Each such file also contains the photo as a JPEG.
    (
        Kind::Picture,
        &[
            "3fr", "arw", "bay", "cr2", "cr3", "crw", "dcr", "dcs", "dng", "erf", "fff", "gpr", "iiq", "k25", "kdc",
            "mef", "mos", "mrw", "nef", "nrw", "orf", "pef", "ptx", "raf", "rw2", "rwl", "sr2", "srf", "srw", "x3f",
        ],
    ),
    // MPEG transport streams (.ts) are recognised by their bytes, too: programs in TypeScript have the same extension.
    (
        Kind::Video,
        &[
            "mp4", "m4v", "mov", "qt", "mkv", "webm", "avi", "wmv", "asf", "flv", "mpg", "mpeg", "m2v", "vob", "mts",
            "m2ts", "3gp", "3g2", "ogv", "mxf", "divx",
        ],
    ),
    // Files that lie beside pictures, often one for each.
    (
        Kind::Other,
        &[
            "json", "jsonl", "xmp", "aae", "txt", "md", "csv", "tsv", "xml", "html", "htm", "css", "js", "ini", "db",
            "log", "doc", "docx", "xls", "xlsx", "ods", "odt", "ppt", "pptx", "gz", "rar", "7z", "mp3", "m4a", "wav",
            "flac", "ogg", "aac", "srt", "gpx", "pp3", "dop", "cos", "lrcat", "exe", "dll", "py", "rs",
        ],
    ),
    // Downloads that are not complete.
    (
        Kind::Other,
        &["part", "partial", "filepart", "crdownload", "download", "tmp"],
    ),
    (Kind::Unreadable("JPEG 2000"), &["jp2", "j2k", "jpf", "jpx"]),
    (Kind::Unreadable("Photoshop"), &["psd", "psb"]),
    (Kind::Unreadable("GIMP"), &["xcf"]),
    (Kind::Unreadable("compressed SVG"), &["svgz"]),
    (Kind::Unreadable("TGA"), &["tga"]),
    (Kind::Unreadable("OpenEXR"), &["exr"]),
    (Kind::Unreadable("icon"), &["ico"]),
];

/// In lower case.
pub(crate) fn extension(name: &Path) -> String {
    let last = |name: &Path| {
        name.extension()
            .and_then(|e| e.to_str())
            .map(str::to_ascii_lowercase)
            .unwrap_or_default()
    };
    match last(name) {
        gz if gz == "gz" && last(&name.with_extension("")) == "tar" => "tar.gz".to_owned(),
        other => other,
    }
}

pub(crate) fn is_archive(name: &Path) -> bool {
    of_extension(&extension(name)) == Some(Kind::Archive)
}

/// Whether it is an archive that is not read.
pub(crate) fn is_other_archive(name: &Path) -> bool {
    ["7z", "bz2", "cbr", "rar", "xz", "zst"].contains(&extension(name).as_str())
}

/// Whether a picture of this name may be a TIFF, a PDF or a DICOM file. Most of the latter have no extension.
pub(crate) fn may_have_pages(name: &Path) -> bool {
    let extension = extension(name);
    ["tif", "tiff", "pdf", "dcm", "dicom"].contains(&extension.as_str()) || of_extension(&extension).is_none()
}

fn of_extension(extension: &str) -> Option<Kind> {
    EXTENSIONS
        .iter()
        .find(|(_, extensions)| extensions.contains(&extension))
        .map(|(kind, _)| *kind)
}

/// Classifies a file by its name alone. One without an extension may be a picture.
pub(crate) fn of_name(name: &Path) -> Kind {
    let extension = extension(name);
    of_extension(&extension).unwrap_or(if extension.is_empty() {
        Kind::Picture
    } else {
        Kind::Other
    })
}

/// Classifies a file by its extension if that is a common one, else by its first bytes, too. `path` has links resolved.
pub(super) fn of_file(name: &Path, path: &Path) -> std::io::Result<Kind> {
    of_content(name, || std::fs::File::open(path), &mut Vec::new())
}

/// As [`of_file`]. Leaves what it has read in `start`.
pub(super) fn of_content<R: Read>(
    name: &Path,
    open: impl FnOnce() -> std::io::Result<R>,
    start: &mut Vec<u8>,
) -> std::io::Result<Kind> {
    let extension = extension(name);
    match of_extension(&extension) {
        Some(kind @ (Kind::Picture | Kind::Video | Kind::Archive | Kind::Other)) => Ok(kind),
        _ => {
            open()?.take(SNIFFED_BYTES as u64).read_to_end(start)?;
            // The index of a medical disc is a DICOM file without a picture.
            Ok(if name.ends_with("DICOMDIR") {
                Kind::Other
            } else {
                of(&extension, start)
            })
        }
    }
}

/// `start`: the first [`SNIFFED_BYTES`], or fewer if the file is shorter. `extension` is in lower case.
fn of(extension: &str, start: &[u8]) -> Kind {
    if extension == "ts" && start.first() == Some(&0x47) && start.get(2).is_some_and(|byte| *byte < 0x20) {
        return Kind::Video;
    }
    match (of_bytes(start), of_extension(extension)) {
        (Kind::Other, Some(named @ Kind::Unreadable(_))) => named,
        (kind, _) => kind,
    }
}

/// Classifies a file by its first bytes alone.
pub(super) fn of_bytes(start: &[u8]) -> Kind {
    match sniff(start) {
        Some(Sniffed::Supported) => Kind::Picture,
        Some(Sniffed::Unsupported(format)) => Kind::Unreadable(format),
        None => Kind::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_say_more_than_names() {
        let jpeg = b"\xFF\xD8\xFF\xE1\0\0Exif";
        for (extension, start, kind) in [
            ("", jpeg.as_slice(), Kind::Picture),
            ("heic", jpeg, Kind::Picture),
            ("psd", b"", Kind::Unreadable("Photoshop")),
            ("", b"\0\0\0\x18ftypheic\0\0\0\0", Kind::Picture),
            ("jpg", b"8BPS\0\x01", Kind::Unreadable("Photoshop")),
            ("mp4", b"\0\0\0\x20ftypisom\0\0\0\0", Kind::Other),
            ("", b"MM\0*\0\0\0\x08", Kind::Picture),
            ("", b"\0\0\0\x18ftypcrx \0\0\0\0", Kind::Picture),
            ("ts", b"\x47\x40\0\x10\0\0", Kind::Video),
            ("ts", b"Good.morning()", Kind::Other),
            ("svgz", b"\x1F\x8B", Kind::Unreadable("compressed SVG")),
            ("txt", b"BMW and others", Kind::Other),
            ("", b"BM\x46\0\0\0\0\0\0\0\x36", Kind::Picture),
            ("txt", b"text", Kind::Other),
            ("", b"", Kind::Other),
        ] {
            assert_eq!(of(extension, start), kind, "{extension:?} {start:?}");
        }
        assert_eq!(of_extension("json"), Some(Kind::Other), "it need not be opened");
        let names =
            ["a/b.JPG", "a/b.MOV", "a.b/0123abc", "a.jpg.part", "a.Tar.gz"].map(|name| of_name(Path::new(name)));
        assert_eq!(
            names,
            [Kind::Picture, Kind::Video, Kind::Picture, Kind::Other, Kind::Archive]
        );
    }
}
