//! Makes the ids of images from the paths of their files.

use std::path::Path;

use omma_common::ids::check_image_id;
use omma_common::limits::MAX_ID_BYTES;

use crate::kind::is_archive;

/// Longest prefix of ids. It leaves enough bytes for a readable part of the path.
const MAX_PREFIX_BYTES: usize = 128;

/// Stands between the id of a video and the second of a frame, as in URLs (media fragments).
const TIME: &str = "#t=";
/// Bytes that the id of a video leaves for the time of a frame.
const TIME_BYTES: usize = 16;
/// Stands between the id of a file and the number of a further page, as in URLs of PDFs.
const PAGE: &str = "#page=";
/// Bytes that the id of an archive leaves for the path of a member.
const MEMBER_BYTES: usize = 64;

/// The id of a file: `prefix` and the path, with '/' between its parts. If the path is too long or has characters that
/// an id may not have, a digest and the end of the path replace it: `~0123456789abcdef/…/the end.jpg`.
pub(crate) fn id_of(prefix: &str, relative: &Path) -> String {
    id_of_text(prefix, &with_slashes(relative), relative, MAX_ID_BYTES)
}

/// The id of a picture. One that is named like a part of another file gets a digest, so that it never takes its place.
pub(crate) fn id_of_picture(prefix: &str, relative: &Path) -> String {
    let id = id_of(prefix, relative);
    let unlike = || {
        id_with_digest(
            prefix,
            &with_slashes(relative).replace('#', "_"),
            relative,
            MAX_ID_BYTES,
        )
    };
    if container_of(&id).is_none() { id } else { unlike() }
}

/// The id of a video. Those of its frames have the time in addition.
pub(crate) fn id_of_video(prefix: &str, relative: &Path) -> String {
    id_of_text(prefix, &with_slashes(relative), relative, MAX_ID_BYTES - TIME_BYTES)
}

/// The id of an archive. Those of its members have their paths in addition.
pub(crate) fn id_of_archive(prefix: &str, relative: &Path) -> String {
    id_of_text(prefix, &with_slashes(relative), relative, MAX_ID_BYTES - MEMBER_BYTES)
}

/// The id of a member of an archive: `photos.zip#2024/cat.jpg`.
pub(crate) fn id_of_member(archive: &str, member: &str) -> String {
    id_of_text(&format!("{archive}#"), member, Path::new(member), MAX_ID_BYTES)
}

/// The id of a page from the second on: `scan.tif#page=2`. The first one has the id of the file.
pub(crate) fn id_of_page(file: &str, page: u32) -> String {
    format!("{file}{PAGE}{page}")
}

/// The id of a picture with a URL: `prefix` and the URL.
pub(crate) fn id_of_url(prefix: &str, url: &str) -> String {
    id_of_text(prefix, url, Path::new(url), MAX_ID_BYTES)
}

fn with_slashes(relative: &Path) -> String {
    let parts: Vec<_> = relative
        .components()
        .map(|part| part.as_os_str().to_string_lossy())
        .collect();
    parts.join("/")
}

fn id_of_text(prefix: &str, path: &str, relative: &Path, most: usize) -> String {
    let id = format!("{prefix}{path}");
    if relative.to_str().is_some() && id.len() <= most && check_image_id(&id).is_ok() {
        return id;
    }
    id_with_digest(prefix, path, relative, most)
}

fn id_with_digest(prefix: &str, path: &str, relative: &Path, most: usize) -> String {
    let digest = blake3::hash(relative.as_os_str().as_encoded_bytes()).to_hex();
    let start = format!("{}{}/", digest_prefix(prefix), &digest[..16]);
    let clean: String = path
        .chars()
        .map(|c| if c.is_control() { '\u{fffd}' } else { c })
        .collect();
    let cut = clean.len().saturating_sub(most.saturating_sub(start.len()));
    format!("{start}{}", &clean[clean.ceil_char_boundary(cut)..])
}

/// The id of a frame: `video.mp4#t=12.0`.
pub(crate) fn id_of_frame(video: &str, second: f64) -> String {
    format!("{video}{TIME}{second:.1}")
}

/// The video and the second of a frame's id; `None` for other images.
pub(crate) fn frame_of(id: &str) -> Option<(&str, f64)> {
    let (video, second) = id.rsplit_once(TIME)?;
    let (whole, tenths) = second.split_once('.')?;
    let is_time =
        tenths.len() == 1 && !whole.is_empty() && whole.bytes().chain(tenths.bytes()).all(|b| b.is_ascii_digit());
    Some((video, second.parse().ok().filter(|_| is_time)?))
}

/// The id of the file of which an image is a part: a member, a frame or a further page. `None` for other images.
pub(crate) fn container_of(id: &str) -> Option<&str> {
    let archive = id
        .match_indices('#')
        .map(|(at, _)| &id[..at])
        .find(|start| is_archive(Path::new(start)));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let paged = || {
        id.rsplit_once(PAGE)
            .filter(|(_, page)| is_number(page))
            .map(|(file, _)| file)
    };
    archive.or_else(|| frame_of(id).map(|(video, _)| video)).or_else(paged)
}

