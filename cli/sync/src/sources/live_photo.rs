//! Detects the videos of live photos. Phones save the seconds around a photo as a video with the same name, whose
//! frames would all be near-duplicates of the photo.

use std::fs::File;
use std::io::{Read, Result, Seek, SeekFrom};
use std::path::Path;

use super::listing::SourceFile;
use crate::kind::extension;

const MAX_VIDEO_BYTES: u64 = 30 << 20;
/// Longer videos are not live photos, most of which last three seconds.
const MAX_VIDEO_SECONDS: f64 = 6.0;
/// The maximum number of MP4 boxes to scan for the movie header.
const MAX_BOXES: usize = 64;
/// Each MP4 box starts with a 32-bit size and a four-character type.
const BOX_HEADER_BYTES: u64 = 8;

/// Returns whether a video that shares its name with a photo is part of a live photo. A `.mov` file of unknown duration
/// is assumed to be one.
pub fn is_live_photo_video(video: &SourceFile) -> bool {
    let extension = extension(&video.name);
    // Google Takeout exports the videos of live photos as .mp4.
    ["mov", "mp4"].contains(&extension.as_str())
        && video.stat.bytes < MAX_VIDEO_BYTES
        && read_duration(&video.path)
            .ok()
            .flatten()
            .map_or(extension == "mov", |seconds| seconds <= MAX_VIDEO_SECONDS)
}

/// Reads the duration in seconds from the movie header (`mvhd` box) of an MP4 or QuickTime file.
fn read_duration(path: &Path) -> Result<Option<f64>> {
    let mut file = File::open(path)?;
    let mut offset = 0u64;
    for _ in 0..MAX_BOXES {
        file.seek(SeekFrom::Start(offset))?;
        let size = read_uint(&mut file, 4)?;
        let kind = read_uint(&mut file, 4)? as u32;
        match &kind.to_be_bytes() {
            // `moov` contains `mvhd`, so descend into it by skipping only its header.
            b"moov" => offset += BOX_HEADER_BYTES,
            b"mvhd" => {
                // One version byte is followed by three bytes of flags. Version 1 has 64-bit times.
                let version = read_uint(&mut file, 4)? >> 24;
                let field_bytes = if version == 1 { 8 } else { 4 };
                let _creation_time = read_uint(&mut file, field_bytes)?;
                let _modification_time = read_uint(&mut file, field_bytes)?;
                let timescale = read_uint(&mut file, 4)?;
                let duration = read_uint(&mut file, field_bytes)?;
                return Ok((timescale > 0).then(|| duration as f64 / timescale as f64));
            }
            _ => {
                // A size of 1 means that a 64-bit size follows.
                let size = if size == 1 { read_uint(&mut file, 8)? } else { size };
                if size < BOX_HEADER_BYTES {
                    return Ok(None);
                }
                offset = offset.saturating_add(size);
            }
        }
    }
    Ok(None)
}

/// Reads a big-endian integer of up to 8 bytes.
fn read_uint(file: &mut File, bytes: usize) -> Result<u64> {
    let mut buffer = [0; 8];
    file.read_exact(&mut buffer[8 - bytes..])?;
    Ok(u64::from_be_bytes(buffer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_video_is_not_a_live_photo() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.MOV");
        let is_live = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            is_live_photo_video(&SourceFile {
                path: path.clone(),
                name: "a.MOV".into(),
                ..SourceFile::default()
            })
        };
        // A minimal QuickTime file with a timescale of 600 units per second.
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
