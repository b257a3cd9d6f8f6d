//! Videos of live photos. Phones save the seconds around a photo as a video with the same name; its frames would all be
//! like the photo.

use std::fs::File;
use std::io::{Read, Result, Seek, SeekFrom};
use std::path::Path;

use super::picture_file::PictureFile;
use crate::kind::extension;

/// Largest such video, in bytes.
const MOST_BYTES: u64 = 30 << 20;
/// Longest such video, in seconds. Most have three.
const LONGEST: f64 = 6.0;
/// Most parts of a file to look at.
const PARTS: usize = 64;

/// Whether a video that has the name of a photo belongs to it; a `.mov` also if its length cannot be read.
pub(crate) fn is_video_of_one(video: &PictureFile) -> bool {
    let extension = extension(&video.name);
    // Google Takeout has the second form.
    ["mov", "mp4"].contains(&extension.as_str())
        && video.stamp.bytes < MOST_BYTES
        && seconds(&video.path)
            .ok()
            .flatten()
            .map_or(extension == "mov", |seconds| seconds <= LONGEST)
}

/// Reads the length of a video. The file consists of parts, each with its size and its kind.
fn seconds(path: &Path) -> Result<Option<f64>> {
    let mut file = File::open(path)?;
    let mut at = 0u64;
    for _ in 0..PARTS {
        file.seek(SeekFrom::Start(at))?;
        let size = number(&mut file, 4)?;
        let kind = number(&mut file, 4)? as u32;
        match &kind.to_be_bytes() {
            // The next part is inside it.
            b"moov" => at += 8,
            b"mvhd" => {
                let version = number(&mut file, 4)? >> 24;
                let width = if version == 1 { 8 } else { 4 };
                let _times = (number(&mut file, width)?, number(&mut file, width)?);
                let a_second = number(&mut file, 4)?;
                let length = number(&mut file, width)?;
                return Ok((a_second > 0).then(|| length as f64 / a_second as f64));
            }
            _ => {
                let size = if size == 1 { number(&mut file, 8)? } else { size };
                if size < 8 {
                    return Ok(None);
                }
                at = at.saturating_add(size);
            }
        }
    }
    Ok(None)
}

fn number(file: &mut File, bytes: usize) -> Result<u64> {
    let mut all = [0; 8];
    file.read_exact(&mut all[8 - bytes..])?;
    Ok(u64::from_be_bytes(all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_video_belongs_to_no_photo() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.MOV");
        let is_live = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            is_video_of_one(&PictureFile {
                path: path.clone(),
                name: "a.MOV".into(),
                ..PictureFile::default()
            })
        };
        let video = |seconds: u32| {
            let header = [&[0; 12][..], &600u32.to_be_bytes(), &(seconds * 600).to_be_bytes()].concat();
            [
                b"\0\0\0\x0Cftypqt  \0\0\0\x01mdat\0\0\0\0\0\0\0\x12xx\0\0\0\x6Cmoov\0\0\0\x64mvhd",
                &header[..],
            ]
            .concat()
        };
        assert_eq!(
            [is_live(&video(3)), is_live(&video(600)), is_live(b"video")],
            [true, false, true]
        );
    }
}
