//! The file format of an index. All numbers are little-endian. A *list* is its length (u64) and its items.
//!
//! `OMIX`, u32 version, u32 dimension, u32 quantization, the list of the numbers of [`Tuned`] (f32), u64 changes since then, u64 number of segments.
//!
//! A segment: the list of the center (f32), which is empty unless its rows are codes; u64 number of rows and of linked ones. For each row
//! its key (u64), two scales (f32), high bytes or code, low bytes. Of the [`Graph`] the lists (u32) of the entry, the copies and the sorted nodes, the number
//! of levels (u64), and the three lists (u32) of each. Then the list of the bytes of [`Builder::save`].

use std::io::{BufWriter, Read, Write};
use std::sync::Arc;

use crate::codec::{Codec, Row};
use crate::graph::builder::Builder;
use crate::graph::{Graph, Level};
use crate::live::tuning::Tuned;
use crate::rows::memory::{signed, unsigned};
use crate::rows::{Rows, row_bytes};
use crate::search::effort::Efforts;
use crate::segment::Segment;
use crate::{IndexConfig, IndexError};

/// An index of an earlier version is rebuilt from the records.
const VERSION: u32 = 11;

fn head(config: &IndexConfig) -> [[u8; 4]; 4] {
    [
        *b"OMIX",
        VERSION.to_le_bytes(),
        (config.dimension as u32).to_le_bytes(),
        (config.quantization as u32).to_le_bytes(),
    ]
}

pub(crate) fn write(
    segments: &[Arc<Segment>],
    config: &IndexConfig,
    (tuned, changes): (Tuned, usize),
    out: &mut dyn Write,
) -> std::io::Result<()> {
    let mut out = Output(BufWriter::with_capacity(1 << 20, out));
    let Tuned {
        efforts:
            Efforts {
                target,
                near,
                far,
                fringe,
                far_below,
                unrelated,
                astray,
                ..
            },
        share,
        recalls,
    } = tuned;
    out.0.write_all(head(config).as_flattened())?;
    let numbers = [
        target, near, far, far_below, unrelated, astray, share, recalls[0], recalls[1], fringe,
    ];
    out.list(&numbers, f32::to_le_bytes)?;
    out.large(changes)?;
    out.large(segments.len())?;
    segments
        .iter()
        .try_for_each(|segment| write_segment(segment, &mut out))?;
    out.0.flush()
}

fn write_segment(segment: &Segment, out: &mut Output<impl Write>) -> std::io::Result<()> {
    let (graph, linked, count, builder) = segment.save().map_err(std::io::Error::other)?;
    let rows = &segment.rows;
    out.list(
        if let Codec::Codes(of) = &rows.codec {
            &of.center
        } else {
            &[][..]
        },
        f32::to_le_bytes,
    )?;
    [count, linked].into_iter().try_for_each(|number| out.large(number))?;
    for (key, row) in (0..count).map(|number| (rows.key(number), rows.row(number))) {
        let scales = row.scales.map(f32::to_le_bytes);
        let parts = [
            &key.to_le_bytes(),
            scales.as_flattened(),
            unsigned(row.high),
            unsigned(row.low),
        ];
        parts.into_iter().try_for_each(|part| out.0.write_all(part))?;
    }
    out.list(graph.entry.as_slice(), u32::to_le_bytes)?;
    out.list(
        &Vec::from_iter(graph.copies.iter().flat_map(|(row, next)| [*row, *next])),
        u32::to_le_bytes,
    )?;
    out.list(&graph.sorted, u32::to_le_bytes)?;
    out.large(graph.levels.len())?;
    let mut lists = graph
        .levels
        .iter()
        .flat_map(|level| [&level.nodes, &level.starts, &level.targets]);
    lists.try_for_each(|list| out.list(list, u32::to_le_bytes))?;
    out.large(builder.len())?;
    out.0.write_all(&builder)
}

