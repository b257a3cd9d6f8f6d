//! Tests indexing files from the command line: formats, archives, file metadata, and compromised decoders.

mod archives;
mod attributes;
mod cases;
mod generated_cases;
#[cfg(target_os = "linux")]
mod sandbox;

use anyhow::Result;
use serde_json::Value;

use crate::home::Home;

impl Home {
    /// Returns the sorted IDs of the images in `photos` that match `filter`.
    async fn ids(&self, filter: &str) -> Result<Vec<String>> {
        let filter = (!filter.is_empty())
            .then(|| omma_common::filter::parse(filter))
            .transpose()?;
        let options = omma_client::ListOptions {
            filter,
            page_size: 1000,
            ..Default::default()
        };
        let page = self.client().await?.list_images("photos", &options, "").await?;
        Ok(page.images.into_iter().map(|image| image.id).collect())
    }

    fn image(&self, id: &str) -> Result<Value> {
        Ok(self.json(&format!("get {id}"))?["images"][0].clone())
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> Result<()> {
        let path = self.folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(&self.folder))?;
        Ok(std::fs::write(path, bytes)?)
    }
}

fn sample_jpeg(n: u64) -> Result<Vec<u8>> {
    use omma_integration_tests::images::{draw, jpeg};
    Ok(jpeg(&draw(n, 120, 90), 90)?.to_vec())
}
