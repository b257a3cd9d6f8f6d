//! Disks that can be full or lose power: file systems that are mounted over a node's data folder. They need root on
//! Linux; elsewhere the tests that use them are skipped.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::{Context, Result, ensure};
use omma_test_support::skip;

/// EXT4_IOC_SHUTDOWN without flushing the journal: unsynced data is lost, and all further writes fail.
const POWER_OFF: &str = "import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A file system that is mounted over a folder. Dropping it unmounts it and discards its content.
#[derive(Debug)]
pub struct Disk {
    folder: PathBuf,
    /// The file that contains the file system; `None` for one in memory.
    image: Option<PathBuf>,
}

/// Returns whether file systems can be mounted. Calls [`skip`] if not.
pub fn can_mount() -> bool {
    // Concurrent attempts would remove each other's mount point.
    static CAN_MOUNT: LazyLock<bool> = LazyLock::new(try_mount);

    if !*CAN_MOUNT {
        skip("mounts");
    }
    *CAN_MOUNT
}

fn try_mount() -> bool {
    let folder = std::env::temp_dir().join(format!("omma-mount-{}", std::process::id()));
    let mounted = std::fs::create_dir_all(&folder).is_ok()
        && run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"])
            .arg(&folder))
        .is_ok();
    if mounted {
        let _ = run(Command::new("umount").arg(&folder));
    }
    let _ = std::fs::remove_dir(&folder);
    mounted
}

impl Disk {
    /// Mounts a tmpfs of the given size over `folder`, and moves the folder's content onto it.
    pub fn in_memory(folder: &Path, bytes: u64) -> Result<Self> {
        let size = format!("size={bytes}");
        Self::mount_over(folder, None, &["-t", "tmpfs", "-o", &size, "tmpfs"])
    }

    /// Mounts a disk that can lose power over `folder`, and moves the folder's content onto it. The file `image`
    /// contains the disk.
    pub fn with_power_switch(folder: &Path, image: &Path, bytes: u64) -> Result<Self> {
        std::fs::File::create(image)?.set_len(bytes)?;
        run(Command::new("mkfs.ext4").arg("-q").arg(image))?;
        let file = image.display().to_string();
        Self::mount_over(folder, Some(image.to_owned()), &["-t", "ext4", "-o", "loop", &file])
    }

    fn mount_over(folder: &Path, image: Option<PathBuf>, mount: &[&str]) -> Result<Self> {
        let staging = folder.with_extension("aside");
        std::fs::rename(folder, &staging)?;
        std::fs::create_dir(folder)?;
        run(Command::new("mount").args(mount).arg(folder))?;
        let disk = Self {
            folder: folder.to_owned(),
            image,
        };
        run(Command::new("cp").arg("-a").arg(staging.join(".")).arg(folder))?;
        run(Command::new("sync").arg("-f").arg(folder))?;
        std::fs::remove_dir_all(&staging)?;
        Ok(disk)
    }

    /// Resizes an in-memory disk.
    pub fn resize(&self, bytes: u64) -> Result<()> {
        let size = format!("remount,size={bytes}");
        run(Command::new("mount").args(["-o", &size]).arg(&self.folder))
    }

    /// Returns the number of bytes in use.
    pub fn used(&self) -> Result<u64> {
        let output = Command::new("df")
            .args(["-B1", "--output=used"])
            .arg(&self.folder)
            .output()?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        stdout
            .lines()
            .nth(1)
            .and_then(|line| line.trim().parse().ok())
            .with_context(|| format!("unexpected output of df: {stdout:?}"))
    }

    /// Simulates a power failure: unsynced data is lost. Kill the node afterwards, then call [`Disk::power_on`].
    pub fn power_off(&self) -> Result<()> {
        run(Command::new("python3").args(["-c", POWER_OFF]).arg(&self.folder))
    }

    /// Mounts the disk again, with the data that is left.
    pub fn power_on(&self) -> Result<()> {
        let image = self.image.as_ref().context("a disk in memory has no power switch")?;
        run(Command::new("umount").arg(&self.folder))?;
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", "loop"])
            .arg(image)
            .arg(&self.folder))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let unmounted = run(Command::new("umount").arg(&self.folder));
        if unmounted.is_err() {
            let _ = run(Command::new("umount").arg("-l").arg(&self.folder));
        }
        if let Some(image) = &self.image {
            let _ = std::fs::remove_file(image);
        }
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}: {stderr}", output.status);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn power_failure_loses_only_unsynced_data() {
        if !can_mount() {
            return;
        }
        let run = std::env::temp_dir().join(format!("omma-disk-{}", std::process::id()));
        let folder = run.join("data");
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("before"), "moved").unwrap();

        let disk = Disk::with_power_switch(&folder, &run.join("disk"), 32 << 20).unwrap();
        let mut synced = std::fs::File::create(folder.join("synced")).unwrap();
        synced.write_all(b"kept").unwrap();
        synced.sync_all().unwrap();
        drop(synced);

        // Periodic writeback, or a `sync` in another process, can persist the file, so try several times.
        let is_lost = |attempt: usize| {
            let unsynced = folder.join(format!("not-synced-{attempt}"));
            std::fs::write(&unsynced, "lost").unwrap();
            disk.power_off().unwrap();
            assert!(std::fs::write(folder.join("late"), "x").is_err());
            disk.power_on().unwrap();
            assert_eq!(std::fs::read_to_string(folder.join("before")).unwrap(), "moved");
            assert_eq!(std::fs::read_to_string(folder.join("synced")).unwrap(), "kept");
            std::fs::read_to_string(unsynced).unwrap_or_default() != "lost"
        };
        assert!((0..10).any(is_lost));
        drop(disk);
        std::fs::remove_dir_all(run).unwrap();
    }

    #[test]
    fn in_memory_disk_enforces_its_size() {
        if !can_mount() {
            return;
        }
        let folder = std::env::temp_dir().join(format!("omma-full-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let disk = Disk::in_memory(&folder, 1 << 20).unwrap();
        assert!(std::fs::write(folder.join("a"), vec![0; 2 << 20]).is_err());
        disk.resize(4 << 20).unwrap();
        std::fs::write(folder.join("a"), vec![0; 2 << 20]).unwrap();
        assert!(disk.used().unwrap() >= 2 << 20);
        drop(disk);
        std::fs::remove_dir(folder).unwrap();
    }
}
