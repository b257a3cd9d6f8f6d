//! Tests OIDC discovery, claim mapping, key rotation and outages against a real OpenID provider.

mod provider;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::rejection::Rejection;
use tonic::transport::Channel;

use self::provider::Provider;
use crate::home::wait_for_log;

const TIMEOUT: Duration = Duration::from_secs(60);
const VECTOR: [f32; 2] = [1.0, 0.0];
const CLAIM_MAPPING: &str = r#"[
    {"claim": "/realm_access/roles", "value": "operators", "roles": ["write", "admin"], "collections": ["*"]},
    {"claim": "groups", "value": "sellers", "roles": ["read"], "collections": ["shop"], "namespace_claim": "seller_id"},
    {"claim": "scope", "value": "search", "roles": ["read"], "collections": ["shop"]}
]"#;

struct Scenario {
    provider: Provider,
    cluster: Cluster,
    channel: Channel,
    /// A client for each token that is currently valid.
    valid_clients: RefCell<Vec<Client>>,
    search_count: Cell<usize>,
}

async fn expect_rejection(client: &Client, reason: Reason) -> Result<()> {
    Rejection::from_result(client.search("shop", by_vector(&VECTOR), 2).await)?.check(reason, "")
}

impl Scenario {
    async fn log_in(&self, client_id: &str, parameters: &str) -> Result<Client> {
        let token = self.provider.issue_token(client_id, parameters).await?;
        Client::with_key(self.channel.clone(), &token)
    }

    async fn new_reader(&self) -> Result<Client> {
        self.log_in("service", "scope=billing+search").await
    }

    async fn expect_log(&self, text: &str) -> Result<()> {
        wait_for_log(self.cluster.coordinator_process(0)?, text).await
    }

    /// Searches without retries.
    async fn search(&self, client: &Client) -> Result<()> {
        let response = client
            .search("shop", by_vector(&VECTOR), 2)
            .await
            .context("a valid request failed")?;
        ensure!(response.hits.len() == 2, "{response:?}");
        self.search_count.set(self.search_count.get() + 1);
        Ok(())
    }

    /// Sends the first requests with a token, all at once, and then adds it to the continuous load.
    async fn start_using(&self, client: Client) -> Result<()> {
        try_join_all((0..16).map(|_| self.search(&client))).await?;
        self.valid_clients.borrow_mut().push(client);
        Ok(())
    }

    /// Searches with all valid tokens, until a search fails.
    async fn run_load(&self) -> Result<()> {
        loop {
            let clients = self.valid_clients.borrow().clone();
            try_join_all(clients.iter().map(|client| self.search(client))).await?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn check_claims(&self) -> Result<()> {
        let operator = self.log_in("operator", "").await?;
        operator.create("shop", Some(2)).await?;
        let images = ["seller1/a", "seller2/a"].map(|id| vector_image(id, VECTOR.into()));
        operator.store("shop", images.into(), TIMEOUT).await?;
        Rejection::from_result(self.new_reader().await?.delete("shop", &["a"]).await)?
            .check(Reason::PermissionDenied, "")?;

        let seller = self.log_in("seller", "").await?;
        let response = seller.search("shop", by_vector(&VECTOR), 2).await?;
        ensure!(ids(&response) == ["seller1/a"], "{response:?}");

        expect_rejection(
            &self.log_in("service", "scope=billing").await?,
            Reason::PermissionDenied,
        )
        .await?;
        self.expect_log("a valid token grants no role").await?;
        let other_audience = self.log_in("service", "scope=search&resource=urn:other").await?;
        expect_rejection(&other_audience, Reason::Unauthenticated).await?;
        self.expect_log("but --jwt-audience is").await
    }

    /// Rotates the key twice. Each new key is used as soon as it is published.
    async fn rotate_keys(&self) -> Result<()> {
        self.start_using(self.new_reader().await?).await?;
        for key_ids in [&["k2", "k1"][..], &["k3", "k2", "k1"]] {
            self.provider.start_with_keys(key_ids).await?;
            self.start_using(self.new_reader().await?).await?;
        }
        Ok(())
    }

    /// Pauses and then kills the provider. In each outage, a fetch fails, and a token is used for the first time.
    async fn interrupt_provider(&self, with_unknown_key: &Client) -> Result<()> {
        let unused_clients = [self.new_reader().await?, self.new_reader().await?];
        for (signal, client) in ["STOP", "KILL"].into_iter().zip(unused_clients) {
            self.provider.process.signal(signal)?;
            expect_rejection(with_unknown_key, Reason::IssuerUnavailable).await?;
            self.start_using(client).await?;
        }

        self.provider.start_with_keys(&["k4", "k3", "k2", "k1"]).await?;
        self.start_using(self.new_reader().await?).await
    }

    /// Replaces all keys, and checks that the tokens of the old ones are rejected, although they have been cached.
    async fn withdraw_keys(&self) -> Result<()> {
        self.provider.start_with_keys(&["k0"]).await?;
        self.search(&self.new_reader().await?).await?;
        let old_clients = self.valid_clients.take();
        try_join_all(
            old_clients
                .iter()
                .map(|client| expect_rejection(client, Reason::Unauthenticated)),
        )
        .await?;
        self.expect_log("rejected a token: its kid is").await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: downloads an OpenID provider"]
async fn no_valid_request_fails_during_key_rotations_and_outages() -> Result<()> {
    let Some(provider) = Provider::new().await? else {
        return Ok(());
    };
    provider.start_with_keys(&["k0"]).await?;
    let early_token = provider.issue_token("service", "scope=search").await?;
    provider.process.kill();

    // The coordinator starts during an outage. The test cluster waits for it with an API key.
    let options = ClusterOptions::single("oidc").secured().coordinator_flags(&[
        &format!("--jwt-issuer={}", provider.url()),
        &format!("--jwt-issuer-ca={}", provider.ca_file.display()),
        &format!("--jwt-claim-mapping={CLAIM_MAPPING}"),
        "--jwt-audience=urn:omma",
    ]);
    let cluster = Cluster::start(options).await?;
    let channel = cluster.client()?.channel();
    let with_unknown_key = Client::with_key(channel.clone(), &early_token)?;
    expect_rejection(&with_unknown_key, Reason::IssuerUnavailable).await?;

    provider.start_with_keys(&["k1"]).await?;
    let scenario = Scenario {
        provider,
        cluster,
        channel,
        valid_clients: RefCell::default(),
        search_count: Cell::new(0),
    };
    scenario.check_claims().await?;

    let faults = async {
        scenario.rotate_keys().await?;
        scenario.interrupt_provider(&with_unknown_key).await
    };
    tokio::select! {
        result = faults => result?,
        result = scenario.run_load() => result?,
    }
    println!("{} searches succeeded", scenario.search_count.get());

    scenario.withdraw_keys().await?;
    ensure!(
        !scenario.cluster.coordinator_process(0)?.log()?.contains(&early_token),
        "the log has a token"
    );
    Ok(())
}
