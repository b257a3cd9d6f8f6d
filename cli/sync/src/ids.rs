//! Derives image IDs from file paths.
//!
//! A *container* is a file with several images: a video, an archive or a multi-page file. Parameters named `relative`
//! hold a file's path relative to the folder that is being indexed.

use std::path::Path;

pub(crate) use omma_common::ids::parse_frame_id;
use omma_common::ids::{PAGE_SEPARATOR, TRACK_SEPARATOR, check_image_id, file_of, split_video_id};
use omma_common::limits::MAX_ID_BYTES;

use crate::kind::is_archive;

/// The maximum length of an ID prefix. It leaves room for a readable part of the path.
const MAX_PREFIX_BYTES: usize = 128;

/// Separates a video's ID from the time of a frame, as in media fragment URLs.
const TIME_SEPARATOR: &str = "#t=";
/// The number of bytes that a video's ID reserves for the time of a frame.
const RESERVED_TIME_BYTES: usize = 16;
/// The number of bytes that an archive's ID reserves for the path of a member.
const RESERVED_MEMBER_BYTES: usize = 64;

/// Returns the ID for a path: `prefix` followed by the path, with '/' as the separator.
///
/// If that ID would be too long or contain invalid characters, it is built from a digest of the path and as much of the
/// end of the path as fits: `~0123456789abcdef/…/cat.jpg`.
pub(crate) fn path_id(prefix: &str, relative: &Path) -> String {
    make_id(prefix, &with_slashes(relative), relative, MAX_ID_BYTES)
}

/// Returns the ID of an image file. If the file is named like a video frame, page or archive member (`a.zip#b.jpg`), a
/// digest is added to its ID, so that it cannot collide with the ID of a real frame, page or member.
pub(crate) fn image_id(prefix: &str, relative: &Path) -> String {
    let id = path_id(prefix, relative);
    if container_id(&id).is_none() {
        return id;
    }

    let escaped = with_slashes(relative).replace('#', "_");
    id_with_digest(prefix, &escaped, relative, MAX_ID_BYTES)
}

/// Returns the ID of a video, which is short enough to append the time of a frame. If the file is named like a track of
/// another video, a digest is added.
pub(crate) fn video_id(prefix: &str, relative: &Path) -> String {
    let path = with_slashes(relative);
    let max_bytes = MAX_ID_BYTES - RESERVED_TIME_BYTES;
    if split_video_id(&path).0 == path {
        make_id(prefix, &path, relative, max_bytes)
    } else {
        id_with_digest(prefix, &path.replace('#', "_"), relative, max_bytes)
    }
}

/// Returns the ID of the video track with a zero-based `index`, such as `drive.mp4#track=2`. The first track uses the
/// file's ID.
pub(crate) fn track_id(file: &str, index: usize) -> String {
    match index {
        0 => file.to_owned(),
        _ => format!("{file}{TRACK_SEPARATOR}{}", index + 1),
    }
}

/// Returns the ID of an archive, which is short enough to append the path of a member.
pub(crate) fn archive_id(prefix: &str, relative: &Path) -> String {
    make_id(
        prefix,
        &with_slashes(relative),
        relative,
        MAX_ID_BYTES - RESERVED_MEMBER_BYTES,
    )
}

/// Returns the ID of an archive member, such as `photos.zip#2024/cat.jpg`.
pub(crate) fn archive_member_id(archive: &str, member: &str) -> String {
    make_id(&format!("{archive}#"), member, Path::new(member), MAX_ID_BYTES)
}

/// Returns the ID of a page after the first, such as `scan.tif#page=2`. The first page uses the file's ID.
pub(crate) fn page_id(file: &str, page: u32) -> String {
    format!("{file}{PAGE_SEPARATOR}{page}")
}

/// Returns the ID of a downloaded image: `prefix` followed by the URL.
pub(crate) fn url_id(prefix: &str, url: &str) -> String {
    make_id(prefix, url, Path::new(url), MAX_ID_BYTES)
}

