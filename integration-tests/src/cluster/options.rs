//! Settings of a test cluster.

use crate::rpc_faults::RpcFaults;

/// Settings of a test cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Name of the test. The logs are in `target/cluster-logs/NAME`.
    pub name: String,
    /// Number of `omma-shard` processes.
    pub shard_nodes: usize,
    /// Number of `omma-coordinator` processes.
    pub coordinators: usize,
    /// Number of shard groups.
    pub groups: usize,
    /// Replicas of each group.
    pub replication: usize,
    /// Additional flags for `omma-shard`.
    pub shard_flags: Vec<String>,
    /// Whether all requests to shard nodes go through proxies that can inject network faults: see
    /// [`Network`](crate::network::Network).
    pub proxied: bool,
    /// If set, requests to shard nodes go through gRPC proxies that fail them as this plan says. Needs plaintext, and
    /// not `proxied`.
    pub rpc_faults: Option<RpcFaults>,
    /// The binary that shard nodes run: `omma-shard`, a build of it with a deliberate bug, or an absolute path.
    pub shard_binary: String,
    /// The binary that coordinators run: `omma-coordinator`, or an absolute path.
    pub coordinator_binary: String,
    /// Additional environment variables for shard nodes.
    pub environment: Vec<(String, String)>,
    /// Additional flags for `omma-coordinator`.
    pub coordinator_flags: Vec<String>,
    /// Whether all ports use TLS, and clients need API keys.
    pub secured: bool,
    /// The key with which the cluster's own clients authenticate, if a test sets `--api-keys` without TLS.
    pub api_key: Option<String>,
}

impl ClusterOptions {
    /// Returns the default options: three shard nodes, three groups with three replicas each, and one coordinator.
    pub fn named(name: &str) -> Self {
        let name = name.to_owned();
        Self {
            name,
            shard_nodes: 3,
            coordinators: 1,
            groups: 3,
            replication: 3,
            shard_flags: Vec::new(),
            proxied: false,
            rpc_faults: None,
            shard_binary: "omma-shard".to_owned(),
            coordinator_binary: "omma-coordinator".to_owned(),
            environment: Vec::new(),
            coordinator_flags: Vec::new(),
            secured: false,
            api_key: None,
        }
    }

    /// Returns the options of a single-node cluster.
    pub fn single(name: &str) -> Self {
        Self {
            shard_nodes: 1,
            groups: 1,
            replication: 1,
            ..Self::named(name)
        }
    }

    /// Adds flags for `omma-shard`.
    #[must_use]
    pub fn shard_flags(mut self, flags: &[&str]) -> Self {
        self.shard_flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Adds flags for `omma-coordinator`.
    #[must_use]
    pub fn coordinator_flags(mut self, flags: &[&str]) -> Self {
        self.coordinator_flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        self
    }

    /// Adds flags for both servers.
    #[must_use]
    pub fn flags(self, flags: &[&str]) -> Self {
        self.coordinator_flags(flags).shard_flags(flags)
    }

    /// Turns on TLS on all ports, and API keys.
    #[must_use]
    pub fn secured(mut self) -> Self {
        self.secured = true;
        self
    }
}