/// Reads what [`write`] wrote.
pub(crate) fn read(export: impl Read, config: &IndexConfig) -> Result<(Vec<Arc<Segment>>, Tuned, usize), IndexError> {
    let mut input = Input(export);
    if input.array::<16>()? != head(config).as_flattened() {
        return Err(damaged("another version, dimension or quantization"));
    }
    let numbers = Some(input.list(f32::from_le_bytes)?).filter(|all| all.iter().all(|number| number.abs() < 1e6));
    let Some(
        &[
            target,
            near,
            far,
            far_below,
            unrelated,
            astray,
            share,
            of_near,
            of_far,
            ref later @ ..,
        ],
    ) = numbers.as_deref()
    else {
        return Err(damaged("an invalid measurement"));
    };
    // Earlier checkpoints lack the fringe. None has the queries, so that no query is familiar after a restart.
    let fringe = later.first().copied().unwrap_or(far);
    let familiar = 0.0;
    let efforts = Efforts {
        target,
        near,
        far,
        fringe,
        familiar,
        far_below,
        unrelated,
        astray,
    };
    let tuned = Tuned {
        efforts,
        share,
        recalls: [of_near, of_far],
    };
    let changes = input.large()?;
    let segments = (0..input.large()?).map(|_| read_segment(&mut input, config).map(Arc::new));
    let segments = segments.collect::<Result<Vec<_>, _>>()?;
    let keys = segments.iter().filter_map(|segment| segment.rows.keys());
    if segments.is_empty() || !keys.is_sorted_by(|a, b| a.end() < b.start()) {
        return Err(damaged("no segments, or segments whose keys do not ascend"));
    }
    Ok((segments, tuned, changes))
}

fn read_segment(input: &mut Input<impl Read>, config: &IndexConfig) -> Result<Segment, IndexError> {
    let rows = Rows::new(match input.list(f32::from_le_bytes)? {
        center if center.is_empty() => Codec::bytes(config),
        center if center.len() == config.dimension && center.iter().all(|x| x.abs() < 2.0) => Codec::codes(center),
        _ => return Err(damaged("an invalid center")),
    });
    let count = input.large()?;
    let linked = input.large()?;
    let mut buffer = vec![0; row_bytes(rows.codec.widths())];
    (0..count).try_for_each(|_| read_row(input, &mut buffer, &rows))?;
    let entry = input.list(u32::from_le_bytes)?.pop();
    let copies = input
        .list(u32::from_le_bytes)?
        .as_chunks()
        .0
        .iter()
        .map(|[row, next]| (*row, *next))
        .collect();
    let sorted = input.list(u32::from_le_bytes)?;
    let levels = (0..input.large()?).map(|_| {
        let mut list = || input.list(u32::from_le_bytes);
        Ok(Level {
            nodes: list()?,
            starts: list()?,
            targets: list()?,
        })
    });
    let graph = Graph {
        levels: levels.collect::<Result<_, IndexError>>()?,
        entry,
        copies,
        sorted,
    };
    if linked > count || !graph.is_valid(linked) {
        return Err(damaged("a graph of other rows"));
    }
    let builder = Builder::restore(count, input.list(u8::from_le_bytes)?)?;
    Ok(Segment::of(rows, graph, linked, builder))
}

/// `buffer` has the row's size.
fn read_row(input: &mut Input<impl Read>, buffer: &mut [u8], rows: &Rows) -> Result<(), IndexError> {
    input.0.read_exact(buffer).map_err(damaged)?;
    let mut input = Input(&*buffer);
    let key = u64::from_le_bytes(input.array()?);
    let scales = [input.array()?, input.array()?].map(f32::from_le_bytes);
    let (high, low) = signed(input.0).split_at(rows.codec.widths().0);
    let is_valid =
        scales.iter().all(|scale| (0.0..1e3).contains(scale)) && rows.append(key, &Row { high, low, scales });
    is_valid
        .then_some(())
        .ok_or_else(|| damaged("a row with invalid scales, or keys that do not ascend"))
}

fn damaged(why: impl ToString) -> IndexError {
    IndexError::Checkpoint(why.to_string())
}

struct Output<W>(W);

impl<W: Write> Output<W> {
    fn large(&mut self, number: usize) -> std::io::Result<()> {
        self.0.write_all(&(number as u64).to_le_bytes())
    }

    fn list<T: Copy>(&mut self, items: &[T], bytes: impl Fn(T) -> [u8; 4]) -> std::io::Result<()> {
        self.large(items.len())?;
        items.iter().try_for_each(|item| self.0.write_all(&bytes(*item)))
    }
}

struct Input<R>(R);

impl<R: Read> Input<R> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], IndexError> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map(|()| bytes).map_err(damaged)
    }

    fn large(&mut self) -> Result<usize, IndexError> {
        Ok(u64::from_le_bytes(self.array()?) as usize)
    }

    fn list<T, const N: usize>(&mut self, item: impl Fn([u8; N]) -> T) -> Result<Vec<T>, IndexError> {
        const AT_ONCE: usize = 1 << 14;
        // A vector that grows may take twice its size. Pages that stay empty take nothing.
        let count = self.large()?;
        let mut buffer = Vec::new();
        let mut items = Vec::with_capacity(count.min(1 << 26));
        while items.len() < count {
            buffer.resize((count - items.len()).min(AT_ONCE), [0; N]);
            self.0.read_exact(buffer.as_flattened_mut()).map_err(damaged)?;
            items.extend(buffer.iter().copied().map(&item));
        }
        Ok(items)
    }
}
