//! Kills, pauses and restarts shard nodes.

use anyhow::{Result, bail};

use super::Cluster;

impl Cluster {
    /// Kills a node with SIGKILL.
    pub fn kill(&self, node: usize) -> Result<()> {
        self.shard(node)?.process.kill();
        Ok(())
    }

    /// Kills all shard nodes with SIGKILL, as a power failure would.
    pub fn kill_all(&self) -> Result<()> {
        // All nodes are paused first, so that none notices the death of another one.
        for shard in &self.shards {
            shard.process.signal("STOP")?;
        }
        for shard in &self.shards {
            shard.process.kill();
        }
        Ok(())
    }

    /// Restarts a killed node with its data.
    pub fn restart(&self, node: usize) -> Result<()> {
        self.shard(node)?.process.start()
    }

    /// Pauses a node with SIGSTOP: its process exists but does nothing.
    pub fn pause(&self, node: usize) -> Result<()> {
        self.shard(node)?.process.signal("STOP")
    }

    /// Resumes a paused node with SIGCONT.
    pub fn resume(&self, node: usize) -> Result<()> {
        self.shard(node)?.process.signal("CONT")
    }

    /// Deletes what a killed coordinator remembers, as if it moved to another machine.
    pub fn wipe_coordinator(&self, i: usize) -> Result<()> {
        let folder = self.paths.run.join(self.coordinator_process(i)?.name());
        if folder.exists() {
            std::fs::remove_dir_all(folder)?;
        }
        Ok(())
    }

    /// Deletes the data of a killed node.
    pub fn wipe(&self, node: usize) -> Result<()> {
        let shard = self.shard(node)?;
        if shard.process.pid().is_some() {
            bail!("shard node {node} is running; kill it first");
        }
        std::fs::remove_dir_all(&shard.data)?;
        Ok(())
    }
}
