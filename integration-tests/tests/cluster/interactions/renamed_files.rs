//! Decisions about duplicates follow the files that `omma index` finds renamed.

use anyhow::{Result, ensure};
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_integration_tests::images::{png, scene};

use crate::home::Home;

#[tokio::test(flavor = "multi_thread")]
async fn decisions_follow_the_files_that_index_finds_renamed() -> Result<()> {
    let home = Home::start("renamed_decisions").await?;
    let form = png(&scene(1))?.to_vec();
    let cat = png(&scene(2))?.to_vec();
    let signed = [&form[..], b"\n"].concat();
    std::fs::create_dir_all(home.folder.join("files/old"))?;
    for (name, bytes) in [
        ("form", &form),
        ("form-signed", &signed),
        ("cat", &cat),
        ("cat-copy", &cat),
    ] {
        std::fs::write(home.folder.join(format!("files/old/{name}.png")), bytes)?;
    }

    let hidden = || {
        let listed = home.json(&format!("list --where {HIDDEN_ATTRIBUTE}=true"))?;
        anyhow::Ok(
            listed["images"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|image| image["id"].clone())
                .collect::<Vec<_>>(),
        )
    };
    home.expect_success("index files", "4 new")?;
    home.expect_success("duplicates", "form-signed.png")?;
    home.expect_success("duplicates separate old/form.png old/form-signed.png", "not duplicates")?;
    home.expect_success("duplicates hide --all", "1 image")?;
    ensure!(hidden()? == ["old/cat-copy.png"]);

    std::fs::rename(home.folder.join("files/old"), home.folder.join("files/new"))?;
    home.expect_success("index files --prune=all", "4 new")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the rename has lost a decision");
    home.expect_success("duplicates", "")?;
    home.expect_success("duplicates hide --all", "0 images")?;
    ensure!(hidden()? == ["new/cat-copy.png"], "the job has lost a decision");
    Ok(())
}
