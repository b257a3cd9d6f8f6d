//! Tests that `omma model get` and `--model` accept the same names.

use std::path::Path;

use crate::{omma, text};

/// Runs a command in `home` with an unreachable model hub. Returns its exit code and output.
fn run_offline(home: &Path, command_line: &str) -> (Option<i32>, String) {
    let mut command = omma("", &command_line.split(' ').collect::<Vec<_>>());
    command
        .current_dir(home)
        .env("OMMA_CACHE", home)
        .env("HF_HUB_CACHE", home.join("none"))
        .env("HF_ENDPOINT", "http://127.0.0.1:1");
    // Any file will do: the model is read before the library is loaded.
    let output = command
        .env("OMMA_ONNXRUNTIME", env!("CARGO_BIN_EXE_omma"))
        .output()
        .unwrap();
    (output.status.code(), text(&[output.stdout, output.stderr].concat()))
}

fn serve(home: &Path, model: &str) -> (Option<i32>, String) {
    run_offline(home, &format!("serve --listen 127.0.0.1:0 --http off --model {model}"))
}

#[test]
fn model_get_and_serve_resolve_the_same_folder() {
    let siglip2 = "google/siglip2-base-patch16-224";
    for (name, repository) in [
        ("siglip2", siglip2),
        (siglip2, siglip2),
        ("someone/other", "someone/other"),
    ] {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("models").join(repository);
        std::fs::create_dir_all(&folder).unwrap();
        let record = serde_json::json!({ "repository": repository, "revision": "0", "files": {} });
        std::fs::write(folder.join("omma-model.json"), record.to_string()).unwrap();
        let folder = folder.to_str().unwrap();
        let (code, output) = run_offline(home.path(), &format!("model get {name}"));
        assert!(code == Some(0) && output.contains(folder), "{name}: {output}");
        // The folder has no weights, so the server exits with an error that names it.
        let (code, output) = serve(home.path(), name);
        assert!(code == Some(1) && output.contains(folder), "{name}: {output}");
    }
}

#[test]
fn a_server_fetches_only_recommended_models() {
    let home = tempfile::tempdir().unwrap();
    let (code, output) = serve(home.path(), "dinov2-small");
    assert!(
        code == Some(3) && output.contains("facebook/dinov2-small/tree/ed25f3a3"),
        "{output}"
    );
    let (code, output) = serve(home.path(), "mistyped/folder");
    assert!(code == Some(1) && output.contains("`omma model get"), "{output}");
}
