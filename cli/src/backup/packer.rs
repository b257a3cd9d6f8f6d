//! Writes new images to packs. All shard groups of a collection fill the same pack, so only the last one is small.

use std::collections::BTreeMap;

use omma_cli_common::store::Store;
use omma_terminal::exit::CliError;
use parking_lot::Mutex;

use super::index::Address;
use super::layout::{BackupId, PackName};
use super::manifest::PackRef;
use super::pack::{PackBuilder, Record};
use super::selection::Selection;

/// Writes the packs of one collection in one backup or prune.
pub(super) struct Packer<'a> {
    store: &'a Store,
    backup: &'a BackupId,
    collection: &'a str,
    state: Mutex<State>,
}

struct State {
    /// The reused packs, followed by the new ones.
    closed: Vec<PackName>,
    open: PackBuilder,
}

impl<'a> Packer<'a> {
    pub(super) fn new(store: &'a Store, backup: &'a BackupId, collection: &'a str, reused: Vec<PackName>) -> Self {
        let state = Mutex::new(State {
            closed: reused,
            open: PackBuilder::default(),
        });
        Self {
            store,
            backup,
            collection,
            state,
        }
    }

    /// Adds an image, and uploads its pack if that is full. After an error, the backup must not be finished.
    pub(super) async fn add(&self, record: &Record) -> Result<Address, CliError> {
        let (address, is_full) = {
            let mut state = self.state.lock();
            let pack = state.closed.len() as u32;
            let position = state.open.add(record);
            (Address { pack, position }, state.open.is_full())
        };
        if is_full {
            self.flush().await?;
        }
        Ok(address)
    }

    /// Uploads the open pack, so that the next image begins a new one.
    pub(super) async fn flush(&self) -> Result<(), CliError> {
        let (path, content) = {
            let mut state = self.state.lock();
            if state.open.is_empty() {
                return Ok(());
            }
            let (name, content) = std::mem::take(&mut state.open).finish(self.backup);
            let path = name.path(self.collection);
            state.closed.push(name);
            (path, content)
        };
        Ok(self.store.write(&path, content).await?)
    }

    /// Uploads the last pack, and returns the names of all packs, by number.
    pub(super) async fn finish(self) -> Result<Vec<PackName>, CliError> {
        self.flush().await?;
        Ok(self.state.into_inner().closed)
    }
}

/// Returns the packs that hold the images at `addresses`. `names` is the result of [`Packer::finish`].
pub(super) fn select(names: &[PackName], addresses: impl IntoIterator<Item = Address>) -> Vec<PackRef> {
    let mut selections: BTreeMap<u32, Selection> = BTreeMap::new();
    for address in addresses {
        selections.entry(address.pack).or_default().insert(address.position);
    }
    let to_ref = |(pack, selection): (u32, Selection)| PackRef {
        name: names[pack as usize].clone(),
        selection,
    };
    selections.into_iter().map(to_ref).collect()
}
