//! Keeps a prune from deleting files that a running command needs.
//!
//! Each side announces itself before it looks for the other, as in Dekker's algorithm, so at least one sees the other:
//!
//! - A backup, or a prune that rewrites packs, writes a *lock*, and then reads the *deletion lists*. It does not use
//!   the files on these lists.
//! - A prune writes a deletion list, and then looks for locks and for manifests that list these files. If there are
//!   any, it deletes nothing.
//!
//! Neither side waits, so a killed command never blocks a backup or a restore. The store needs consistent listings, but
//! no conditional writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use omma_cli_common::store::Store;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

use super::layout::{BackupId, LOCKS};
use super::manifest::{self, OLDEST_FORMAT_VERSION};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// A lock that has not been renewed for this long belongs to a command that was killed.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const MAX_LOCK_BYTES: u64 = 1 << 10;

/// A shared lock on the data files of a repository.
pub(super) struct Lock<'a> {
    store: &'a Store,
    path: String,
}

impl<'a> Lock<'a> {
    pub(super) async fn acquire(store: &'a Store) -> Result<Self, CliError> {
        let lock = Self {
            store,
            path: format!("{LOCKS}/{}.lock", BackupId::now()),
        };
        lock.renew().await?;
        Ok(lock)
    }

    pub(super) async fn renew(&self) -> Result<(), CliError> {
        let owner = format!(
            "process {}\n{}",
            std::process::id(),
            process_namespace().unwrap_or_default()
        );
        Ok(self.store.write(&self.path, owner.into_bytes()).await?)
    }

    /// Renews the lock until `work` is done, and then releases it.
    pub(super) async fn hold_during<T>(&self, work: impl Future<Output = T>) -> T {
        let renew = async || {
            if let Err(error) = self.renew().await {
                print_note(format!("omma: the lock was not renewed: {error}"));
            }
        };
        let output = with_heartbeat(work, RENEWAL_INTERVAL, renew).await;
        if let Err(error) = self.store.delete(&self.path).await {
            print_note(format!("omma: the lock was not released, and will expire: {error}"));
        }
        output
    }
}

/// Runs `work`, and calls `heartbeat` after each `interval` until it is done.
pub(super) async fn with_heartbeat<T>(
    work: impl Future<Output = T>,
    interval: Duration,
    heartbeat: impl AsyncFn(),
) -> T {
    let mut work = Box::pin(work);
    loop {
        let next_heartbeat = async {
            tokio::time::sleep(interval).await;
            heartbeat().await;
        };
        tokio::select! {
            output = &mut work => return output,
            () = next_heartbeat => {}
        }
    }
}

/// Runs `work` under a lock, or without one if the repository is read-only.
pub(super) async fn lock_for_reading<T>(store: &Store, work: impl Future<Output = T>) -> T {
    match Lock::acquire(store).await {
        Ok(lock) => lock.hold_during(work).await,
        Err(error) => {
            print_note(format!(
                "omma: continuing without a lock, so do not prune the repository meanwhile: {error}"
            ));
            work.await
        }
    }
}

/// Returns the path of a running command's lock, if there is one. Deletes the locks of killed commands.
pub(super) async fn find_active_lock(store: &Store) -> Result<Option<String>, CliError> {
    // File times come from the store's clock, which may differ from this machine's. Write a file to read that clock.
    let clock_path = format!("{LOCKS}/clock");
    store.write(&clock_path, b"\n".to_vec()).await?;
    let files = store.list_files(LOCKS).await?;
    let Some(clock) = files.iter().find(|file| file.name == clock_path) else {
        return Err(CliError::Failed(format!(
            "{} does not list a file that was just written, so it cannot be pruned safely",
            store.location
        )));
    };

    for file in files
        .iter()
        .filter(|file| BackupId::from_path(&file.name, LOCKS, "lock").is_some())
    {
        let age = Duration::from_nanos(clock.mtime_nanos.saturating_sub(file.mtime_nanos));
        if age < LOCK_TIMEOUT && !has_exited(store, &file.name).await {
            return Ok(Some(file.name.clone()));
        }
        store.delete(&file.name).await?;
    }
    Ok(None)
}

/// Identifies the running kernel and the PID namespace, within which a process ID has a meaning. Only Linux has this.
fn process_namespace() -> Option<String> {
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let pid_namespace = std::fs::read_link("/proc/self/ns/pid").ok()?;
    Some(format!("{} {}\n", boot_id.trim(), pid_namespace.display()))
}

/// Returns whether the lock at `path` certainly belongs to a process of this machine that has exited.
async fn has_exited(store: &Store, path: &str) -> bool {
    let Ok(Some(content)) = store.read(path, MAX_LOCK_BYTES).await else {
        return false;
    };
    let local_owner = || {
        let (pid, namespace) = str::from_utf8(&content)
            .ok()?
            .strip_prefix("process ")?
            .split_once('\n')?;
        let pid = Pid::from_raw(pid.parse().ok().filter(|pid| *pid > 0)?)?;
        (namespace == process_namespace()?).then_some(pid)
    };
    local_owner().is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

#[derive(Serialize, Deserialize)]
struct DeletionList {
    format: u32,
    files: BTreeSet<String>,
}

/// Announces that `files` may be deleted at any time. Returns the path of the list.
pub(super) async fn write_deletion_list(store: &Store, files: BTreeSet<String>) -> Result<String, CliError> {
    let path = format!("{LOCKS}/{}.prune", BackupId::now());
    let list = DeletionList {
        format: OLDEST_FORMAT_VERSION,
        files,
    };
    manifest::write(store, &path, &list).await?;
    Ok(path)
}

/// Returns the files on each deletion list, by the path of the list.
pub(super) async fn read_deletion_lists(store: &Store) -> Result<BTreeMap<String, BTreeSet<String>>, CliError> {
    let mut lists = BTreeMap::new();
    for file in store.list_files(LOCKS).await? {
        if BackupId::from_path(&file.name, LOCKS, "prune").is_none() {
            continue;
        }
        match manifest::read::<DeletionList>(store, &file.name).await {
            Ok(Some(list)) => {
                lists.insert(file.name, list.files);
            }
            Err(error) if store.size(&file.name).await?.is_some() => return Err(error),
            // The prune has ended in the meantime.
            Ok(None) | Err(_) => {}
        }
    }
    Ok(lists)
}

/// Returns the sizes of the files in `folder`, by path, except for those that a prune may delete. The caller must hold a
/// lock.
pub(super) async fn list_usable_files(store: &Store, folder: &str) -> Result<BTreeMap<String, u64>, CliError> {
    // Read the lists first: if a list is already gone, so are the files that its prune deletes.
    let lists = read_deletion_lists(store).await?;
    let mut files = store.list_files(folder).await?;
    files.retain(|file| lists.values().all(|list| !list.contains(&file.name)));
    Ok(files.into_iter().map(|file| (file.name, file.bytes)).collect())
}
