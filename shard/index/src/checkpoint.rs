//! The file format of an index: its parts, each with its embeddings and the graph over them. All numbers are little-endian.
//!
//! `OMIX`, u32 version, u32 dimension, u32 form of the rows, u32 number of parts. If the rows are codes, their centre (f32).
//!
//! A part: u64 number of rows, duplicates, extra links, verified rows. For each row its key (u64), two scales (f32), high bytes or code,
//! low bytes. For each duplicate the rows (u32) of the original and of itself. For each of
//! [`RepairLinks::pairs`](super::graph::RepairLinks::pairs) two rows (u32). For each row the number (u8) of levels on which it has links, 0
//! if it is not in the graph. For each of these levels, row by row, the number of links and the rows that they lead to (u32). For each
//! row with a code, in the same way, the [list](super::lists) of a node or the links of a member. Then the length (u64) and the
//! bytes of [`Builder::save`].

use std::io::{BufWriter, Read, Write};
use std::sync::Arc;

use super::builder::Builder;
use super::codes::Quantiser;
use super::graph::Graph;
use super::memory::{signed, unsigned};
use super::part::Part;
use super::quantize::Scales;
use super::rows::{Layout, Row, Rows, View};
use super::{IndexConfig, IndexError};

const MAGIC: &[u8; 4] = b"OMIX";
/// Earlier versions had another graph, or none of the extra links. Such an index is rebuilt from the records.
const VERSION: u32 = 9;
/// The form of rows that are codes. That of others is 1 if they have low bytes, and else 0.
const CODES: u32 = 2;
/// Bytes of a row's key and scales.
const ROW_HEAD: usize = 16;

/// Serialises what the graphs of `parts` cover. There is at least one, and all have the same form.
pub(super) fn write(parts: &[Arc<Part>], out: &mut dyn Write) -> std::io::Result<()> {
    let (view, mut out) = (parts[0].rows.view(), BufWriter::with_capacity(1 << 20, out));
    let form = view.quantiser().map_or(u32::from(view.layout.low), |_| CODES);
    let head = [VERSION, parts[0].config.dimension as u32, form, parts.len() as u32];
    out.write_all(MAGIC)?;
    out.write_all(head.map(u32::to_le_bytes).as_flattened())?;
    view.quantiser().iter().flat_map(|of| &of.centre).try_for_each(|number| out.write_all(&number.to_le_bytes()))?;
    parts.iter().try_for_each(|part| part.export(&mut out))?;
    out.flush()
}

/// Serialises the first rows of a part, as many as `levels`, and their graph. `levels`: see [`Builder::levels`].
pub(super) fn write_part(
    of: &Part,
    builder: &Builder,
    levels: &[u8],
    verified: usize,
    out: &mut impl Write,
) -> std::io::Result<()> {
    let (graph, view) = (&of.graph, of.rows.view());
    let extra: Vec<(u32, u32)> = graph.extra().pairs().collect();
    let copies: Vec<(u32, u32)> = {
        let copies = graph.copies.read();
        copies.iter().flat_map(|(original, copies)| copies.iter().map(|copy| (*original, *copy))).collect()
    };
    let counts = [levels.len(), copies.len(), extra.len(), verified];
    out.write_all(counts.map(|n| (n as u64).to_le_bytes()).as_flattened())?;
    for number in 0..levels.len() {
        let row = view.row(number);
        out.write_all(&view.key(number).to_le_bytes())?;
        out.write_all([row.scales.whole, row.scales.high].map(f32::to_le_bytes).as_flattened())?;
        out.write_all(unsigned(row.high))?;
        out.write_all(unsigned(row.low.unwrap_or_default()))?;
    }
    copies.into_iter().chain(extra).flat_map(<[u32; 2]>::from).try_for_each(|row| out.write_all(&row.to_le_bytes()))?;
    out.write_all(levels)?;
    for (row, own_levels) in levels.iter().enumerate() {
        for level in 0..*own_levels {
            let mut links = graph.links(&view, row, usize::from(level));
            // After a failed insert some lead to rows that are not in the graph.
            links.retain(|to| levels.get(*to as usize).is_some_and(|levels| *levels > level));
            write_rows(&links, out)?;
        }
    }
    for row in (0..levels.len()).filter(|_| view.quantiser().is_some()) {
        let rows = view.neighbours(row).filter(|_| view.is_member(row)).chain(view.list(row));
        write_rows(&rows.filter(|to| *to < levels.len()).map(|to| to as u32).collect::<Vec<_>>(), out)?;
    }
    let saved = builder.save(levels).map_err(std::io::Error::other)?;
    out.write_all(&(saved.len() as u64).to_le_bytes())?;
    out.write_all(&saved)
}

