//! Opens a store after any crash, and makes up for what fjall's own recovery lacks.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use fjall::{Database, KeyspaceCreateOptions, PersistMode};

use super::integrity;

/// The store's own table, to which each start writes.
pub(super) const STARTS: &str = "starts";
/// A file with a sequence number, below which all batches were flushed: no power failure can have torn those.
pub(super) const FLUSHED: &str = "flushed";

/// Creates the store if its folder is missing or empty: under another name, which is then changed, because fjall cannot
/// open a store whose creation was interrupted.
pub(super) fn create_if_missing(path: &Path, open: impl FnOnce(&Path) -> fjall::Result<Database>) -> fjall::Result<()> {
    let is_missing = |error: std::io::Error| error.kind() == ErrorKind::NotFound;
    if !std::fs::read_dir(path).map_or_else(is_missing, |mut entries| entries.next().is_none()) {
        return Ok(());
    }
    let new = path.with_extension("new");
    if new.exists() {
        std::fs::remove_dir_all(&new)?;
    }
    drop(open(&new)?);
    std::fs::rename(&new, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())?;
    Ok(())
}

/// Opens an existing store.
pub(super) fn recover(path: &Path, open: impl Fn(&Path) -> fjall::Result<Database>) -> fjall::Result<Database> {
    integrity::check(path)?;
    match open(path) {
        Err(fjall::Error::JournalRecovery(_)) if integrity::cut_torn_write(path, first_unflushed(path))? => open(path),
        opened => opened,
    }
}

/// fjall goes on counting from the newest entry of any table, and forgets the numbers with which it has created and dropped tables
/// since. A new table that gets a dropped one's id would then seem older than that drop, and the next start would delete it.
pub(super) fn skip_used_sequence_numbers(path: &Path, database: &Database) -> fjall::Result<()> {
    database.supervisor.seqno.fetch_max(database.seqno() + (1 << 32));
    // The next start must count on from here, even if nothing else is written.
    database
        .keyspace(STARTS, KeyspaceCreateOptions::default)?
        .insert("newest", "")?;
    flush(path, database)
}

/// Syncs the journal, and notes how far.
pub(super) fn flush(path: &Path, database: &Database) -> fjall::Result<()> {
    let next = database.seqno();
    database.persist(PersistMode::SyncAll)?;
    // An older number stays true, so this write needs no sync, and may fail.
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(FLUSHED));
    let _ = file.and_then(|file| file.write_all_at(&next.to_le_bytes(), 0));
    Ok(())
}

fn first_unflushed(path: &Path) -> u64 {
    std::fs::read(path.join(FLUSHED))
        .unwrap_or_default()
        .try_into()
        .map_or(0, u64::from_le_bytes)
}
