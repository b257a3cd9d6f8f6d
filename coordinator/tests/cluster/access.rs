//! Tests authentication, permissions and TLS over loopback gRPC, with fake shard nodes.

mod calls;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use omma_common::error::{Reason, reason_of};
use omma_common::tls::{Dialer, PlaintextPolicy, ServerTrust};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_proto::v1 as pb;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto_internal::v1::JobEntry;
use omma_proto_internal::v1::job_entry::Work;
use omma_server::security::PublicTlsArgs;
use omma_server::tls::issue::CertificateAuthority;
use prost::Message;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::support::Cluster;

const DAY: Duration = Duration::from_secs(86_400);

struct TempFolder(PathBuf);

impl Drop for TempFolder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl TempFolder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("omma-access-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    fn issue_certificate(&self, ca: &CertificateAuthority) -> PublicTlsArgs {
        let certificate = ca
            .issue("public", None, &["127.0.0.1".into()], SystemTime::now(), DAY)
            .unwrap();
        let cert = self.file("cert", &certificate.cert);
        let key = self.file("key", &certificate.key);
        PublicTlsArgs {
            tls_cert: Some(cert),
            tls_key: Some(key),
        }
    }
}

type AuthorizedChannel = InterceptedService<Channel, Box<dyn FnMut(Request<()>) -> Result<Request<()>, Status> + Send>>;

/// A client that sends `header` as its `authorization` header. It uses TLS if `ca` is set.
struct Caller<'a> {
    cluster: &'a Cluster,
    ca: Option<&'a Path>,
    header: Option<String>,
}

impl Caller<'_> {
    fn channel(&self) -> AuthorizedChannel {
        let dialer = match self.ca {
            Some(ca) => Dialer::client(&ServerTrust {
                ca: Some(ca.to_owned()),
            })
            .unwrap(),
            None => Dialer::plain(PlaintextPolicy::Loopback),
        };
        let address = self.cluster.address.strip_prefix("http://").unwrap();
        let channel = dialer.endpoint(address).unwrap().connect_with_connector_lazy(dialer);

        let header: Option<MetadataValue<_>> = self.header.as_ref().map(|h| h.parse().unwrap());
        let add_header = move |mut request: Request<()>| {
            if let Some(header) = &header {
                request.metadata_mut().insert("authorization", header.clone());
            }
            Ok(request)
        };
        InterceptedService::new(channel, Box::new(add_header))
    }
}

/// Returns the names of all RPCs of the public API.
fn rpcs() -> BTreeSet<String> {
    let set = prost_types::FileDescriptorSet::decode(omma_proto::DESCRIPTORS).unwrap();
    let services = set
        .file
        .into_iter()
        .filter(|f| f.package() == "omma.v1")
        .flat_map(|f| f.service);
    services.flat_map(|s| s.method).map(|m| m.name().to_owned()).collect()
}

fn reason(outcome: Result<(), Status>) -> Option<Reason> {
    outcome.err().and_then(|status| reason_of(&status))
}

/// Creates an API key, and returns its authorization header and its line for the key file.
fn create_key(roles: &[Role], collections: &[&str]) -> (String, String) {
    let collections: Vec<String> = collections.iter().map(|&c| c.to_owned()).collect();
    let api_key = new_key("k", roles, &collections, None).unwrap();
    (format!("Bearer {}", api_key.key), api_key.line)
}

