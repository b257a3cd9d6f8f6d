//! Tests the isolation between tenants.

mod calls;
mod limits;
mod owners;

use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::Client;
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::ListModelsRequest;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of collection names that a tenant's keys may access.
const NAMES: usize = 16;

/// A tenant with several API keys, each of which has all roles.
struct Tenant {
    name: &'static str,
    /// One client per key, each with a separate connection.
    clients: Vec<Client>,
}

impl Tenant {
    /// Adds the keys of the tenants "one" and "two" to a secured cluster.
    async fn two(cluster: &Cluster) -> Result<[Self; 2]> {
        let secured = cluster.secrets()?;
        let mut tenants = ["one", "two"].map(|name| Self {
            name,
            clients: Vec::new(),
        });
        let mut lines = String::new();
        for tenant in &mut tenants {
            let names: Vec<_> = (0..NAMES).map(|n| tenant.collection(n)).collect();
            for id in &names[..8] {
                let key =
                    new_key(id, &[Role::Read, Role::Write, Role::Admin], &names, None)?.with_tenant(tenant.name)?;
                tenant
                    .clients
                    .push(Client::with_key(secured.channel(cluster.address()?)?, &key.key)?);
                lines += &format!("{}\n", key.line);
            }
        }
        std::fs::OpenOptions::new()
            .append(true)
            .open(secured.file("keys"))?
            .write_all(lines.as_bytes())?;
        let may_call =
            async |_: &Cluster, _| Ok(tenants[1].client(7).models().list_models(ListModelsRequest {}).await?);
        cluster.wait_until("the keys are valid", TIMEOUT, may_call).await?;
        Ok(tenants)
    }

    fn client(&self, n: usize) -> &Client {
        &self.clients[n % self.clients.len()]
    }

    fn collection(&self, n: usize) -> String {
        format!("{}-{}", self.name, n % NAMES)
    }
}
