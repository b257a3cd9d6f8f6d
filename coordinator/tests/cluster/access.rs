//! Tests access rights over loopback gRPC with TLS, with fake shard nodes.

mod calls;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use omma_common::error::{Reason, reason_of};
use omma_common::tls::args::PublicTlsArgs;
use omma_common::tls::issue::Authority;
use omma_common::tls::{Dialer, Plaintext, ServerTrust};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_proto::internal::v1::JobEntry;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::v1 as pb;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use prost::Message;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::support::Cluster;

const DAY: Duration = Duration::from_secs(86_400);

struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl Folder {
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

    fn public(&self, ca: &Authority) -> PublicTlsArgs {
        let issued = ca
            .issue("public", None, &["127.0.0.1".into()], SystemTime::now(), DAY)
            .unwrap();
        let cert = self.file("cert", &issued.cert);
        let key = self.file("key", &issued.key);
        PublicTlsArgs {
            tls_cert: Some(cert),
            tls_key: Some(key),
        }
    }
}

type Link = InterceptedService<Channel, Box<dyn FnMut(Request<()>) -> Result<Request<()>, Status> + Send>>;

/// A caller with `header` as `authorization`.
struct As<'a> {
    cluster: &'a Cluster,
    ca: Option<&'a Path>,
    header: Option<String>,
}

impl As<'_> {
    fn link(&self) -> Link {
        let dialer = match self.ca {
            Some(ca) => Dialer::client(&ServerTrust {
                ca: Some(ca.to_owned()),
            })
            .unwrap(),
            None => Dialer::plain(Plaintext::Loopback),
        };
        let address = self.cluster.address.strip_prefix("http://").unwrap();
        let channel = dialer.endpoint(address).unwrap().connect_with_connector_lazy(dialer);
        let header: Option<MetadataValue<_>> = self.header.as_ref().map(|h| h.parse().unwrap());
        let add = move |mut request: Request<()>| {
            if let Some(header) = &header {
                request.metadata_mut().insert("authorization", header.clone());
            }
            Ok(request)
        };
        InterceptedService::new(channel, Box::new(add))
    }
}

/// The names of all methods of the public API, from the descriptors.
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

fn key(roles: &[Role], collections: &[&str]) -> (String, String) {
    let collections: Vec<String> = collections.iter().map(|&c| c.to_owned()).collect();
    let made = new_key("k", roles, &collections, None).unwrap();
    (format!("Bearer {}", made.key), made.line)
}