fn with_slashes(relative: &Path) -> String {
    let parts: Vec<_> = relative
        .components()
        .map(|part| part.as_os_str().to_string_lossy())
        .collect();
    parts.join("/")
}

/// Returns `prefix` followed by `path` if that is a valid ID of at most `max_bytes`, and a shortened ID otherwise.
/// `path` is the text form of `relative`, which may not be valid UTF-8.
fn make_id(prefix: &str, path: &str, relative: &Path, max_bytes: usize) -> String {
    let id = format!("{prefix}{path}");
    if relative.to_str().is_some() && id.len() <= max_bytes && check_image_id(&id).is_ok() {
        return id;
    }
    id_with_digest(prefix, path, relative, max_bytes)
}

/// Builds a shortened ID from `prefix`, a digest of `relative`, and as much of the end of `path` as fits.
fn id_with_digest(prefix: &str, path: &str, relative: &Path, max_bytes: usize) -> String {
    let digest = blake3::hash(relative.as_os_str().as_encoded_bytes()).to_hex();
    let id_prefix = format!("{}{}/", shortened_id_prefix(prefix), &digest[..16]);
    let sanitized: String = path
        .chars()
        .map(|c| if c.is_control() { '\u{fffd}' } else { c })
        .collect();
    let excess_bytes = sanitized
        .len()
        .saturating_sub(max_bytes.saturating_sub(id_prefix.len()));
    format!(
        "{id_prefix}{}",
        &sanitized[sanitized.ceil_char_boundary(excess_bytes)..]
    )
}

/// Returns the ID of a video frame, such as `video.mp4#t=12.0`.
pub(crate) fn frame_id(video: &str, second: f64) -> String {
    format!("{video}{TIME_SEPARATOR}{second:.1}")
}

/// Returns the ID of the file that contains an archive member, video frame or page. Returns `None` for other IDs.
pub fn container_id(id: &str) -> Option<&str> {
    let archive = id
        .match_indices('#')
        .map(|(index, _)| &id[..index])
        .find(|start| is_archive(Path::new(start)));
    archive.or_else(|| Some(file_of(id)).filter(|file| *file != id))
}

/// Returns the zero-based page number in an ID, or `None` for a video frame or an archive member.
pub(crate) fn page_index(id: &str) -> Option<u32> {
    let Some(file) = container_id(id) else { return Some(0) };
    let page: u32 = id[file.len()..].strip_prefix(PAGE_SEPARATOR)?.parse().ok()?;
    page.checked_sub(1)
}

/// Returns the ID of the file that an image was read from.
pub fn source_file_id(id: &str) -> &str {
    container_id(id).unwrap_or(id)
}

/// Returns the common prefix of all IDs that were shortened with a digest. See [`path_id`].
pub(crate) fn shortened_id_prefix(prefix: &str) -> String {
    format!("{prefix}~")
}

