//! Reads the pictures of a ZIP or tar file, one member after the other. Nothing is written to the disk.
//!
//! As in WebDataset, neighbors whose names agree up to the first dot are one `sample`, whose other files describe its pictures.

mod sample;

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use sample::Sample;

use super::container::Emit;
use super::picture_file::PictureFile;
use super::sidecars;

/// An archive may unpack to so many times its size, and [`SPARE_BYTES`] more. Pictures hardly shrink; bombs do a thousandfold.
const MAX_RATIO: u64 = 100;
const SPARE_BYTES: u64 = 256 << 20;
const MAX_MEMBERS: usize = 10_000_000;
/// Most memory for sidecars, roughly, in bytes. It holds those of 250,000 pictures.
const MAX_SIDECAR_BYTES: usize = 256 << 20;
/// Most bytes between two members of a tar file: its headers, with long names.
const MAX_HEADER_BYTES: u64 = 1 << 20;
/// A tar file ends with blocks of zeros. More than these bytes are room for what a download has not written yet.
const END_BYTES: std::ops::Range<u64> = 512..128 << 10;
const BOMB: &str = "it unpacks to over 100 times its size, as a bomb does; unpack it yourself if you trust it";

/// Gets the name and the content of a member.
type Visit<'a> = &'a mut dyn FnMut(&str, &mut dyn Read) -> io::Result<()>;

/// Blocks. An error says why the rest cannot be read.
pub(super) fn read(file: &PictureFile, path: &Path, emit: Emit<'_>) -> Result<(), String> {
    let budget = file.stamp.bytes.saturating_mul(MAX_RATIO).saturating_add(SPARE_BYTES);
    // Takeout scatters its sidecars. Reading twice costs little beside encoding, and the second time reports the errors.
    let mut found = HashMap::new();
    let mut held = 0;
    let _ = visit(path, budget, &mut |name, content| {
        let mut bytes = Vec::new();
        if sidecars::may_be_one(Path::new(name))
            && held < MAX_SIDECAR_BYTES
            && content.take(sidecars::MAX_BYTES).read_to_end(&mut bytes).is_ok()
            && let Some(of_file) = sidecars::parse(Path::new(name), &bytes)
        {
            held += name.len() + bytes.len().clamp(1 << 10, 8 << 10);
            found.insert(name.into(), of_file);
        }
        Ok(())
    });
    let mut sample = Sample::new(&file.id, found, emit);
    let read = visit(path, budget, &mut |name, content| sample.add(name, content));
    // A library's message may quote the file.
    let told = |error: io::Error| {
        error
            .to_string()
            .chars()
            .filter(|c| !c.is_control())
            .take(200)
            .collect::<String>()
    };
    read.and_then(|()| sample.finish())
        .map_err(|error| format!("cannot be read as an archive: {}", told(error)))
}

fn visit(path: &Path, budget: u64, each: Visit<'_>) -> io::Result<()> {
    let mut archive = BufReader::with_capacity(256 << 10, File::open(path)?);
    let each =
        &mut |name: &str, content: &mut dyn Read| each(name.trim_start_matches("./").trim_start_matches('/'), content);
    match archive.fill_buf()? {
        [b'P', b'K', 1..=8, ..] => visit_zip(archive, budget, each),
        [0x1F, 0x8B, ..] => visit_tar(MultiGzDecoder::new(archive), budget, each),
        _ => visit_tar(archive, budget, each),
    }
}

fn visit_zip(archive: BufReader<File>, budget: u64, each: Visit<'_>) -> io::Result<()> {
    let mut archive = zip::ZipArchive::new(archive)?;
    let left = Budget::new(budget);
    let named = |at| Some((archive.name_for_index(at)?.ok()?.into_owned(), at));
    let mut names: Vec<_> = (0..archive.len()).filter_map(named).collect();
    names.sort_unstable();
    for (name, at) in names.into_iter().filter(|(name, _)| !name.ends_with('/')) {
        match archive.by_index(at) {
            Ok(member) if member.is_symlink() => {}
            Ok(member) => each(&name, &mut Counted(member, &left))?,
            // It is encrypted, or packed in a rare way.
            Err(error) => each(&name, &mut Failing(error.to_string()))?,
        }
        left.check()?;
    }
    Ok(())
}

fn visit_tar(archive: impl Read, budget: u64, each: Visit<'_>) -> io::Result<()> {
    let left = Budget::new(budget);
    let ahead = Budget::new(MAX_HEADER_BYTES);
    let mut count = 0;
    let mut archive = tar::Archive::new(Counted(Counted(archive, &left), &ahead));
    for member in archive.entries()? {
        let mut member = member?;
        count += 1;
        if count > MAX_MEMBERS {
            return Err(io::Error::other(format!("it has more than {MAX_MEMBERS} members")));
        }
        let size = member.size();
        ahead.0.set(size.saturating_add(MAX_HEADER_BYTES));
        if member.header().entry_type().is_file() {
            let latin = |error: std::string::FromUtf8Error| error.into_bytes().into_iter().map(char::from).collect();
            each(
                &String::from_utf8(member.path_bytes().into_owned()).unwrap_or_else(latin),
                &mut Exact(&mut member, size),
            )?;
        }
        io::copy(&mut Counted(member, &Budget::new(budget)), &mut io::sink())?;
        ahead.0.set(MAX_HEADER_BYTES);
    }
    // This also makes gzip compare its checksum.
    io::copy(&mut archive.into_inner().take(END_BYTES.end), &mut io::sink())?;
    match END_BYTES.contains(&(MAX_HEADER_BYTES - ahead.0.get())) && count > 0 {
        true => Ok(()),
        false => Err(io::Error::other("it is cut off, or not completely written")),
    }
}

/// Bytes that may still be read.
struct Budget(std::cell::Cell<u64>);

impl Budget {
    fn new(bytes: u64) -> Self {
        Self(bytes.into())
    }

    fn check(&self) -> io::Result<()> {
        if self.0.get() == 0 {
            Err(io::Error::other(BOMB))
        } else {
            Ok(())
        }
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
        if read == 0 && self.1 > 0 && !into.is_empty() {
            Err(io::Error::other("it is cut off"))
        } else {
            Ok(read)
        }
    }
}

/// Fails with this message.
struct Failing(String);

impl Read for Failing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other(self.0.clone()))
    }
}
