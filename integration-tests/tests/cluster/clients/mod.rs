//! One list of scenarios runs through all clients at once, with TLS and keys, while a coordinator and shard nodes are killed.
//!
//! `scripts/check-clients` builds the drivers for Go, Python and TypeScript, and names their folder in `OMMA_TEST_DRIVERS`. Two clients
//! with deliberate bugs always take part, and must be caught.

mod balancer;
mod driver;
mod lane;
mod rust;
mod scenarios;

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_client::Omma;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::ports::free_port;
use serde_json::json;

use self::balancer::Balancer;
use self::driver::{Driver, Kind};
use self::lane::Lane;
use self::scenarios::{Fault, Scenario};

const PATIENCE: Duration = Duration::from_secs(120);
/// The coordinator that is killed, and the one that takes over.
const VICTIM: usize = 1;
const SURVIVOR: usize = 0;

struct Run {
    cluster: Cluster,
    /// The coordinators' HTTP addresses.
    http: [String; 2],
    lanes: Vec<Lane>,
    drivers: Vec<Driver>,
}

impl Run {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(ClusterOptions {
            coordinators: 2,
            ..ClusterOptions::named("clients").secured()
        })
        .await?;
        let http = [free_port()?, free_port()?].map(|port| format!("127.0.0.1:{port}"));
        for (i, address) in http.iter().enumerate() {
            cluster.coordinator_process(i)?.kill();
            cluster.coordinator_process(i)?.start_with(&["--http", address])?;
        }
        cluster.wait_ready(PATIENCE).await?;
        Ok(Self {
            cluster,
            http,
            lanes: Vec::new(),
            drivers: Vec::new(),
        })
    }

    /// Lets a client take part, once it has reported a wrong key.
    async fn add(&mut self, name: &str, kind: Kind) -> Result<()> {
        let secured = self.cluster.secured()?;
        let grpc = |i| self.cluster.coordinator_address(i);
        let address = |i: usize| {
            if name == "typescript" {
                Ok(self.http[i].clone())
            } else {
                grpc(i).map(str::to_owned)
            }
        };
        let balancer = Balancer::start(address(VICTIM)?, address(SURVIVOR)?).await?;
        let ca = secured.file("ca.pem");
        let mut stranger = Driver::start(&kind, &balancer.address, &ca, "wrong")?;
        let rejection = stranger
            .ask(json!({ "op": "get", "collection": name, "id": "a" }))
            .await?;
        ensure!(
            rejection["error"] == "UNAUTHENTICATED",
            "{name} with a wrong key: {rejection}"
        );

        let rival = Omma::builder(format!("https://{}", grpc(SURVIVOR)?))
            .ca(&ca)
            .api_key(secured.other_key());
        self.drivers
            .push(Driver::start(&kind, &balancer.address, &ca, secured.key())?);
        self.lanes.push(Lane::new(
            name,
            balancer,
            rival.connect().await?.with_unlimited_retries(PATIENCE),
        ));
        Ok(())
    }

    async fn play(&mut self, scenario: &Scenario) -> Result<()> {
        let commands: Vec<_> = self.lanes.iter_mut().map(|lane| lane.begin(scenario)).collect();
        let killed = &Cell::new(None);
        let calls = self
            .drivers
            .iter_mut()
            .zip(commands)
            .map(|(driver, command)| async move {
                let name = command["collection"].to_string();
                let answer = tokio::time::timeout(PATIENCE, driver.ask(command))
                    .await
                    .context(name.clone())?
                    .context(name.clone())?;
                ensure!(
                    scenario.fault == Fault::None || killed.get().is_some(),
                    "{name} has answered before the kills: {answer}"
                );
                Ok(answer)
            });
        let (answers, ()) = tokio::try_join!(
            try_join_all(calls),
            inject(&self.cluster, &self.lanes, scenario, killed)
        )?;
        try_join_all(
            self.lanes
                .iter_mut()
                .zip(answers)
                .map(|(lane, answer)| lane.end(scenario, answer)),
        )
        .await?;
        if let Some(node) = killed.get() {
            self.lanes.iter().for_each(|lane| lane.balancer.reset(false));
            self.cluster.restart(node)?;
            self.cluster
                .coordinator_process(VICTIM)?
                .start_with(&["--http", &self.http[VICTIM]])?;
            self.cluster.wait_ready(PATIENCE).await?;
            self.cluster.wait_caught_up(PATIENCE).await?;
        }
        Ok(())
    }

    /// Takes the last client out, which must have a finding that begins with each of these texts.
    async fn convict(&mut self, expected: &[&str]) -> Result<()> {
        let (mut lane, _) = self.lanes.pop().zip(self.drivers.pop()).context("no client")?;
        lane.check_events().await?;
        for text in expected {
            ensure!(
                lane.findings.iter().any(|found| found.starts_with(text)),
                "{text} is not in {:#?}",
                lane.findings
            );
        }
        Ok(())
    }
}

