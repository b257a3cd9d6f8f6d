//! Updates images whose attributes or sidecars have changed, without uploading their content again.

use std::collections::HashMap;

use omma_client::ClientError;
use omma_client::proto::{AttributeUpdate, Image, NewImage};
use omma_common::error::Reason;

use super::file_metadata::mark_as_indexed;
use super::uploader::{HashedFile, Uploader};
use crate::error::is_unavailable;

/// A file and its upsert, in which the ID and content are not set yet.
type PendingUpload = (HashedFile, NewImage);

impl Uploader<'_> {
    /// Sends attribute updates for files with unchanged content, and returns the files that still need an upsert.
    ///
    /// Rejected updates fall back to an upsert. One invalid attribute fails a whole update batch, whereas the ingest
    /// stream reports errors per image and waits for a busy server.
    pub(super) async fn update_in_place(
        &self,
        uploads: Vec<PendingUpload>,
        stored: &HashMap<String, Image>,
    ) -> Result<Vec<PendingUpload>, ClientError> {
        let (unchanged, mut upserts): (Vec<_>, Vec<_>) = uploads.into_iter().partition(|(hashed, upsert)| {
            let has_content = |old: &Image| old.content_digest == hashed.digest.as_bytes() && !old.needs_content;
            stored.get(&hashed.file.id).is_some_and(has_content) && !upsert.reencode && upsert.rename_token.is_empty()
        });
        if unchanged.is_empty() {
            return Ok(upserts);
        }

        let updates = unchanged
            .iter()
            .map(|(hashed, upsert)| AttributeUpdate {
                id: hashed.file.id.clone(),
                set: upsert.attributes.clone(),
                remove_others: true,
                if_match: upsert.if_match.clone(),
                file_attributes: mark_as_indexed(self.apply_gps_policy(hashed.file_metadata.clone())),
                ..AttributeUpdate::default()
            })
            .collect::<Vec<_>>();
        let mut outcomes = match self.omma.update_attributes(self.collection, updates).await {
            Err(error) if is_unavailable(&error) => return Err(error),
            response => response.unwrap_or_default().into_iter().map(|outcome| outcome.result),
        };

        let mut tally = self.tally.lock();
        for (hashed, upsert) in unchanged {
            let is_final = |error: &ClientError| error.reason() == Some(Reason::ImageChanged);
            match outcomes
                .next()
                .filter(|result| result.as_ref().err().is_none_or(is_final))
            {
                Some(result) => {
                    tally.unacknowledged.insert(hashed.file.id.clone(), hashed.indexed());
                    tally.record_result(hashed.file.id, result)?;
                    self.progress.inc(1);
                }
                None => upserts.push((hashed, upsert)),
            }
        }
        Ok(upserts)
    }
}
