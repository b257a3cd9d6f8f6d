//! Streams the images of a ZIP or tar archive, without extracting them to disk.
//!
//! As in WebDataset, adjacent members whose names match up to the first dot, such as `001.jpg` and `001.json`, form a
//! sample. The text and JSON files of a sample provide attributes for its images.

mod sample;

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use sample::WebDatasetSample;

use super::container::ItemSink;
use super::listing::SourceFile;
use super::sidecars;

/// An archive may expand to this multiple of its size, plus [`EXTRA_BUDGET_BYTES`]. Images barely compress, whereas
/// decompression bombs expand a thousandfold.
const MAX_EXPANSION_RATIO: u64 = 100;
const EXTRA_BUDGET_BYTES: u64 = 256 << 20;
const MAX_MEMBERS: usize = 10_000_000;
/// The approximate memory limit for sidecars, which is enough for 250,000 images.
const MAX_SIDECAR_BYTES: usize = 256 << 20;
/// The memory use of a parsed sidecar is estimated as its file size, clamped between these two bounds.
const MIN_PARSED_SIDECAR_BYTES: usize = 1 << 10;
const MAX_PARSED_SIDECAR_BYTES: usize = 8 << 10;
const MAX_ERROR_CHARS: usize = 200;
/// The maximum size of the headers between two tar members, including long names.
const MAX_HEADER_BYTES: u64 = 1 << 20;
/// The valid sizes of the zero padding that ends a tar file. More padding indicates a preallocated, incomplete
/// download.
const TRAILER_BYTES: std::ops::Range<u64> = 512..128 << 10;
const BOMB_MESSAGE: &str = "it unpacks to over 100 times its size, like a zip bomb; unpack it yourself if you trust it";

/// A callback that receives the name and content of each member.
type Visitor<'a> = &'a mut dyn FnMut(&str, &mut dyn Read) -> io::Result<()>;

/// Passes the images of an archive to `emit`. Blocks, and fails if the archive cannot be read to its end.
pub(super) fn read(file: &SourceFile, path: &Path, emit: ItemSink<'_>) -> Result<(), String> {
    let budget = file
        .stat
        .bytes
        .saturating_mul(MAX_EXPANSION_RATIO)
        .saturating_add(EXTRA_BUDGET_BYTES);

    // Google Takeout does not store sidecars next to their images, so collect them first. Reading the archive twice is
    // cheap compared to encoding. Errors are reported by the second pass.
    let mut sidecars_by_path = HashMap::new();
    let mut sidecar_bytes = 0;
    let _ = visit(path, budget, &mut |name, content| {
        let mut bytes = Vec::new();
        if sidecars::has_sidecar_extension(Path::new(name))
            && sidecar_bytes < MAX_SIDECAR_BYTES
            && content.take(sidecars::MAX_BYTES).read_to_end(&mut bytes).is_ok()
            && let Some(file_metadata) = sidecars::parse(Path::new(name), &bytes)
        {
            sidecar_bytes += name.len() + bytes.len().clamp(MIN_PARSED_SIDECAR_BYTES, MAX_PARSED_SIDECAR_BYTES);
            sidecars_by_path.insert(name.into(), file_metadata);
        }
        Ok(())
    });

    let mut sample = WebDatasetSample::new(&file.id, sidecars_by_path, emit);
    let result = visit(path, budget, &mut |name, content| sample.add(name, content));
    // Error messages of the archive libraries may quote the file's content.
    let sanitize = |error: io::Error| {
        error
            .to_string()
            .chars()
            .filter(|c| !c.is_control())
            .take(MAX_ERROR_CHARS)
            .collect::<String>()
    };
    result
        .and_then(|()| sample.finish())
        .map_err(|error| format!("cannot be read as an archive: {}", sanitize(error)))
}

/// Calls `visitor` for each file in an archive, and fails after decompressing `budget` bytes.
fn visit(path: &Path, budget: u64, visitor: Visitor<'_>) -> io::Result<()> {
    let mut archive = BufReader::with_capacity(256 << 10, File::open(path)?);
    let visitor = &mut |name: &str, content: &mut dyn Read| {
        visitor(name.trim_start_matches("./").trim_start_matches('/'), content)
    };
    // Detect ZIP and gzip by their magic numbers.
    match archive.fill_buf()? {
        [b'P', b'K', 1..=8, ..] => visit_zip(archive, budget, visitor),
        [0x1F, 0x8B, ..] => visit_tar(MultiGzDecoder::new(archive), budget, visitor),
        _ => visit_tar(archive, budget, visitor),
    }
}