/// Waits until all clients are where the scenario's fault needs them. Then kills their coordinator, and the leader of a shard group.
async fn inject(cluster: &Cluster, lanes: &[Lane], scenario: &Scenario, killed: &Cell<Option<usize>>) -> Result<()> {
    let pause = || tokio::time::sleep(Duration::from_millis(20));
    for lane in lanes {
        match scenario.fault {
            Fault::None => return Ok(()),
            Fault::AfterWriteOf(id) => {
                while lane.stored(id).await? != scenario.writes[id] {
                    pause().await;
                }
                lane.rival_writes(id).await?;
            }
            // More than a handshake, so the client has got events.
            Fault::BeforeEventOf(_) => {
                while lane.balancer.answered_bytes() < 4_000 {
                    pause().await;
                }
            }
        }
    }
    let leader = cluster.wait_until("led", PATIENCE, async |cluster, status| {
        let mut shard_groups = status.groups.iter().filter(|group| group.group_id != 0).cycle();
        cluster.node_by_id(
            &status,
            shard_groups.nth(cluster.kills()).context("no groups")?.leader_node_id,
        )
    });
    let node = leader.await?;
    cluster.kill(node)?;
    cluster.coordinator_process(VICTIM)?.kill();
    killed.set(Some(node));
    if let Fault::BeforeEventOf(id) = scenario.fault {
        try_join_all(lanes.iter().map(|lane| lane.rival_writes(id))).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/check-clients runs it with the clients of all languages"]
async fn no_client_loses_or_doubles_a_write() -> Result<()> {
    let mut run = Run::start().await?;
    run.add("rust", Kind::Rust).await?;
    if let Some(folder) = std::env::var_os("OMMA_TEST_DRIVERS") {
        for name in ["go", "python", "typescript"] {
            run.add(name, Kind::Program(Path::new(&folder).join(name))).await?;
        }
    }
    run.add("doubling", Kind::Doubling).await?;
    run.add("losing", Kind::Losing).await?;

    let scenarios =
        scenarios::all(&omma_test_support::repository().join("integration-tests/tests/cluster/real_models"));
    for scenario in &scenarios {
        run.play(scenario).await.context(scenario.name)?;
        // This is the last write during kills.
        if scenario.command["op"] == "upload" {
            run.convict(&["upload during kills: the images", "events made"]).await?;
            run.convict(&[
                "put during kills: the images",
                "update during kills: the images",
                "delete during kills: the images",
                "events made",
            ])
            .await?;
        }
    }
    run.cluster.wait_converged(PATIENCE).await?;
    for lane in &mut run.lanes {
        lane.check_images("at the end").await?;
        lane.check_events().await?;
    }
    let (names, findings): (Vec<_>, Vec<_>) = run.lanes.iter().map(|lane| (&*lane.name, &lane.findings)).unzip();
    ensure!(
        findings.iter().all(|found| found.is_empty()),
        "{names:?}: {findings:#?}"
    );
    note!(
        "{} scenarios and {} kills of a coordinator and a shard node: {}",
        scenarios.len(),
        run.cluster.kills(),
        names.join(", ")
    );
    Ok(())
}
