//! Classifies files by extension and content.

use std::io::Read;
use std::path::Path;

use omma_decode::{SNIFFED_BYTES, Sniffed, sniff};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An image in a supported format.
    Image,
    /// An image in the named format, which Omma cannot decode.
    Unsupported(&'static str),
    /// A video, which requires ffmpeg.
    Video,
    /// A ZIP or tar archive.
    Archive,
    Other,
}

/// Known file extensions. Opening files is slow on a NAS, so a file's content is only inspected if its extension is
/// unknown or maps to [`Kind::Unsupported`].
const EXTENSIONS: &[(Kind, &[&str])] = &[
    (
        Kind::Image,
        &[
            "jpg", "jpeg", "jpe", "jfif", "png", "gif", "webp", "bmp", "tif", "tiff", "heic", "heif", "hif",
        ],
    ),
    (Kind::Image, &["avif", "avifs", "jxl", "dcm", "dicom", "pdf", "svg"]),
    (Kind::Archive, &["zip", "cbz", "tar", "tgz", "tar.gz"]),
    // Camera raw formats, which embed the photo as a JPEG.
    (
        Kind::Image,
        &[
            "3fr", "arw", "bay", "cr2", "cr3", "crw", "dcr", "dcs", "dng", "erf", "fff", "gpr", "iiq", "k25", "kdc",
            "mef", "mos", "mrw", "nef", "nrw", "orf", "pef", "ptx", "raf", "rw2", "rwl", "sr2", "srf", "srw", "x3f",
        ],
    ),
    // MPEG transport streams (.ts) are detected by content instead, because TypeScript uses the same extension.
    (
        Kind::Video,
        &[
            "mp4", "m4v", "mov", "qt", "mkv", "webm", "avi", "wmv", "asf", "flv", "mpg", "mpeg", "m2v", "vob", "mts",
            "m2ts", "3gp", "3g2", "ogv", "mxf", "divx",
        ],
    ),
    // Files that are common in photo folders, often one for each image.
    (
        Kind::Other,
        &[
            "json", "jsonl", "xmp", "aae", "txt", "md", "csv", "tsv", "xml", "html", "htm", "css", "js", "ini", "db",
            "log", "doc", "docx", "xls", "xlsx", "ods", "odt", "ppt", "pptx", "gz", "rar", "7z", "mp3", "m4a", "wav",
            "flac", "ogg", "aac", "srt", "gpx", "pp3", "dop", "cos", "lrcat", "exe", "dll", "py", "rs",
        ],
    ),
    // Incomplete downloads.
    (
        Kind::Other,
        &["part", "partial", "filepart", "crdownload", "download", "tmp"],
    ),
    (Kind::Unsupported("JPEG 2000"), &["jp2", "j2k", "jpf", "jpx"]),
    (Kind::Unsupported("Photoshop"), &["psd", "psb"]),
    (Kind::Unsupported("GIMP"), &["xcf"]),
    (Kind::Unsupported("compressed SVG"), &["svgz"]),
    (Kind::Unsupported("TGA"), &["tga"]),
    (Kind::Unsupported("OpenEXR"), &["exr"]),
    (Kind::Unsupported("icon"), &["ico"]),
];

/// Returns the extension in lowercase. "tar.gz" counts as one extension.
pub(crate) fn extension(name: &Path) -> String {
    let last_extension = |name: &Path| {
        name.extension()
            .and_then(|e| e.to_str())
            .map(str::to_ascii_lowercase)
            .unwrap_or_default()
    };
    match last_extension(name) {
        gz if gz == "gz" && last_extension(&name.with_extension("")) == "tar" => "tar.gz".to_owned(),
        other => other,
    }
}

pub(crate) fn is_archive(name: &Path) -> bool {
    classify_extension(&extension(name)) == Some(Kind::Archive)
}

/// Returns whether the file is an archive in an unsupported format.
pub(crate) fn is_unsupported_archive(name: &Path) -> bool {
    ["7z", "bz2", "cbr", "rar", "xz", "zst"].contains(&extension(name).as_str())
}

/// Returns whether the file may be a TIFF, PDF or DICOM file. Most DICOM files have no extension.
pub(crate) fn may_have_pages(name: &Path) -> bool {
    let extension = extension(name);
    ["tif", "tiff", "pdf", "dcm", "dicom"].contains(&extension.as_str()) || classify_extension(&extension).is_none()
}