fn visit_zip(archive: BufReader<File>, budget: u64, visitor: Visitor<'_>) -> io::Result<()> {
    let mut archive = zip::ZipArchive::new(archive)?;
    let total_budget = Budget::new(budget);
    let name_and_index = |index| Some((archive.name_for_index(index)?.ok()?.into_owned(), index));
    let mut names: Vec<_> = (0..archive.len()).filter_map(name_and_index).collect();
    // Sort by name, so that the members of a sample are adjacent.
    names.sort_unstable();

    for (name, index) in names.into_iter().filter(|(name, _)| !name.ends_with('/')) {
        match archive.by_index(index) {
            Ok(member) if member.is_symlink() => {}
            Ok(member) => visitor(&name, &mut total_budget.limit(member))?,
            // The member is encrypted, or uses an unsupported compression method.
            Err(error) => visitor(&name, &mut FailingReader(error.to_string()))?,
        }
        total_budget.check()?;
    }
    Ok(())
}

fn visit_tar(archive: impl Read, budget: u64, visitor: Visitor<'_>) -> io::Result<()> {
    let total_budget = Budget::new(budget);
    // This second budget is reset for each member, so that the tar library cannot read an arbitrarily large header.
    let member_budget = Budget::new(MAX_HEADER_BYTES);
    let mut member_count = 0;
    let mut archive = tar::Archive::new(member_budget.limit(total_budget.limit(archive)));

    for member in archive.entries()? {
        let mut member = member?;
        member_count += 1;
        if member_count > MAX_MEMBERS {
            return Err(io::Error::other(format!("it has more than {MAX_MEMBERS} members")));
        }
        let size = member.size();
        member_budget.remaining_bytes.set(size.saturating_add(MAX_HEADER_BYTES));
        if member.header().entry_type().is_file() {
            let decode_latin1 =
                |error: std::string::FromUtf8Error| error.into_bytes().into_iter().map(char::from).collect();
            visitor(
                &String::from_utf8(member.path_bytes().into_owned()).unwrap_or_else(decode_latin1),
                &mut ExactReader {
                    inner: &mut member,
                    remaining: size,
                },
            )?;
        }
        // Skip whatever the visitor has not read.
        io::copy(&mut Budget::new(budget).limit(member), &mut io::sink())?;
        member_budget.remaining_bytes.set(MAX_HEADER_BYTES);
    }

    // Reading to the end also makes gzip verify its checksum.
    io::copy(&mut archive.into_inner().take(TRAILER_BYTES.end), &mut io::sink())?;
    // The budget was reset after the last member, so the bytes that were used since then are the trailer.
    let trailer_bytes = MAX_HEADER_BYTES - member_budget.remaining_bytes.get();
    if TRAILER_BYTES.contains(&trailer_bytes) && member_count > 0 {
        Ok(())
    } else {
        Err(io::Error::other("it is cut off, or not completely written"))
    }
}

/// The number of bytes that may still be read.
struct Budget {
    remaining_bytes: std::cell::Cell<u64>,
}

impl Budget {
    fn new(bytes: u64) -> Self {
        Self {
            remaining_bytes: bytes.into(),
        }
    }

    fn limit<R>(&self, inner: R) -> LimitedReader<'_, R> {
        LimitedReader { inner, budget: self }
    }

    fn check(&self) -> io::Result<()> {
        if self.remaining_bytes.get() == 0 {
            Err(io::Error::other(BOMB_MESSAGE))
        } else {
            Ok(())
        }
    }
}

/// A reader that fails once its budget is exhausted.
struct LimitedReader<'a, R> {
    inner: R,
    budget: &'a Budget,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.budget
            .remaining_bytes
            .update(|remaining| remaining.saturating_sub(count as u64));
        self.budget.check()?;
        Ok(count)
    }
}

/// A reader that fails if its input ends before the expected number of bytes.
struct ExactReader<R> {
    inner: R,
    remaining: u64,
}

impl<R: Read> Read for ExactReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.remaining = self.remaining.saturating_sub(count as u64);
        if count == 0 && self.remaining > 0 && !buffer.is_empty() {
            return Err(io::Error::other("it is cut off"));
        }
        Ok(count)
    }
}

/// A reader that always fails with this message.
struct FailingReader(String);

impl Read for FailingReader {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other(self.0.clone()))
    }
}
