//! Models and callers that a cluster refuses.

use std::fmt::Debug;

use omma_client::ClientError;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::Client;
use omma_proto::v1::{DeleteModelRequest, ListModelsRequest, LoadModelRequest, ModelFile};

use super::*;

/// Checks the reason of a failure, and a part of its message.
fn refused<T: Debug, E: Into<anyhow::Error>>(outcome: Result<T, E>, reason: Reason, words: &str) -> Result<()> {
    let error: anyhow::Error = match outcome {
        Ok(answer) => anyhow::bail!("{words:?} expected, and not {answer:?}"),
        Err(error) => error.into(),
    };
    let error: ClientError = error.downcast()?;
    ensure!(
        error.reason() == Some(reason) && error.to_string().contains(words),
        "{words:?} expected: {error:?}"
    );
    Ok(())
}

/// Writes a file in the format safetensors whose one tensor has 100 MB as floats.
fn huge_weights(file: &Path) -> Result<()> {
    let header = r#"{"w": {"dtype": "F16", "shape": [25000000], "data_offsets": [0, 50000000]}}"#;
    let content = [
        &(header.len() as u64).to_le_bytes()[..],
        header.as_bytes(),
        &vec![0; 50_000_000],
    ]
    .concat();
    Ok(std::fs::write(file, content)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_and_hostile_models_are_refused() -> Result<()> {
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
    let lie = UploadModelFileRequest {
        digest: vec![1; 32],
        size_bytes: 3,
        offset: 0,
        data: "abc".into(),
    };
    Rejection::of_call(client.models().upload_model_file(lie).await)?.is(Reason::InvalidArgument, "digest")?;
    let named = |path: &str| {
        [ModelFile {
            path: path.to_owned(),
            size_bytes: 3,
            digest: vec![1; 32],
        }]
    };
    refused(
        omma.load_model("m", &named("config.json"), |_| {}).await,
        Reason::InvalidArgument,
        "upload it again",
    )?;
    for path in ["../../identity.json", "/etc/passwd"] {
        refused(
            omma.load_model("m", &named(path), |_| {}).await,
            Reason::InvalidArgument,
            "within the model's folder",
        )?;
    }
    // Neither the name of a folder nor that of a fetched model reaches the node's own disk.
    refused(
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
        let folder = copy_of("clip", &[("model.safetensors.index.json", index.as_bytes())])?;
        refused(
            models::load(&omma, "m", folder.path()).await,
            Reason::UnusableModel,
            "no file in its folder",
        )?;
    }
    let graph = std::fs::read(models::tiny("../external.onnx"))?;
    for tower in ["model.onnx", "text_model.onnx"] {
        let folder = copy_of("dinov2", &[(tower, &graph)])?;
        refused(
            models::load(&omma, "m", folder.path()).await,
            Reason::UnusableModel,
            "it keeps weights in",
        )?;
    }
    let tiny = br#"{"do_resize": false, "crop_size": 8, "do_normalize": false}"#;
    let zeros = copy_of(
        "dinov2",
        &[
            ("model.onnx", &graph),
            ("weights.bin", &[0; 12]),
            ("preprocessor_config.json", tiny),
        ],
    )?;
    refused(
        models::load(&omma, "m", zeros.path()).await,
        Reason::UnusableModel,
        "tell different pictures apart",
    )?;
    // Loading these weights would fail with another message.
    let folder = copy_of("dinov2", &[])?;
    huge_weights(&folder.path().join("model.safetensors"))?;
    refused(
        models::load(&omma, "m", folder.path()).await,
        Reason::UnusableModel,
        "--memory-limit-mib leaves",
    )?;

    let model = models::load(&omma, "m", &models::tiny("dinov2")).await?;
    let same = copy_of("dinov2", &[("README.md", b"another file")])?;
    ensure!(models::load(&omma, "m", same.path()).await? == model);
    refused(
        models::load(&omma, "n", same.path()).await,
        Reason::ModelExists,
        "as \"m\"",
    )?;
    refused(
        models::load(&omma, "m", &models::tiny("clip")).await,
        Reason::ModelExists,
        "another name",
    )?;
    refused(
        omma.delete_model("efficientnet-lite0").await,
        Reason::ModelInUse,
        "started with",
    )?;
    refused(omma.delete_model("n").await, Reason::ModelNotFound, "no model")?;
    ensure!(omma.list_models().await?.models.len() == 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_admins_of_the_cluster_change_its_models() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("models_rights").secured()).await?;
    let secured = cluster.secured()?;
    let all_roles = [Role::Read, Role::Write, Role::Admin];
    let others = [
        new_key("owner", &all_roles, &["photos".into()], None)?,
        new_key("writer", &all_roles[..2], &["*".into()], None)?,
    ];
    let lines = std::fs::read_to_string(secured.file("keys"))?;
    std::fs::write(
        secured.file("keys"),
        format!("{lines}{}\n{}\n", others[0].line, others[1].line),
    )?;
    let folder = models::tiny("dinov2");
    let mut admin = cluster.client()?.models();
    let load = LoadModelRequest {
        model: "m".to_owned(),
        files: models::files(&folder)?.files().to_vec(),
    };
    let part = |file: &ModelFile| -> Result<_> {
        let data = std::fs::read(folder.join(&file.path))?;
        Ok(UploadModelFileRequest {
            digest: file.digest.clone(),
            size_bytes: file.size_bytes,
            offset: 0,
            data,
        })
    };
    for other in &others {
        let client = Client::with_key(secured.channel(cluster.address()?)?, &other.key)?;
        let may_list = async |_: &Cluster, _| Ok(client.models().list_models(ListModelsRequest {}).await?);
        cluster.wait_until("the key is valid", PATIENCE, may_list).await?;
        let delete = DeleteModelRequest {
            model: "m".to_owned(),
            ..Default::default()
        };
        Rejection::of_call(client.models().upload_model_file(part(&load.files[0])?).await)?
            .is(Reason::PermissionDenied, "")?;
        Rejection::of_call(client.models().load_model(load.clone()).await)?.is(Reason::PermissionDenied, "")?;
        Rejection::of_call(client.models().delete_model(delete).await)?.is(Reason::PermissionDenied, "")?;
    }
    for file in &load.files {
        admin.upload_model_file(part(file)?).await?;
    }
    // The nodes show one another their certificates for the files.
    let is_loaded = async |_: &Cluster, _| {
        let answer = admin.clone().load_model(load.clone()).await?.into_inner();
        ensure!(answer.model.is_some() && answer.loaded_count == 3, "{answer:?}");
        Ok(())
    };
    cluster.wait_until("the model is loaded", PATIENCE, is_loaded).await
}