fn write_rows(rows: &[u32], out: &mut impl Write) -> std::io::Result<()> {
    [rows.len() as u32].iter().chain(rows).try_for_each(|number| out.write_all(&number.to_le_bytes()))
}

/// Reads what [`write`] wrote.
pub(super) fn read(export: impl Read, config: &IndexConfig) -> Result<Vec<Arc<Part>>, IndexError> {
    let (layout, mut input) = (config.layout(), Input(export));
    if &input.array()? != MAGIC {
        return Err(damaged("no index"));
    }
    if input.small()? != VERSION {
        return Err(damaged("another version"));
    }
    let [dimension, form, count] = [input.small()?, input.small()?, input.small()?];
    if dimension as usize != layout.dimension || ![u32::from(layout.low), CODES].contains(&form) {
        return Err(damaged("another dimension or quantization"));
    }
    let no_rows = match form {
        CODES => Rows::of_codes(layout, Arc::new(read_quantiser(&mut input, dimension)?)),
        _ => Rows::new(layout),
    };
    let parts = (0..count).map(|_| read_part(&mut input, config, no_rows.emptied()).map(Arc::new));
    let parts = parts.collect::<Result<Vec<_>, _>>()?;
    let keys: Vec<_> = parts.iter().filter_map(|part| part.keys()).collect();
    if parts.is_empty() || !keys.is_sorted_by(|a, b| a.end() < b.start()) {
        return Err(damaged("no parts, or parts whose keys do not ascend"));
    }
    Ok(parts)
}

/// `rows` are empty.
fn read_part(input: &mut Input<impl Read>, config: &IndexConfig, rows: Rows) -> Result<Part, IndexError> {
    let [count, copies, extra, verified] = [input.large()?, input.large()?, input.large()?, input.large()?];
    let (layout, graph) = (rows.layout, Graph::default());
    let mut row = vec![0; ROW_HEAD + layout.dimension * (1 + usize::from(layout.low))];
    for _ in 0..count {
        read_row(input, &mut row, layout, &rows)?;
    }
    let mut pair = || match (input.small()?, input.small()?) {
        (first, second) if first.max(second) as usize >= count => Err(damaged("a row that does not exist")),
        pair => Ok(pair),
    };
    for _ in 0..copies {
        let (original, copy) = pair()?;
        graph.copies.write().entry(original).or_default().push(copy);
    }
    for _ in 0..extra {
        graph.add_extra([pair()?]);
    }
    let levels = read_links(input, config.connectivity, &rows.view(), &graph)?;
    read_lists(input, &rows.view())?;
    let (length, mut saved) = (input.large()?, Vec::new());
    // Reserved at once, as far as that is plausible: a vector that grows may take twice its size.
    saved.reserve_exact(length.min(count * 4 * layout.row_bytes()));
    input.0.by_ref().take(length as u64).read_to_end(&mut saved).map_err(damaged)?;
    graph.set_indexed_rows(count);
    Ok(Part::of(config, rows, graph, Builder::restore(config, levels, saved)?, verified.min(count)))
}

fn read_quantiser(input: &mut Input<impl Read>, dimension: u32) -> Result<Quantiser, IndexError> {
    let centre = (0..dimension).map(|_| input.small().map(f32::from_bits)).collect::<Result<Vec<_>, _>>()?;
    centre
        .iter()
        .all(|number| number.abs() < 2.0)
        .then(|| Quantiser::new(centre))
        .ok_or_else(|| damaged("an invalid centre"))
}

