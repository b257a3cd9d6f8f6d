//! Reads the pictures of a ZIP or tar file, one member after the other. Nothing is written to the disk.
//!
//! As in WebDataset, neighbours whose names agree up to the first dot are one `sample`, whose other files describe its pictures.

mod sample;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use sample::Sample;

use super::container::Emit;
use super::picture_file::PictureFile;

/// An archive may unpack to so many times its size, and [`SPARE_BYTES`] more. Pictures hardly shrink; bombs do a thousandfold.
const MAX_RATIO: u64 = 100;
const SPARE_BYTES: u64 = 256 << 20;
const MAX_MEMBERS: usize = 10_000_000;
/// Most bytes between two members of a tar file: its headers, with long names.
const MAX_HEADER_BYTES: u64 = 1 << 20;
const BOMB: &str = "it unpacks to over 100 times its size, as a bomb does; unpack it yourself if you trust it";

/// Blocks. An error says why the rest cannot be read.
pub(super) fn read(file: &PictureFile, path: &Path, emit: Emit<'_>) -> Result<(), String> {
    let mut sample = Sample::new(&file.id, emit);
    let budget = file.stamp.bytes.saturating_mul(MAX_RATIO).saturating_add(SPARE_BYTES);
    let read = File::open(path).and_then(|archive| {
        let mut archive = BufReader::with_capacity(256 << 10, archive);
        match archive.fill_buf()? {
            [b'P', b'K', 1..=8, ..] => read_zip(archive, budget, &mut sample),
            [0x1F, 0x8B, ..] => read_tar(MultiGzDecoder::new(archive), budget, &mut sample),
            _ => read_tar(archive, budget, &mut sample),
        }
    });
    // A library's message may quote the file.
    let told = |error: io::Error| error.to_string().chars().filter(|c| !c.is_control()).take(200).collect::<String>();
    read.and_then(|()| sample.finish()).map_err(|error| format!("cannot be read as an archive: {}", told(error)))
}

fn read_zip(archive: BufReader<File>, budget: u64, sample: &mut Sample<'_>) -> io::Result<()> {
    let (mut archive, left) = (zip::ZipArchive::new(archive)?, Budget::new(budget));
    let mut names: Vec<_> =
        (0..archive.len()).filter_map(|at| Some((archive.name_for_index(at)?.ok()?.into_owned(), at))).collect();
    names.sort_unstable();
    for (name, at) in names.into_iter().filter(|(name, _)| !name.ends_with('/')) {
        match archive.by_index(at) {
            Ok(member) if member.is_symlink() => {}
            Ok(member) => sample.add(&name, Counted(member, &left))?,
            // It is encrypted, or packed in a rare way.
            Err(error) => sample.add(&name, Failing(error.to_string()))?,
        }
        left.check()?;
    }
    Ok(())
}

fn read_tar(archive: impl Read, budget: u64, sample: &mut Sample<'_>) -> io::Result<()> {
    let (left, ahead) = (Budget::new(budget), Budget::new(MAX_HEADER_BYTES));
    let mut archive = tar::Archive::new(Counted(Counted(archive, &left), &ahead));
    for (count, member) in archive.entries()?.enumerate() {
        let mut member = member?;
        if count >= MAX_MEMBERS {
            return Err(io::Error::other(format!("it has more than {MAX_MEMBERS} members")));
        }
        ahead.0.set(member.size().saturating_add(MAX_HEADER_BYTES));
        if member.header().entry_type().is_file() {
            let name = String::from_utf8_lossy(&member.path_bytes()).into_owned();
            let size = member.size();
            sample.add(&name, Exact(&mut member, size))?;
        }
        io::copy(&mut Counted(member, &Budget::new(budget)), &mut io::sink())?;
        ahead.0.set(MAX_HEADER_BYTES);
    }
    Ok(())
}

/// Bytes that may still be read.
struct Budget(std::cell::Cell<u64>);

impl Budget {
    fn new(bytes: u64) -> Self {
        Self(bytes.into())
    }

    fn check(&self) -> io::Result<()> {
        if self.0.get() == 0 { Err(io::Error::other(BOMB)) } else { Ok(()) }
    }
}

/// Fails once its budget is used up.
struct Counted<'a, R>(R, &'a Budget);

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        self.1.0.update(|left| left.saturating_sub(read as u64));
        self.1.check().map(|()| read)
    }
}

/// Fails if it ends before this number of bytes.
struct Exact<R>(R, u64);

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        self.1 = self.1.saturating_sub(read as u64);
        if read == 0 && self.1 > 0 && !into.is_empty() { Err(io::Error::other("it is cut off")) } else { Ok(read) }
    }
}

/// Fails with this message.
struct Failing(String);

impl Read for Failing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other(self.0.clone()))
    }
}