fn classify_extension(extension: &str) -> Option<Kind> {
    EXTENSIONS
        .iter()
        .find(|(_, extensions)| extensions.contains(&extension))
        .map(|(kind, _)| *kind)
}

/// Classifies a file by its name alone. A file without an extension is assumed to be an image.
pub(crate) fn classify_name(name: &Path) -> Kind {
    let extension = extension(name);
    classify_extension(&extension).unwrap_or(if extension.is_empty() { Kind::Image } else { Kind::Other })
}

/// Classifies a file by its extension, or by its first bytes if the extension is inconclusive. `path` is the file's
/// canonical path.
pub(super) fn classify_file(name: &Path, path: &Path) -> std::io::Result<Kind> {
    classify_reader(name, || std::fs::File::open(path), &mut Vec::new())
}

/// Classifies a file like [`classify_file`], but reads from `open`. Appends the bytes that it consumes to `header`.
pub(super) fn classify_reader<R: Read>(
    name: &Path,
    open: impl FnOnce() -> std::io::Result<R>,
    header: &mut Vec<u8>,
) -> std::io::Result<Kind> {
    let extension = extension(name);
    match classify_extension(&extension) {
        Some(kind @ (Kind::Image | Kind::Video | Kind::Archive | Kind::Other)) => Ok(kind),
        _ => {
            open()?.take(SNIFFED_BYTES as u64).read_to_end(header)?;
            // DICOMDIR, the index of a medical disc, is a DICOM file without an image.
            Ok(if name.ends_with("DICOMDIR") {
                Kind::Other
            } else {
                classify(&extension, header)
            })
        }
    }
}

/// Classifies a file by its lowercase `extension` and its `header` of up to [`SNIFFED_BYTES`].
fn classify(extension: &str, header: &[u8]) -> Kind {
    if extension == "ts" && header.first() == Some(&0x47) && header.get(2).is_some_and(|byte| *byte < 0x20) {
        return Kind::Video;
    }
    match (classify_bytes(header), classify_extension(extension)) {
        (Kind::Other, Some(kind @ Kind::Unsupported(_))) => kind,
        (kind, _) => kind,
    }
}

/// Classifies a file by its first bytes alone.
pub(super) fn classify_bytes(header: &[u8]) -> Kind {
    match sniff(header) {
        Some(Sniffed::Supported) => Kind::Image,
        Some(Sniffed::Unsupported(format)) => Kind::Unsupported(format),
        None => Kind::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_takes_precedence_over_extension() {
        let jpeg = b"\xFF\xD8\xFF\xE1\0\0Exif";
        for (extension, header, kind) in [
            ("", jpeg.as_slice(), Kind::Image),
            ("heic", jpeg, Kind::Image),
            ("psd", b"", Kind::Unsupported("Photoshop")),
            ("", b"\0\0\0\x18ftypheic\0\0\0\0", Kind::Image),
            ("jpg", b"8BPS\0\x01", Kind::Unsupported("Photoshop")),
            ("mp4", b"\0\0\0\x20ftypisom\0\0\0\0", Kind::Other),
            ("", b"MM\0*\0\0\0\x08", Kind::Image),
            ("", b"\0\0\0\x18ftypcrx \0\0\0\0", Kind::Image),
            ("ts", b"\x47\x40\0\x10\0\0", Kind::Video),
            ("ts", b"Good.morning()", Kind::Other),
            ("svgz", b"\x1F\x8B", Kind::Unsupported("compressed SVG")),
            ("txt", b"BMW and others", Kind::Other),
            ("", b"BM\x46\0\0\0\0\0\0\0\x36", Kind::Image),
            ("txt", b"text", Kind::Other),
            ("", b"", Kind::Other),
        ] {
            assert_eq!(classify(extension, header), kind, "{extension:?} {header:?}");
        }
        assert_eq!(classify_extension("json"), Some(Kind::Other), "it need not be opened");
        let names =
            ["a/b.JPG", "a/b.MOV", "a.b/0123abc", "a.jpg.part", "a.Tar.gz"].map(|name| classify_name(Path::new(name)));
        assert_eq!(
            names,
            [Kind::Image, Kind::Video, Kind::Image, Kind::Other, Kind::Archive]
        );
    }
}
