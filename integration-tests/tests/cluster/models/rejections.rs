//! Tests that a cluster rejects invalid models and unauthorized model changes.

use std::fmt::Debug;

use omma_client::ClientError;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::Client;
use omma_proto::v1::{DeleteModelRequest, ListModelsRequest, LoadModelRequest, ModelFile};

use super::*;

/// Checks the reason of a failure, and a part of its message.
fn expect_rejection<T: Debug, E: Into<anyhow::Error>>(
    outcome: Result<T, E>,
    reason: Reason,
    fragment: &str,
) -> Result<()> {
    let error: anyhow::Error = match outcome {
        Ok(response) => anyhow::bail!("expected an error containing {fragment:?}, got {response:?}"),
        Err(error) => error.into(),
    };

    let error: ClientError = error.downcast()?;
    ensure!(
        error.reason() == Some(reason) && error.to_string().contains(fragment),
        "{fragment:?} expected: {error:?}"
    );
    Ok(())
}

/// Writes a safetensors file with one tensor that takes 100 MB when loaded as `f32`.
fn write_huge_weights(file: &Path) -> Result<()> {
    let header = r#"{"w": {"dtype": "F16", "shape": [40000000], "data_offsets": [0, 80000000]}}"#;
    let content = [
        &(header.len() as u64).to_le_bytes()[..],
        header.as_bytes(),
        &vec![0; 80_000_000],
    ]
    .concat();
    Ok(std::fs::write(file, content)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_and_hostile_models_are_rejected() -> Result<()> {
    let flags = [
        "--memory-limit-mib",
        "512",
        "--model-precision",
        "float",
        "--encoder-workers",
        "2",
    ];
    let cluster = Cluster::start(ClusterOptions::single("models_refused").shard_flags(&flags)).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let client = cluster.client()?;
    let wrong_digest = UploadModelFileRequest {
        digest: vec![1; 32],
        size_bytes: 3,
        offset: 0,
        data: "abc".into(),
    };
    Rejection::from_result(client.models().upload_model_file(wrong_digest).await)?
        .check(Reason::InvalidArgument, "digest")?;
    let manifest_with = |path: &str| {
        [ModelFile {
            path: path.to_owned(),
            size_bytes: 3,
            digest: vec![1; 32],
        }]
    };
    expect_rejection(
        omma.load_model("m", &manifest_with("config.json"), |_| {}).await,
        Reason::InvalidArgument,
        "upload it again",
    )?;
    for path in ["../../identity.json", "/etc/passwd"] {
        expect_rejection(
            omma.load_model("m", &manifest_with(path), |_| {}).await,
            Reason::InvalidArgument,
            "within the model's folder",
        )?;
    }

    // A model name in a request is never resolved against the node's local disk.
    expect_rejection(
        omma.load_model("siglip2", &[], |_| {}).await,
        Reason::InvalidArgument,
        "no built-in model",
    )?;

    let outside = models::tiny("dinov2").join("model.safetensors");
    for name in [
        outside.to_str().context("a path")?,
        "../model.safetensors",
        "unlisted.safetensors",
    ] {
        let index = format!(r#"{{"weight_map": {{"w": "{name}"}}}}"#);
        let folder = copy_tiny_model("clip", &[("model.safetensors.index.json", index.as_bytes())])?;
        expect_rejection(
            models::load(&omma, "m", folder.path()).await,
            Reason::UnusableModel,
            "not a file in its folder",
        )?;
    }

    let graph = std::fs::read(models::tiny("../external.onnx"))?;
    for graph_file in ["model.onnx", "text_model.onnx"] {
        let folder = copy_tiny_model("dinov2", &[(graph_file, &graph)])?;
        expect_rejection(
            models::load(&omma, "m", folder.path()).await,
            Reason::UnusableModel,
            "it keeps weights in",
        )?;
    }

    let tiny = br#"{"do_resize": false, "crop_size": 8, "do_normalize": false}"#;
    let zeros = copy_tiny_model(
        "dinov2",
        &[
            ("model.onnx", &graph),
            ("weights.bin", &[0; 12]),
            ("preprocessor_config.json", tiny),
        ],
    )?;
    expect_rejection(
        models::load(&omma, "m", zeros.path()).await,
        Reason::UnusableModel,
        "tell different images apart",
    )?;

    // Loading these weights would fail with another message.
    let folder = copy_tiny_model("dinov2", &[])?;
    write_huge_weights(&folder.path().join("model.safetensors"))?;
    expect_rejection(
        models::load(&omma, "m", folder.path()).await,
        Reason::UnusableModel,
        "--memory-limit-mib leaves",
    )?;

    let model = models::load(&omma, "m", &models::tiny("dinov2")).await?;
    let same = copy_tiny_model("dinov2", &[("README.md", b"another file")])?;
    ensure!(models::load(&omma, "m", same.path()).await? == model);
    expect_rejection(
        models::load(&omma, "n", same.path()).await,
        Reason::ModelExists,
        "as \"m\"",
    )?;
    expect_rejection(
        models::load(&omma, "m", &models::tiny("clip")).await,
        Reason::ModelExists,
        "another name",
    )?;
    expect_rejection(
        omma.delete_model("efficientnet-lite0").await,
        Reason::ModelInUse,
        "started with",
    )?;
    expect_rejection(omma.delete_model("n").await, Reason::ModelNotFound, "no model")?;
    ensure!(omma.list_models().await?.models.len() == 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_admins_of_the_cluster_change_its_models() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("models_rights").secured()).await?;
    let secured = cluster.secrets()?;
    let all_roles = [Role::Read, Role::Write, Role::Admin];
    let restricted_keys = [
        new_key("owner", &all_roles, &["photos".into()], None)?,
        new_key("writer", &all_roles[..2], &["*".into()], None)?,
    ];
    let lines = std::fs::read_to_string(secured.file("keys"))?;
    std::fs::write(
        secured.file("keys"),
        format!("{lines}{}\n{}\n", restricted_keys[0].line, restricted_keys[1].line),
    )?;
    let folder = models::tiny("dinov2");
    let mut admin = cluster.client()?.models();
    let load = LoadModelRequest {
        model: "m".to_owned(),
        files: models::files(&folder)?.files().to_vec(),
    };

    let upload_request = |file: &ModelFile| -> Result<_> {
        let data = std::fs::read(folder.join(&file.path))?;
        Ok(UploadModelFileRequest {
            digest: file.digest.clone(),
            size_bytes: file.size_bytes,
            offset: 0,
            data,
        })
    };

    for restricted_key in &restricted_keys {
        let client = Client::with_key(secured.channel(cluster.address()?)?, &restricted_key.key)?;
        let may_list = async |_: &Cluster, _| Ok(client.models().list_models(ListModelsRequest {}).await?);
        cluster.wait_until("the key is valid", TIMEOUT, may_list).await?;
        let delete = DeleteModelRequest {
            model: "m".to_owned(),
            ..Default::default()
        };
        Rejection::from_result(client.models().upload_model_file(upload_request(&load.files[0])?).await)?
            .check(Reason::PermissionDenied, "")?;
        Rejection::from_result(client.models().load_model(load.clone()).await)?.check(Reason::PermissionDenied, "")?;
        Rejection::from_result(client.models().delete_model(delete).await)?.check(Reason::PermissionDenied, "")?;
    }

    for file in &load.files {
        admin.upload_model_file(upload_request(file)?).await?;
    }

    // The nodes use mutual TLS to exchange the files.
    let is_loaded = async |_: &Cluster, _| {
        let response = admin.clone().load_model(load.clone()).await?.into_inner();
        ensure!(response.model.is_some() && response.loaded_count == 3, "{response:?}");
        Ok(())
    };
    cluster.wait_until("the model is loaded", TIMEOUT, is_loaded).await
}