#[tokio::test]
async fn every_call_is_denied_without_credentials_role_or_collection() {
    let folder = Folder::new("denied");
    let all = [Role::Read, Role::Write, Role::Admin];
    let (here, here_line) = key(&all, &["here"]);
    let (read, read_line) = key(&[Role::Read], &["*"]);
    let (write, write_line) = key(&[Role::Write], &["*"]);
    let (admin, admin_line) = key(&[Role::Admin], &["*"]);
    let (stranger, _) = key(&all, &["*"]);
    let file = folder.file("keys", &[here_line, read_line, write_line, admin_line].join("\n"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let with = |header: Option<&str>| As {
        cluster: &cluster,
        ca: None,
        header: header.map(str::to_owned),
    };

    let rpcs = rpcs();
    assert!(rpcs.len() >= 12, "{rpcs:?}");
    for rpc in &rpcs {
        for bad in [
            None,
            Some(stranger.as_str()),
            Some("Bearer x"),
            Some("Basic eDp5"),
            Some("Bearer eyJhbGciOiJub25lIn0.e30."),
        ] {
            assert_eq!(
                reason(with(bad).call(rpc, "here").await),
                Some(Reason::Unauthenticated),
                "{rpc} {bad:?}"
            );
        }
        // For another collection, or for the whole cluster.
        let elsewhere = reason(with(Some(&here)).call(rpc, "there").await);
        match rpc.as_str() {
            "ListCollections" | "ListAliases" => assert_eq!(elsewhere, None, "shows only what the caller may see"),
            "ListModels" => assert_eq!(elsewhere, None, "all collections may use them"),
            job if job.ends_with("Job") || job == "ListSkippedImages" => {
                assert_eq!(elsewhere, Some(Reason::JobNotFound), "{rpc}")
            }
            _ => assert_eq!(elsewhere, Some(Reason::PermissionDenied), "{rpc}"),
        }
        let mut allowed = 0;
        for role in [&read, &write, &admin] {
            allowed += usize::from(reason(with(Some(role)).call(rpc, "here").await) != Some(Reason::PermissionDenied));
        }
        let expected = match rpc.as_str() {
            "ListJobs" | "GetJob" | "ListSubscriptions" => 3,
            "CreateSubscription" | "DeleteSubscription" | "GetProjection" => 2,
            "PauseJob" | "ResumeJob" | "CancelJob" | "ListModels" | "FindDuplicates" => 2,
            _ => 1,
        };
        assert_eq!(allowed, expected, "the roles for {rpc}");
    }
}

#[tokio::test]
async fn jobs_are_shown_to_their_collections_and_filled_vectors_are_for_admins() {
    let folder = Folder::new("jobs");
    let (writer, line) = key(&[Role::Write], &["here"]);
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(folder.file("keys", &line))).await;
    let job = |id, collection: &str| JobEntry {
        id,
        collection: collection.into(),
        work: Some(Work::Backfill(17)),
        ..Default::default()
    };
    {
        let metadata = &mut cluster.state.lock().metadata;
        (metadata.jobs, metadata.version) = (vec![job(1, "here"), job(2, "there")], metadata.version + 1);
    }
    let mut jobs = pb::job_service_client::JobServiceClient::new(
        As {
            cluster: &cluster,
            ca: None,
            header: Some(writer),
        }
        .link(),
    );
    let listed = jobs
        .list_jobs(pb::ListJobsRequest::default())
        .await
        .unwrap()
        .into_inner()
        .jobs;
    assert_eq!(listed.iter().map(|job| job.job_id).collect::<Vec<_>>(), [1]);
    assert_eq!(
        reason(jobs.get_job(pb::GetJobRequest { job_id: 2 }).await.map(drop)),
        Some(Reason::JobNotFound)
    );
    for (job_id, expected) in [(1, Reason::PermissionDenied), (2, Reason::JobNotFound)] {
        let cancelled = jobs
            .cancel_job(pb::CancelJobRequest {
                job_id,
                ..Default::default()
            })
            .await;
        assert_eq!(reason(cancelled.map(drop)), Some(expected));
    }
}

#[tokio::test]
async fn a_list_shows_the_callers_collections_only() {
    let folder = Folder::new("list");
    let (some, some_line) = key(&[Role::Read], &["b", "zz"]);
    let (all, all_line) = key(&[Role::Read, Role::Admin], &["*"]);
    let file = folder.file("keys", &format!("{some_line}\n{all_line}"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let with = |header: &str| As {
        cluster: &cluster,
        ca: None,
        header: Some(header.to_owned()),
    };
    for name in ["a", "b", "c"] {
        with(&all).call("CreateCollection", name).await.unwrap();
    }
    for (header, names) in [(&all, &["a", "b", "c"][..]), (&some, &["b"])] {
        let mut client = CollectionServiceClient::new(with(header).link());
        let request = pb::ListCollectionsRequest {
            page_size: 3,
            ..Default::default()
        };
        let answer = client.list_collections(request).await.unwrap().into_inner();
        let shown: Vec<_> = answer.collections.iter().map(|c| c.name.as_str()).collect();
        assert_eq!((shown.as_slice(), answer.next_page_token.as_str()), (names, ""));
    }
}

/// The rights to an alias are those to its collection, whatever the alias is called.
#[tokio::test]
async fn an_alias_gives_no_rights_and_takes_none() {
    let folder = Folder::new("alias");
    let (reader, reader_line) = key(&[Role::Read], &["v1", "other"]);
    let (owner, owner_line) = key(&[Role::Admin], &["v1", "v2"]);
    let (all, all_line) = key(&[Role::Read, Role::Admin], &["*"]);
    let file = folder.file("keys", &[reader_line, owner_line, all_line].join("\n"));
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let with = |header: &str| As {
        cluster: &cluster,
        ca: None,
        header: Some(header.to_owned()),
    };
    for name in ["v1", "v2"] {
        with(&all).call("CreateCollection", name).await.unwrap();
    }
    let set = async |header: &str, name: &str, collection: &str| {
        let request = pb::SetAliasRequest {
            alias: name.into(),
            collection: collection.into(),
            ..Default::default()
        };
        CollectionServiceClient::new(with(header).link())
            .set_alias(request)
            .await
            .map(drop)
    };
    let denied = Some(Reason::PermissionDenied);
    assert_eq!(
        reason(set(&owner, "live", "v1").await),
        denied,
        "the name itself is not its own"
    );
    set(&all, "live", "v1").await.unwrap();
    for rpc in ["GetCollection", "GetImage", "ListImages", "CountImages", "Search"] {
        assert_ne!(reason(with(&reader).call(rpc, "live").await), denied, "{rpc}");
    }
    set(&all, "live", "v2").await.unwrap();
    set(&all, "other", "v2").await.unwrap();
    for rpc in ["GetCollection", "GetImage", "ListImages", "CountImages", "Search"] {
        for name in ["live", "other"] {
            assert_eq!(reason(with(&reader).call(rpc, name).await), denied, "{rpc} {name}");
        }
    }
    let mut client = CollectionServiceClient::new(with(&reader).link());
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
async fn health_is_open_and_reflection_is_not() {
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;
    use tonic_reflection::pb::v1::ServerReflectionRequest;
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;

    let folder = Folder::new("open");
    let (read, line) = key(&[Role::Read], &["a"]);
    let file = folder.file("keys", &line);
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(file)).await;
    let with = |header: Option<&str>| As {
        cluster: &cluster,
        ca: None,
        header: header.map(str::to_owned),
    };
    HealthClient::new(with(None).link())
        .check(HealthCheckRequest::default())
        .await
        .unwrap();
    let watch = HealthClient::new(with(None).link())
        .watch(HealthCheckRequest::default())
        .await;
    assert_eq!(watch.unwrap_err().code(), Code::Unauthenticated);
    let ask = |header| {
        let mut client = ServerReflectionClient::new(with(header).link());
        async move {
            client
                .server_reflection_info(tokio_stream::iter([ServerReflectionRequest::default()]))
                .await
                .map(drop)
        }
    };
    assert_eq!(ask(None).await.unwrap_err().code(), Code::Unauthenticated);
    ask(Some(&read)).await.unwrap();
    // Methods without a row in the table. The error must not grow with the request.
    let long = format!("/{}", "{".repeat(12 << 10));
    for (header, path) in [
        (Some(read.as_str()), "/omma.internal.v1.RaftService/Vote"),
        (None, &long),
    ] {
        let mut grpc = tonic::client::Grpc::new(with(header).link());
        grpc.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        let rejection = grpc
            .unary(Request::new(()), path.parse().unwrap(), codec)
            .await
            .unwrap_err();
        assert_eq!(rejection.code(), Code::PermissionDenied, "{rejection:?}");
        assert!(
            rejection.message().len() + rejection.details().len() < 500,
            "{rejection:?}"
        );
    }
}

/// Retries until `done`, for as long as a changed file may take to load.
async fn soon(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let begin = Instant::now();
    while !done().await {
        assert!(begin.elapsed() < Duration::from_secs(20), "{what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn keys_and_certificates_change_without_a_restart() {
    let folder = Folder::new("rotate");
    let ca = Authority::new(DAY).unwrap();
    let other = Authority::new(DAY).unwrap();
    let ca_file = folder.file("ca", ca.cert());
    let other_file = folder.file("other", other.cert());
    let (old, old_line) = key(&[Role::Admin], &["*"]);
    let (new, new_line) = key(&[Role::Admin], &["*"]);
    let keys = folder.file("keys", &old_line);
    let public = folder.public(&ca);
    let cluster = Cluster::start_with(|config| {
        config.access.api_keys = Some(keys.clone());
        config.public_tls = public;
    })
    .await;
    let status = |ca: Option<PathBuf>, header: &str| {
        let cluster = &cluster;
        let header = header.to_owned();
        async move {
            As {
                cluster,
                ca: ca.as_deref(),
                header: Some(header),
            }
            .call("GetClusterStatus", "")
            .await
        }
    };
    status(Some(ca_file.clone()), &old).await.unwrap();
    let plain = status(None, &old).await.unwrap_err();
    assert_eq!(
        reason_of(&plain),
        None,
        "plaintext to a TLS port got an answer: {plain:?}"
    );
    let stranger = status(Some(other_file.clone()), &old).await.unwrap_err();
    assert_eq!(
        reason_of(&stranger),
        None,
        "a server that the client does not believe got a request: {stranger:?}"
    );

    folder.file("keys", &format!("{old_line}\n{new_line}"));
    soon("the new key is known", async || {
        status(Some(ca_file.clone()), &new).await.is_ok()
    })
    .await;
    status(Some(ca_file.clone()), &old).await.unwrap();
    folder.file("keys", "rubbish");
    tokio::time::sleep(Duration::from_secs(3)).await;
    status(Some(ca_file.clone()), &old)
        .await
        .expect("a bad file leaves the keys as they were");
    folder.file("keys", &new_line);
    soon("the old key is gone", async || {
        status(Some(ca_file.clone()), &old).await.is_err()
    })
    .await;

    folder.public(&other);
    soon("the new certificate is shown", async || {
        status(Some(other_file.clone()), &new).await.is_ok()
    })
    .await;
    assert!(status(Some(ca_file), &new).await.is_err());
}
