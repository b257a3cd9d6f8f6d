//! Races restores against writes by ID. A write must be refused until the restore has finished, and then take effect on
//! the restored images for good.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::api::{Api, COLLECTION};
use super::step::{Outcome, Write};
use crate::interactions::TIMEOUT;

const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The responses to a write that raced against a restore.
pub(super) struct RacedWrite {
    /// Whether the attempt before the restore was resumed was refused.
    pub(super) was_refused: bool,
    /// The first response other than a refusal.
    pub(super) outcome: Outcome,
}

/// Starts to restore a backup that has images, and makes the command fail after it has created the collection.
pub(super) async fn interrupt(api: &Api, backup_id: &str) -> Result<()> {
    let packs = find_packs(&api.folder.path().join("backups/collections").join(COLLECTION))?;
    for pack in &packs {
        std::fs::rename(pack, pack.with_extension("away"))?;
    }
    let result = api.run_command(&restore_command(backup_id)).await;
    for pack in &packs {
        std::fs::rename(pack.with_extension("away"), pack)?;
    }

    ensure!(result.is_err(), "the restore has succeeded without its packs");
    let collection = api.operator.get_collection(COLLECTION).await;
    collection.with_context(|| format!("the restore has failed too early: {result:?}"))?;
    Ok(())
}

/// Resumes the restore while a client repeats `write` until it is accepted. Then resumes the finished restore again.
pub(super) async fn resume(api: &Api, backup_id: &str, write: Write) -> Result<RacedWrite> {
    let command = format!("{} --resume", restore_command(backup_id));
    let first_outcome = api.write(write).await?;
    let repeat_write = async {
        let mut outcome = first_outcome;
        while outcome == Outcome::Refused {
            tokio::time::sleep(RETRY_INTERVAL).await;
            outcome = api.write(write).await?;
        }
        anyhow::Ok(outcome)
    };
    let repeat_write = async { tokio::time::timeout(TIMEOUT, repeat_write).await? };
    let (_, outcome) = tokio::try_join!(api.run_command(&command), repeat_write)?;

    api.run_command(&command).await?;
    Ok(RacedWrite {
        was_refused: first_outcome == Outcome::Refused,
        outcome,
    })
}

pub(super) fn restore_command(backup_id: &str) -> String {
    format!("restore --from backups --backup {backup_id}")
}

fn find_packs(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut packs = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "pack") {
            packs.push(path);
        }
    }
    Ok(packs)
}
