//! Serializes the growing segment. See [`crate::binary`] for the encoding of values and lists.
//!
//! | Part | Content |
//! |---|---|
//! | Counts | The number of rows, and the number of rows that the builder has processed (`u64`) |
//! | Each row | The key (`u64`), two scales (`f32`), the high bytes and the low bytes |
//! | Graph | Lists of `u32` for the entry point, the duplicates and the sorted nodes; the number of layers (`u64`) |
//! | Each layer | Lists of `u32` for the nodes, the offsets and the edges |
//! | Builder | A list of bytes from [`Builder::to_bytes`] |

use std::io;
use std::ops::Range;

use super::HnswSegment;
use super::builder::Builder;
use super::graph::{Graph, Layer};
use super::rows::memory::{as_signed, as_unsigned};
use super::rows::{RowLayout, Rows};
use super::scalar::Row;
use crate::binary::{Reader, Writer, corrupt};
use crate::{IndexConfig, IndexError};

/// The scales of a unit vector are far below the end of this range.
const VALID_SCALES: Range<f32> = 0.0..1e3;

impl HnswSegment {
    /// Serializes the segment, without its removals. Searches and writes can continue meanwhile.
    ///
    /// `row_count` returns the current number of rows. It is called while the builder is locked, so that the graph
    /// cannot refer to rows that are not written.
    pub(crate) fn write(&self, writer: &mut Writer, row_count: &dyn Fn() -> usize) -> io::Result<()> {
        let state = self.build_state.lock();
        let row_count = row_count();
        let inserted_count = self.inserted_count();
        let graph = self.graph();
        let builder_bytes = state.builder.to_bytes(row_count).map_err(io::Error::other)?;
        drop(state);

        writer.write_u64(row_count as u64)?;
        writer.write_u64(inserted_count as u64)?;
        write_rows(writer, &self.rows, row_count)?;
        write_graph(writer, &graph)?;
        writer.write_bytes(&builder_bytes)
    }

    /// Reads and validates the output of [`HnswSegment::write`].
    pub(crate) fn read(reader: &mut Reader, config: &IndexConfig) -> Result<Self, IndexError> {
        let row_count = reader.read_u64()? as usize;
        let inserted_count = reader.read_u64()? as usize;
        let rows = read_rows(reader, config, row_count)?;
        let graph = read_graph(reader)?;
        if inserted_count > row_count || !graph.is_valid(inserted_count) {
            return Err(corrupt("the graph does not match the rows"));
        }
        let builder = Builder::from_bytes(reader.read_list(u8::from_le_bytes)?, row_count)?;
        Ok(Self::from_parts(rows, graph, builder, inserted_count))
    }
}

fn write_rows(writer: &mut Writer, rows: &Rows, row_count: usize) -> io::Result<()> {
    for row in 0..row_count {
        let vector = rows.get(row);
        writer.write_u64(rows.key(row))?;
        writer.write_raw(&vector.scale.to_le_bytes())?;
        writer.write_raw(&vector.high_scale.to_le_bytes())?;
        writer.write_raw(as_unsigned(vector.high))?;
        writer.write_raw(as_unsigned(vector.low))?;
    }
    Ok(())
}

fn read_rows(reader: &mut Reader, config: &IndexConfig, row_count: usize) -> Result<Rows, IndexError> {
    let rows = Rows::new(config);
    let layout = RowLayout::new(config);
    let mut buffer = vec![0; layout.high_len + layout.low_len];
    let mut previous_key = 0;
    for _ in 0..row_count {
        let key = reader.read_u64()?;
        if key < previous_key {
            return Err(corrupt("the keys are not in ascending order"));
        }
        previous_key = key;

        let scale = f32::from_le_bytes(reader.read_array()?);
        let high_scale = f32::from_le_bytes(reader.read_array()?);
        if !VALID_SCALES.contains(&scale) || !VALID_SCALES.contains(&high_scale) {
            return Err(corrupt("the scale of a vector is out of range"));
        }

        reader.read_raw(&mut buffer)?;
        let (high, low) = as_signed(&buffer).split_at(layout.high_len);
        let row = Row {
            high,
            low,
            scale,
            high_scale,
        };
        rows.push(key, row);
    }
    Ok(rows)
}

fn write_graph(writer: &mut Writer, graph: &Graph) -> io::Result<()> {
    writer.write_list(graph.entry_point.as_slice(), u32::to_le_bytes)?;
    writer.write_list(graph.duplicates.as_flattened(), u32::to_le_bytes)?;
    writer.write_list(&graph.sorted_nodes, u32::to_le_bytes)?;
    writer.write_u64(graph.layers.len() as u64)?;
    for layer in &graph.layers {
        writer.write_list(&layer.nodes, u32::to_le_bytes)?;
        writer.write_list(&layer.offsets, u32::to_le_bytes)?;
        writer.write_list(&layer.edges, u32::to_le_bytes)?;
    }
    Ok(())
}

fn read_graph(reader: &mut Reader) -> Result<Graph, IndexError> {
    let mut graph = Graph {
        entry_point: reader.read_list(u32::from_le_bytes)?.pop(),
        duplicates: reader.read_list(u32::from_le_bytes)?.as_chunks::<2>().0.to_vec(),
        sorted_nodes: reader.read_list(u32::from_le_bytes)?,
        layers: Vec::new(),
    };
    for _ in 0..reader.read_u64()? {
        graph.layers.push(Layer {
            nodes: reader.read_list(u32::from_le_bytes)?,
            offsets: reader.read_list(u32::from_le_bytes)?,
            edges: reader.read_list(u32::from_le_bytes)?,
        });
    }
    Ok(graph)
}
