//! Updates the images of which only attributes have changed, in a table or a sidecar. Their pictures are not sent.

use std::collections::HashMap;

use omma_client::ClientError;
use omma_client::proto::{AttributeUpdate, Image, NewImage};
use omma_common::error::Reason;

use super::feed::{Feed, HashedFile};
use super::feed_surroundings::mark_as_indexed;
use crate::error::is_unavailable;

/// A file, and its put without the id and the picture.
type Wanted = (HashedFile, NewImage);

impl Feed<'_> {
    /// Returns the files that still need a put. Those whose update was refused are among them: one bad attribute fails a whole batch,
    /// whereas a stream of puts answers each image by itself, and waits for a busy server.
    pub(super) async fn update_in_place(
        &self,
        wanted: Vec<Wanted>,
        stored: &HashMap<String, Image>,
    ) -> Result<Vec<Wanted>, ClientError> {
        let (same, mut puts): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|(hashed, put)| {
            let has_content = |old: &Image| old.content_digest == hashed.digest.as_bytes() && !old.needs_content;
            stored.get(&hashed.file.id).is_some_and(has_content) && !put.reencode && put.rename_token.is_empty()
        });
        if same.is_empty() {
            return Ok(puts);
        }
        let updates = Vec::from_iter(same.iter().map(|(hashed, put)| AttributeUpdate {
            id: hashed.file.id.clone(),
            set: put.attributes.clone(),
            remove_others: true,
            if_match: put.if_match.clone(),
            file_attributes: mark_as_indexed(self.kept(hashed.of_file.clone())),
            ..AttributeUpdate::default()
        }));
        let mut outcomes = match self.omma.update_attributes(self.collection, updates).await {
            Err(error) if is_unavailable(&error) => return Err(error),
            answer => answer.unwrap_or_default().into_iter().map(|outcome| outcome.result),
        };
        let mut tally = self.tally.lock();
        for (hashed, put) in same {
            let is_final = |error: &ClientError| error.reason() == Some(Reason::ImageChanged);
            match outcomes
                .next()
                .filter(|result| result.as_ref().err().is_none_or(is_final))
            {
                Some(result) => {
                    tally.unanswered.insert(hashed.file.id.clone(), hashed.indexed());
                    tally.answered(hashed.file.id, result)?;
                    self.progress.inc(1);
                }
                None => puts.push((hashed, put)),
            }
        }
        Ok(puts)
    }
}
