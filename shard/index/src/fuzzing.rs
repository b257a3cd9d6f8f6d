//! Entry points for fuzzing the serialized vector index in a checkpoint.
//!
//! An input begins with a byte that selects the [`config`]. The streams of an export follow, each preceded by its
//! length as a little-endian `u32`: first the root stream, and then the IVF segments in key order.

use std::io;

use crate::{IndexConfig, IndexError, IndexKind, LiveIndex, MaintenanceContext, Quantization, SearchOptions};

/// The bits of an input's first byte.
const I8_FLAG: u8 = 1;
const IVF_FLAG: u8 = 2;

/// Returns the configuration for an input's first byte. Bit 0 selects 8-bit quantization, and bit 1 enables IVF.
pub fn config(byte: u8) -> IndexConfig {
    IndexConfig {
        kind: if byte & IVF_FLAG == 0 {
            IndexKind::Hnsw
        } else {
            IndexKind::Auto
        },
        quantization: if byte & I8_FLAG == 0 {
            Quantization::I16
        } else {
            Quantization::I8
        },
        connectivity: 4,
        ef_construction: 16,
        full_scan_threshold: 0,
        ivf_threshold: 16,
        threads: 1,
        ..IndexConfig::new(4)
    }
}

/// Packs an export of `index` into one input, including the first byte. The index must use a [`config`].
///
/// # Panics
/// Panics if the index cannot be exported.
pub fn encode(index: &LiveIndex) -> Vec<u8> {
    let mut flags = 0;
    if index.config().quantization == Quantization::I8 {
        flags |= I8_FLAG;
    }
    if index.config().kind == IndexKind::Auto {
        flags |= IVF_FLAG;
    }

    let mut input = vec![flags];
    let export = index.export();
    append_stream(&mut input, |stream| export.write_root(stream));
    for segment in export.sealed_segments() {
        append_stream(&mut input, |stream| segment.write(stream));
    }
    input
}

fn append_stream(input: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) {
    let mut stream = Vec::new();
    write(&mut stream).unwrap_or_else(|error| panic!("cannot export the index: {error}"));
    input.extend((stream.len() as u32).to_le_bytes());
    input.extend(stream);
}

/// Restores the index in `input`, or returns `None` if it is rejected.
pub fn decode(input: &[u8]) -> Option<LiveIndex> {
    let (flags, mut streams) = input.split_first()?;
    let root = take_stream(&mut streams);
    LiveIndex::restore(config(*flags), root, |_| Ok(take_stream(&mut streams))).ok()
}

/// Splits off the next stream, or as much of it as `input` has.
fn take_stream<'a>(input: &mut &'a [u8]) -> &'a [u8] {
    let Some((len, rest)) = input.split_first_chunk::<4>() else {
        return &[];
    };
    let (stream, rest) = rest.split_at(rest.len().min(u32::from_le_bytes(*len) as usize));
    *input = rest;
    stream
}

/// Restores the index in `input`. If it is accepted, searches, modifies, merges and exports it. This exposes invalid
/// offsets that the validation has missed.
///
/// # Panics
/// Panics if an accepted index cannot be used.
pub fn vector_index(input: &[u8]) {
    if let Some(index) = decode(input) {
        exercise(&index).unwrap_or_else(|error| panic!("cannot use the restored index: {error}"));
        encode(&index);
    }
}

fn exercise(index: &LiveIndex) -> Result<(), IndexError> {
    let vector = [0.5; 4];
    index.remove(4096);
    // Without scores, a search never has enough hits, and visits everything.
    for score in [Some(0.5), None] {
        index.search::<IndexError>(&vector, &SearchOptions::new(10), |keys| Ok(vec![score; keys.len()]))?;
    }
    index.insert(u64::MAX, vector);

    // With an empty store, seals and merges have to decode the restored vectors.
    let context = MaintenanceContext::<IndexError>::new(&|_| Ok(Vec::new()));
    index.index_pending(&context, 10)?;
    index.rebuild(&context, || true)?;
    Ok(())
}