#[tokio::test]
async fn every_rpc_is_denied_without_credentials_role_or_collection() {
    let folder = TempFolder::new("denied");
    let all_roles = [Role::Read, Role::Write, Role::Admin];
    let (scoped_key, scoped_line) = create_key(&all_roles, &["here"]);
    let (read, read_line) = create_key(&[Role::Read], &["*"]);
    let (write, write_line) = create_key(&[Role::Write], &["*"]);
    let (admin, admin_line) = create_key(&[Role::Admin], &["*"]);
    let (unknown_key, _) = create_key(&all_roles, &["*"]);
    let file = folder.file("keys", &[scoped_line, read_line, write_line, admin_line].join("\n"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let caller = |header: Option<&str>| Caller {
        cluster: &cluster,
        ca: None,
        header: header.map(str::to_owned),
    };

    let rpcs = rpcs();
    assert!(rpcs.len() >= 12, "{rpcs:?}");
    for rpc in &rpcs {
        for invalid_header in [
            None,
            Some(unknown_key.as_str()),
            Some("Bearer x"),
            Some("Basic eDp5"),
            Some("Bearer eyJhbGciOiJub25lIn0.e30."),
        ] {
            assert_eq!(
                reason(caller(invalid_header).call(rpc, "here").await),
                Some(Reason::Unauthenticated),
                "{rpc} {invalid_header:?}"
            );
        }

        // A key for one collection must not grant access to another collection, or to the cluster.
        let other_collection = reason(caller(Some(&scoped_key)).call(rpc, "there").await);
        match rpc.as_str() {
            "ListCollections" | "ListDeletedCollections" | "ListAliases" => {
                assert_eq!(other_collection, None, "listings are filtered, not denied")
            }
            "ListModels" => assert_eq!(other_collection, None, "models are shared by all collections"),
            job if job.ends_with("Job") || job == "ListSkippedImages" => {
                assert_eq!(other_collection, Some(Reason::JobNotFound), "{rpc}")
            }
            _ => assert_eq!(other_collection, Some(Reason::PermissionDenied), "{rpc}"),
        }

        let mut allowed_roles = 0;
        for role in [&read, &write, &admin] {
            allowed_roles +=
                usize::from(reason(caller(Some(role)).call(rpc, "here").await) != Some(Reason::PermissionDenied));
        }
        let expected = match rpc.as_str() {
            "ListJobs" | "GetJob" | "ListSubscriptions" => 3,
            "CreateSubscription" | "DeleteSubscription" | "GetFieldWeights" => 2,
            "PauseJob" | "ResumeJob" | "CancelJob" | "ListModels" | "FindDuplicates" => 2,
            _ => 1,
        };
        assert_eq!(allowed_roles, expected, "the roles for {rpc}");
    }
}

#[tokio::test]
async fn jobs_are_scoped_to_collections_and_only_admins_can_cancel_backfills() {
    let folder = TempFolder::new("jobs");
    let (writer, line) = create_key(&[Role::Write], &["here"]);
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(folder.file("keys", &line))).await;
    let job = |id, collection: &str| JobEntry {
        id,
        collection: collection.into(),
        work: Some(Work::Backfill(17)),
        ..Default::default()
    };
    {
        let metadata = &mut cluster.state.lock().metadata;
        metadata.jobs = vec![job(1, "here"), job(2, "there")].into();
        metadata.version += 1;
    }

    let mut jobs = pb::job_service_client::JobServiceClient::new(
        Caller {
            cluster: &cluster,
            ca: None,
            header: Some(writer),
        }
        .channel(),
    );
    let visible_jobs = jobs
        .list_jobs(pb::ListJobsRequest::default())
        .await
        .unwrap()
        .into_inner()
        .jobs;
    assert_eq!(visible_jobs.iter().map(|job| job.job_id).collect::<Vec<_>>(), [1]);
    assert_eq!(
        reason(jobs.get_job(pb::GetJobRequest { job_id: 2 }).await.map(drop)),
        Some(Reason::JobNotFound)
    );
    for (job_id, expected) in [(1, Reason::PermissionDenied), (2, Reason::JobNotFound)] {
        let result = jobs
            .cancel_job(pb::CancelJobRequest {
                job_id,
                ..Default::default()
            })
            .await;
        assert_eq!(reason(result.map(drop)), Some(expected));
    }
}

#[tokio::test]
async fn a_list_shows_the_callers_collections_only() {
    let folder = TempFolder::new("list");
    let (scoped_key, scoped_line) = create_key(&[Role::Read], &["b", "zz"]);
    let (global_key, global_line) = create_key(&[Role::Read, Role::Admin], &["*"]);
    let file = folder.file("keys", &format!("{scoped_line}\n{global_line}"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let caller = |header: &str| Caller {
        cluster: &cluster,
        ca: None,
        header: Some(header.to_owned()),
    };
    for name in ["a", "b", "c"] {
        caller(&global_key).call("CreateCollection", name).await.unwrap();
    }

    for (header, names) in [(&global_key, &["a", "b", "c"][..]), (&scoped_key, &["b"])] {
        let mut client = CollectionServiceClient::new(caller(header).channel());
        let request = pb::ListCollectionsRequest {
            page_size: 3,
            ..Default::default()
        };
        let response = client.list_collections(request).await.unwrap().into_inner();
        let visible_names: Vec<_> = response.collections.iter().map(|c| c.name.as_str()).collect();
        assert_eq!(
            (visible_names.as_slice(), response.next_page_token.as_str()),
            (names, "")
        );
    }
}

/// Access through an alias requires permission for its target collection, regardless of the alias's name.
#[tokio::test]
async fn an_alias_has_the_permissions_of_its_collection() {
    let folder = TempFolder::new("alias");
    let (reader, reader_line) = create_key(&[Role::Read], &["v1", "other"]);
    let (owner, owner_line) = create_key(&[Role::Admin], &["v1", "v2"]);
    let (global_key, global_line) = create_key(&[Role::Read, Role::Admin], &["*"]);
    let file = folder.file("keys", &[reader_line, owner_line, global_line].join("\n"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let caller = |header: &str| Caller {
        cluster: &cluster,
        ca: None,
        header: Some(header.to_owned()),
    };
    for name in ["v1", "v2"] {
        caller(&global_key).call("CreateCollection", name).await.unwrap();
    }
    let set = async |header: &str, name: &str, collection: &str| {
        let request = pb::SetAliasRequest {
            alias: name.into(),
            collection: collection.into(),
            ..Default::default()
        };
        CollectionServiceClient::new(caller(header).channel())
            .set_alias(request)
            .await
            .map(drop)
    };

    let denied = Some(Reason::PermissionDenied);
    assert_eq!(
        reason(set(&owner, "live", "v1").await),
        denied,
        "setting an alias requires permission for its name"
    );

    set(&global_key, "live", "v1").await.unwrap();
    for rpc in ["GetCollection", "GetImage", "ListImages", "CountImages", "Search"] {
        assert_ne!(reason(caller(&reader).call(rpc, "live").await), denied, "{rpc}");
    }

    set(&global_key, "live", "v2").await.unwrap();
    set(&global_key, "other", "v2").await.unwrap();
    for rpc in ["GetCollection", "GetImage", "ListImages", "CountImages", "Search"] {
        for name in ["live", "other"] {
            assert_eq!(reason(caller(&reader).call(rpc, name).await), denied, "{rpc} {name}");
        }
    }
    let mut client = CollectionServiceClient::new(caller(&reader).channel());
    assert!(
        client
            .list_aliases(pb::ListAliasesRequest {})
            .await
            .unwrap()
            .into_inner()
            .aliases
            .is_empty()
    );
}

#[tokio::test]
async fn health_checks_need_no_credentials_but_reflection_does() {
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;

    let folder = TempFolder::new("open");
    let (read, line) = create_key(&[Role::Read], &["a"]);
    let file = folder.file("keys", &line);
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let caller = |header: Option<&str>| Caller {
        cluster: &cluster,
        ca: None,
        header: header.map(str::to_owned),
    };
    HealthClient::new(caller(None).channel())
        .check(HealthCheckRequest::default())
        .await
        .unwrap();
    let watch = HealthClient::new(caller(None).channel())
        .watch(HealthCheckRequest::default())
        .await;
    assert_eq!(watch.unwrap_err().code(), Code::Unauthenticated);

    let reflect = |header| {
        let mut client = ServerReflectionClient::new(caller(header).channel());
        async move {
            client
                .server_reflection_info(tokio_stream::iter([ServerReflectionRequest::default()]))
                .await
                .map(drop)
        }
    };
    assert_eq!(reflect(None).await.unwrap_err().code(), Code::Unauthenticated);
    reflect(Some(&read)).await.unwrap();

    // Unknown methods are unimplemented for everyone, and the error does not echo a long path.
    let long_path = format!("/{}", "{".repeat(12 << 10));
    for (header, path) in [
        (Some(read.as_str()), "/omma.internal.v1.RaftService/Vote"),
        (None, "/AWS.ALB/healthcheck"),
        (Some("Bearer wrong"), "/omma.v1.ImageService/FutureMethod"),
        (None, &long_path),
    ] {
        let mut grpc = tonic::client::Grpc::new(caller(header).channel());
        grpc.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        let rejection = grpc
            .unary(Request::new(()), path.parse().unwrap(), codec)
            .await
            .unwrap_err();
        assert_eq!(rejection.code(), Code::Unimplemented, "{rejection:?}");
        assert!(
            rejection.message().len() + rejection.details().len() < 500,
            "{rejection:?}"
        );
    }
}

/// Polls `condition` for long enough that the coordinator can reload a changed file.
async fn wait_until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < Duration::from_secs(20), "{description}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn keys_and_certificates_change_without_a_restart() {
    let folder = TempFolder::new("rotate");
    let ca = CertificateAuthority::new(DAY).unwrap();
    let other_ca = CertificateAuthority::new(DAY).unwrap();
    let ca_file = folder.file("ca", ca.cert());
    let other_file = folder.file("other", other_ca.cert());
    let (old_key, old_line) = create_key(&[Role::Admin], &["*"]);
    let (new, new_line) = create_key(&[Role::Admin], &["*"]);
    let keys = folder.file("keys", &old_line);
    let tls_args = folder.issue_certificate(&ca);
    let cluster = Cluster::start_with(|config| {
        config.access.api_keys = Some(keys.clone());
        config.public_tls = tls_args;
    })
    .await;
    let status = |ca: Option<PathBuf>, header: &str| {
        let cluster = &cluster;
        let header = header.to_owned();
        async move {
            Caller {
                cluster,
                ca: ca.as_deref(),
                header: Some(header),
            }
            .call("GetClusterStatus", "")
            .await
        }
    };

    status(Some(ca_file.clone()), &old_key).await.unwrap();
    let plaintext_error = status(None, &old_key).await.unwrap_err();
    assert_eq!(
        reason_of(&plaintext_error),
        None,
        "the TLS port served a plaintext request: {plaintext_error:?}"
    );
    let tls_error = status(Some(other_file.clone()), &old_key).await.unwrap_err();
    assert_eq!(
        reason_of(&tls_error),
        None,
        "the client sent a request to an untrusted server: {tls_error:?}"
    );

    folder.file("keys", &format!("{old_line}\n{new_line}"));
    wait_until("the new key is known", async || {
        status(Some(ca_file.clone()), &new).await.is_ok()
    })
    .await;
    status(Some(ca_file.clone()), &old_key).await.unwrap();

    folder.file("keys", "rubbish");
    tokio::time::sleep(Duration::from_secs(3)).await;
    status(Some(ca_file.clone()), &old_key)
        .await
        .expect("an invalid key file should leave the current keys in place");

    folder.file("keys", &new_line);
    wait_until("the old key is gone", async || {
        status(Some(ca_file.clone()), &old_key).await.is_err()
    })
    .await;

    folder.issue_certificate(&other_ca);
    wait_until("the new certificate is served", async || {
        status(Some(other_file.clone()), &new).await.is_ok()
    })
    .await;
    assert!(status(Some(ca_file), &new).await.is_err());
}