/// Fills `graph`. Returns the number of levels of each row.
fn read_links(
    input: &mut Input<impl Read>,
    connectivity: usize,
    view: &View,
    graph: &Graph,
) -> Result<Vec<u8>, IndexError> {
    let (mut levels, mut bytes) = (vec![0; view.len()], Vec::new());
    input.0.read_exact(&mut levels).map_err(damaged)?;
    for (row, own_levels) in levels.iter().enumerate() {
        for level in 0..*own_levels {
            let links = input.rows(if level == 0 { 2 * connectivity } else { connectivity }, &mut bytes)?;
            let is_on_level = |to| levels.get(to as usize).is_some_and(|levels| *levels > level);
            if view.is_member(row) || !links.clone().all(is_on_level) {
                return Err(damaged("a link between rows that are not on its level"));
            }
            graph.link(view, row, usize::from(level), links);
        }
    }
    let highest = levels.iter().enumerate().filter(|(_, levels)| **levels > 0).max_by_key(|(_, levels)| **levels);
    highest.into_iter().for_each(|(row, _)| graph.set_entry_point(row));
    Ok(levels)
}

fn read_lists(input: &mut Input<impl Read>, view: &View) -> Result<(), IndexError> {
    let mut bytes = Vec::new();
    for row in (0..view.len()).filter(|_| view.quantiser().is_some()) {
        let rows = input.rows(2 * view.layout.links, &mut bytes)?;
        if rows.clone().any(|to| to as usize >= view.len()) {
            return Err(damaged("a list with a row that does not exist"));
        }
        if view.is_member(row) { view.set_links(row, rows) } else { view.set_list(row, rows) }
    }
    Ok(())
}

/// `bytes` is a buffer of the row's size.
fn read_row(input: &mut Input<impl Read>, bytes: &mut [u8], layout: Layout, rows: &Rows) -> Result<(), IndexError> {
    input.0.read_exact(bytes).map_err(damaged)?;
    let mut input = Input(&*bytes);
    let key = input.large()? as u64;
    let scales = Scales { whole: f32::from_bits(input.small()?), high: f32::from_bits(input.small()?) };
    if ![scales.whole, scales.high].into_iter().all(|unit| (0.0..=f32::MAX.sqrt()).contains(&unit)) {
        return Err(damaged("an embedding with invalid scales"));
    }
    let (high, low) = signed(input.0).split_at(layout.dimension);
    match rows.append(key, &Row { high, low: layout.low.then_some(low), scales }) {
        true => Ok(()),
        false => Err(damaged("keys that do not ascend")),
    }
}

fn damaged(why: impl ToString) -> IndexError {
    IndexError::Checkpoint(why.to_string())
}

/// Reads numbers.
struct Input<R>(R);

impl<R: Read> Input<R> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], IndexError> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map_err(damaged)?;
        Ok(bytes)
    }

    fn small(&mut self) -> Result<u32, IndexError> {
        self.array().map(u32::from_le_bytes)
    }

    /// What [`write_rows`] wrote, if these are `most` rows at most. `bytes` is a buffer.
    fn rows<'a>(
        &mut self,
        most: usize,
        bytes: &'a mut Vec<u8>,
    ) -> Result<impl Iterator<Item = u32> + Clone + use<'a, R>, IndexError> {
        let count = Some(self.small()? as usize).filter(|count| *count <= most);
        bytes.resize(count.ok_or_else(|| damaged("a row with too many links"))? * size_of::<u32>(), 0);
        self.0.read_exact(bytes).map_err(damaged)?;
        Ok(bytes.as_chunks().0.iter().map(|row| u32::from_le_bytes(*row)))
    }

    fn large(&mut self) -> Result<usize, IndexError> {
        Ok(u64::from_le_bytes(self.array()?) as usize)
    }
}