/// Parses the value of `--prefix`, which may be empty.
pub(crate) fn parse_prefix(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        check_image_id(text).map_err(|error| error.to_string())?;
    }
    match text.len() {
        n if n > MAX_PREFIX_BYTES => Err(format!("is {n} bytes long; at most {MAX_PREFIX_BYTES} are allowed")),
        _ => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_paths_are_used_as_ids() {
        assert_eq!(path_id("", Path::new("2024/cat 1.jpg")), "2024/cat 1.jpg");
        assert_eq!(path_id("camera-b/", Path::new("a.jpg")), "camera-b/a.jpg");
        assert_eq!(path_id("", Path::new(&"x".repeat(256))).len(), 256);
    }

    #[test]
    fn long_or_invalid_paths_get_unique_readable_ids() {
        let long = |end: &str| format!("{}/{end}", "写真の長い名前のフォルダーです/".repeat(7));
        let [a, b] = ["船.jpg", "家.jpg"].map(|end| path_id("p/", Path::new(&long(end))));
        assert!(a.starts_with("p/~") && a.ends_with("フォルダーです/船.jpg"), "{a}");
        assert!(check_image_id(&a).is_ok() && a != b && a.len() > 250, "{a} {}", a.len());
        // The ID depends on the whole path, and is deterministic.
        let elsewhere = format!("x{}", long("船.jpg"));
        assert_ne!(path_id("p/", Path::new(&elsewhere)), a);
        assert_eq!(path_id("p/", Path::new(&long("船.jpg"))), a);

        let with_newline = path_id("", Path::new("a\nb.jpg"));
        assert!(
            with_newline.starts_with('~')
                && with_newline.ends_with("/a\u{fffd}b.jpg")
                && check_image_id(&with_newline).is_ok(),
            "{with_newline}"
        );
        #[cfg(unix)]
        {
            use std::os::unix::ffi::OsStrExt;
            let [a, b] =
                [b"\xe4.jpg", b"\xf6.jpg"].map(|name| path_id("", Path::new(std::ffi::OsStr::from_bytes(name))));
            assert!(a != b && a.ends_with("\u{fffd}.jpg"), "{a} {b}");
        }
    }

    #[test]
    fn frames_belong_to_videos() {
        let video = video_id("p/", Path::new("a/holiday.mp4"));
        let frame = frame_id(&video, 12.0);
        assert_eq!(
            (frame.as_str(), parse_frame_id(&frame)),
            ("p/a/holiday.mp4#t=12.0", Some((video.as_str(), 12.0)))
        );
        assert_eq!(
            (
                source_file_id("a#1.jpg"),
                source_file_id("a#t=b.jpg"),
                source_file_id(&frame)
            ),
            ("a#1.jpg", "a#t=b.jpg", video.as_str())
        );
        for id in ["a#t=12.0.jpg", "a#t=12", "a#t=1e5", "a#t=-1.0", "a#t=.0", "a#t=inf"] {
            assert_eq!((parse_frame_id(id), image_id("", Path::new(id)).as_str()), (None, id));
        }
        assert!(image_id("", Path::new("a.mp4#t=12.0")).starts_with('~'));
        assert_eq!(source_file_id(&frame_id(&track_id(&video, 1), 2.0)), video);
        let named_like_a_track = video_id("", Path::new("a.mp4#track=2"));
        assert_eq!(source_file_id(&frame_id(&named_like_a_track, 2.0)), named_like_a_track);
        let long = video_id("", Path::new(&"x".repeat(250)));
        assert!(long.starts_with('~') && check_image_id(&frame_id(&long, 1_000_000.5)).is_ok());
        assert_eq!(url_id("", "https://a.b/c//d.jpg"), "https://a.b/c//d.jpg");
    }

    #[test]
    fn members_and_pages_belong_to_their_files() {
        let archive = archive_id("p/", Path::new(&format!("{}.tar.GZ", "x".repeat(300))));
        for member in ["a/b.jpg", "b.zip#c.jpg", "a#page=2", &"y".repeat(300)] {
            let id = archive_member_id(&archive, member);
            assert!(source_file_id(&id) == archive && check_image_id(&id).is_ok(), "{id}");
        }
        assert_eq!(
            [source_file_id(&page_id("a.tif", 2)), source_file_id("a#page=x.tif")],
            ["a.tif", "a#page=x.tif"]
        );
        assert_eq!(container_id(&image_id("", Path::new("a.zip#b.jpg"))), None);
    }

    #[test]
    fn prefixes_have_a_maximum_length() {
        assert_eq!(parse_prefix("camera-b/"), Ok("camera-b/".into()));
        assert_eq!(parse_prefix(""), Ok(String::new()));
        assert!(parse_prefix("a\n").is_err() && parse_prefix(&"x".repeat(129)).is_err());
    }
}
