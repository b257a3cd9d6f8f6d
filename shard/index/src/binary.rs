//! Reads and writes the little-endian values of which an exported vector index consists.

use std::io::{self, BufWriter, Read, Write};

use xxhash_rust::xxh3::Xxh3;

use crate::IndexError;

const WRITE_BUFFER_BYTES: usize = 1 << 20;
/// The number of list items that are read at a time.
const ITEMS_PER_READ: usize = 1 << 14;

/// Returns the error for an export that cannot be restored.
pub(crate) fn corrupt(reason: impl ToString) -> IndexError {
    IndexError::Checkpoint(reason.to_string())
}

/// A stream that hashes all bytes that are written to it or read from it.
pub(crate) struct Hashing<S> {
    pub(crate) stream: S,
    pub(crate) hasher: Xxh3,
}

impl<S> Hashing<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            hasher: Xxh3::new(),
        }
    }
}

impl<S: Write> Write for Hashing<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.stream.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

impl<S: Read> Read for Hashing<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

/// A buffered writer. [`Writer::finish`] must be called at the end.
pub(crate) struct Writer<'a>(BufWriter<&'a mut dyn Write>);

impl<'a> Writer<'a> {
    pub(crate) fn new(out: &'a mut dyn Write) -> Self {
        Self(BufWriter::with_capacity(WRITE_BUFFER_BYTES, out))
    }

    /// Writes `bytes` without their length.
    pub(crate) fn write_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    pub(crate) fn write_u64(&mut self, value: u64) -> io::Result<()> {
        self.write_raw(&value.to_le_bytes())
    }

    /// Writes the number of `items` as a `u64`, and then the items.
    pub(crate) fn write_list<T: Copy, const N: usize>(
        &mut self,
        items: &[T],
        to_bytes: impl Fn(T) -> [u8; N],
    ) -> io::Result<()> {
        self.write_u64(items.len() as u64)?;
        items.iter().try_for_each(|item| self.write_raw(&to_bytes(*item)))
    }

    /// Writes a list of bytes. This is faster than [`Writer::write_list`], and has the same format.
    pub(crate) fn write_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_u64(bytes.len() as u64)?;
        self.write_raw(bytes)
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Reads the output of a [`Writer`]. All failures are reported as [`IndexError::Checkpoint`].
pub(crate) struct Reader<'a>(&'a mut dyn Read);

impl<'a> Reader<'a> {
    pub(crate) fn new(input: &'a mut dyn Read) -> Self {
        Self(input)
    }

    pub(crate) fn read_raw(&mut self, buffer: &mut [u8]) -> Result<(), IndexError> {
        self.0.read_exact(buffer).map_err(corrupt)
    }

    pub(crate) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], IndexError> {
        let mut bytes = [0; N];
        self.read_raw(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn read_u64(&mut self) -> Result<u64, IndexError> {
        self.read_array().map(u64::from_le_bytes)
    }

    pub(crate) fn read_list<T, const N: usize>(
        &mut self,
        from_bytes: impl Fn([u8; N]) -> T,
    ) -> Result<Vec<T>, IndexError> {
        /// Limits the allocation that a corrupt length can cause. Reserved pages use no memory until they are written.
        const MAX_RESERVED_BYTES: usize = 1 << 29;

        let count = self.read_u64()? as usize;
        let mut items = Vec::with_capacity(count.min(MAX_RESERVED_BYTES / N));
        let mut buffer = Vec::new();
        while items.len() < count {
            buffer.resize((count - items.len()).min(ITEMS_PER_READ), [0; N]);
            self.read_raw(buffer.as_flattened_mut())?;
            items.extend(buffer.iter().copied().map(&from_bytes));
        }
        Ok(items)
    }
}
