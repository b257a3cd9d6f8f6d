//! The id of each row's image.

/// Rows per chunk.
const CHUNK: usize = 4096;

/// The id of each row. Growing never moves full chunks.
#[derive(Debug, Default)]
pub(super) struct Ids(Vec<Chunk>);

#[derive(Debug, Default)]
struct Chunk {
    text: Vec<u8>,
    /// End of each id in the text.
    ends: Vec<u32>,
}

impl Ids {
    pub(super) fn len(&self) -> usize {
        self.0
            .last()
            .map_or(0, |last| (self.0.len() - 1) * CHUNK + last.ends.len())
    }

    /// Appends the id of the next row.
    pub(super) fn push(&mut self, id: &[u8]) {
        if self.len().is_multiple_of(CHUNK) {
            if let Some(full) = self.0.last_mut() {
                full.text.shrink_to_fit();
            }
            self.0.push(Chunk::default());
        }
        if let Some(chunk) = self.0.last_mut() {
            chunk.text.extend_from_slice(id);
            chunk.ends.push(chunk.text.len() as u32);
        }
    }

    /// The id of an existing row.
    pub(super) fn get(&self, row: u32) -> &[u8] {
        let (chunk, at) = (&self.0[row as usize / CHUNK], row as usize % CHUNK);
        let begin = at.checked_sub(1).map_or(0, |before| chunk.ends[before]);
        &chunk.text[begin as usize..chunk.ends[at] as usize]
    }

    /// The ids after rows were renumbered; their order stays. A number that no row gets has the id `new`.
    pub(super) fn renumbered(&self, new_rows: &[Option<u32>], rows: usize, new: &[u8]) -> Self {
        let mut ids = Self::default();
        for (old, row) in (0..)
            .zip(new_rows)
            .filter_map(|(old, row)| Some((old, (*row)? as usize)))
        {
            while ids.len() < row {
                ids.push(new);
            }
            ids.push(self.get(old));
        }
        while ids.len() < rows {
            ids.push(new);
        }
        ids
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0
            .iter()
            .map(|chunk| chunk.text.capacity() + chunk.ends.capacity() * size_of::<u32>())
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_keeps_its_id() {
        let id = |i: u32| format!("{:x}", i * i);
        let mut ids = Ids::default();
        (0..9_000).for_each(|i| ids.push(id(i).as_bytes()));
        assert_eq!(ids.len(), 9_000);
        assert!((0..9_000).all(|i| ids.get(i) == id(i).as_bytes()));
        // Row 1 goes, and there is a new one before row 3.
        let new_rows = [Some(0), None, Some(1), Some(3)];
        let renumbered = ids.renumbered(&new_rows, 5, b"new");
        let all: Vec<_> = (0..5).map(|row| renumbered.get(row).to_vec()).collect();
        assert_eq!(all, [&b"0"[..], b"4", b"new", b"9", b"new"]);
    }
}