/// The page of its file that an image is, from 0. `None` for a frame or a member.
pub(crate) fn page_of(id: &str) -> Option<u32> {
    container_of(id).map_or(Some(0), |file| {
        id[file.len()..].strip_prefix(PAGE)?.parse::<u32>().ok()?.checked_sub(1)
    })
}

/// The id of an image's file.
pub(crate) fn file_of(id: &str) -> &str {
    container_of(id).unwrap_or(id)
}

pub(crate) fn digest_prefix(prefix: &str) -> String {
    format!("{prefix}~")
}

/// Parses the flag `--prefix`. An empty one says that there is none.
pub(crate) fn parse_prefix(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        check_image_id(text).map_err(|problem| problem.to_string())?;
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
    fn ids_are_paths_where_that_is_possible() {
        assert_eq!(id_of("", Path::new("2024/cat 1.jpg")), "2024/cat 1.jpg");
        assert_eq!(id_of("camera-b/", Path::new("a.jpg")), "camera-b/a.jpg");
        assert_eq!(id_of("", Path::new(&"x".repeat(256))).len(), 256);
    }

    #[test]
    fn other_paths_get_ids_of_their_own_that_can_be_read() {
        let long = |end: &str| format!("{}/{end}", "写真の長い名前のフォルダーです/".repeat(7));
        let [a, b] = ["船.jpg", "家.jpg"].map(|end| id_of("p/", Path::new(&long(end))));
        assert!(a.starts_with("p/~") && a.ends_with("フォルダーです/船.jpg"), "{a}");
        assert!(check_image_id(&a).is_ok() && a != b && a.len() > 250, "{a} {}", a.len());
        // The same end in another folder, and the same path again.
        let elsewhere = format!("x{}", long("船.jpg"));
        assert_ne!(id_of("p/", Path::new(&elsewhere)), a);
        assert_eq!(id_of("p/", Path::new(&long("船.jpg"))), a);

        let odd = id_of("", Path::new("a\nb.jpg"));
        assert!(
            odd.starts_with('~') && odd.ends_with("/a\u{fffd}b.jpg") && check_image_id(&odd).is_ok(),
            "{odd}"
        );
        #[cfg(unix)]
        {
            use std::os::unix::ffi::OsStrExt;
            let [a, b] = [b"\xe4.jpg", b"\xf6.jpg"].map(|name| id_of("", Path::new(std::ffi::OsStr::from_bytes(name))));
            assert!(a != b && a.ends_with("\u{fffd}.jpg"), "{a} {b}");
        }
    }

    #[test]
    fn frames_belong_to_videos() {
        let video = id_of_video("p/", Path::new("a/holiday.mp4"));
        let frame = id_of_frame(&video, 12.0);
        assert_eq!(
            (frame.as_str(), frame_of(&frame)),
            ("p/a/holiday.mp4#t=12.0", Some((video.as_str(), 12.0)))
        );
        assert_eq!(
            (file_of("a#1.jpg"), file_of("a#t=b.jpg"), file_of(&frame)),
            ("a#1.jpg", "a#t=b.jpg", video.as_str())
        );
        for id in ["a#t=12.0.jpg", "a#t=12", "a#t=1e5", "a#t=-1.0", "a#t=.0", "a#t=inf"] {
            assert_eq!((frame_of(id), id_of_picture("", Path::new(id)).as_str()), (None, id));
        }
        assert!(id_of_picture("", Path::new("a.mp4#t=12.0")).starts_with('~'));
        let long = id_of_video("", Path::new(&"x".repeat(250)));
        assert!(long.starts_with('~') && check_image_id(&id_of_frame(&long, 1_000_000.5)).is_ok());
        assert_eq!(id_of_url("", "https://a.b/c//d.jpg"), "https://a.b/c//d.jpg");
    }

    #[test]
    fn members_and_pages_belong_to_their_files() {
        let archive = id_of_archive("p/", Path::new(&format!("{}.tar.GZ", "x".repeat(300))));
        for member in ["a/b.jpg", "b.zip#c.jpg", "a#page=2", &"y".repeat(300)] {
            let id = id_of_member(&archive, member);
            assert!(file_of(&id) == archive && check_image_id(&id).is_ok(), "{id}");
        }
        assert_eq!(
            [file_of(&id_of_page("a.tif", 2)), file_of("a#page=x.tif")],
            ["a.tif", "a#page=x.tif"]
        );
        assert_eq!(container_of(&id_of_picture("", Path::new("a.zip#b.jpg"))), None);
    }

    #[test]
    fn prefixes_have_a_maximum_length() {
        assert_eq!(parse_prefix("camera-b/"), Ok("camera-b/".into()));
        assert_eq!(parse_prefix(""), Ok(String::new()));
        assert!(parse_prefix("a\n").is_err() && parse_prefix(&"x".repeat(129)).is_err());
    }
}
