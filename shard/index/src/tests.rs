//! Tests and measurements of the whole vector index.

mod codes;
mod measure;
mod parts;
pub(crate) mod recall;
mod stress;

/// An export in memory.
pub(crate) struct Export {
    pub(crate) bytes: Vec<u8>,
    pub(crate) watermark: u64,
    pub(crate) count: usize,
}

impl crate::LiveIndex {
    pub(crate) fn exported(&self) -> Export {
        let mut bytes = Vec::new();
        let crate::Exported { watermark, count } = self.export(&mut bytes).unwrap();
        Export { bytes, watermark, count }
    }
}
