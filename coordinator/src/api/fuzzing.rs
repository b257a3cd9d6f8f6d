//! The fuzz target that passes arbitrary request messages to their handlers.

use prost::Message;

use super::RPC_TABLE;

/// Passes one message to its handler. The first byte selects the RPC.
///
/// # Panics
/// Panics if the handler's error is too large, or does not identify an invalid field.
pub fn requests(bytes: &[u8]) {
    let Some((rpc_index, bytes)) = bytes.split_first() else {
        return;
    };
    let entry = &RPC_TABLE.entries[usize::from(*rpc_index) % RPC_TABLE.entries.len()];
    if let Err(error) = (entry.fuzz)(bytes) {
        assert!(!error.fields.is_empty(), "{error:?} names no field");
        // gRPC sends errors in HTTP headers, whose size is limited. An error must stay small even for a huge request.
        let error_bytes = error.to_rpc_status().encoded_len();
        assert!(error_bytes < 64 << 10, "the error has {error_bytes} bytes");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use omma_cluster::embeddings::Embeddings;
    use omma_proto::v1 as pb;
    use omma_proto::v1::query::Target;

    use super::*;
    use crate::reads::pages;

    #[test]
    fn every_corpus_file_runs_without_panicking() {
        let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../integration-tests/fuzz/corpus/requests");
        let files: Vec<_> = std::fs::read_dir(corpus)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        assert!(!files.is_empty());
        for file in files {
            requests(&std::fs::read(file).unwrap());
        }
    }

    /// Runs the seed (the fuzzer's initial input) of each RPC. If `OMMA_FUZZ_SEEDS` names a directory, the seeds are
    /// also written to it.
    #[test]
    fn every_seed_runs_without_panicking() {
        let seed_dir = std::env::var_os("OMMA_FUZZ_SEEDS").map(|folder| PathBuf::from(folder).join("requests"));
        let mut seeds = seeds();
        for (rpc_index, entry) in (0u8..).zip(&RPC_TABLE.entries) {
            let name = entry.info.name;
            let seed = seeds.remove(format!("{}Request", entry.info.name).as_str());
            if let Some(seed) = &seed {
                (entry.fuzz)(seed).unwrap_or_else(|error| panic!("{name}: {error}"));
            }
            let message = seed.unwrap_or_default();
            let seed = [vec![rpc_index], message].concat();
            requests(&seed);
            if let Some(seed_dir) = &seed_dir {
                std::fs::create_dir_all(seed_dir).unwrap();
                std::fs::write(seed_dir.join(format!("seed-{rpc_index}")), seed).unwrap();
            }
        }
        assert!(seeds.is_empty(), "{seeds:?}");
    }

    /// Returns valid messages by type name. Other RPCs are seeded with an empty message.
    fn seeds() -> BTreeMap<&'static str, Vec<u8>> {
        let mut seeds = BTreeMap::new();
        macro_rules! seed {
            ($message:ident { $($fields:tt)* }) => {
                seeds.insert(stringify!($message), pb::$message { $($fields)* }.encode_to_vec());
            };
        }
        let collection = "c".to_owned();
        let ids = vec!["a".to_owned(), "b".to_owned()];
        let request_id = "r".to_owned();
        let node = "shard-0:7701".to_owned();
        let query = query();
        let image = image();
        let filter = query.filter.clone();
        let attributes = omma_cluster::schema::values::encode_attributes(image.attributes.clone(), Default::default());
        // "own" is the vector field for client-supplied embeddings in the fuzzer's collection.
        let values = [
            ("own", Embeddings::from(vec![0.6, 0.8]).to_value()),
            ("omma.attributes", attributes),
        ];
        let values = values
            .map(|(field, value)| pb::BackupValue {
                field: field.into(),
                value,
            })
            .into();
        let backup_image = pb::BackupImage {
            id: "a".into(),
            values,
            content_digest: vec![7; 32],
            ..Default::default()
        };
        let vector_space = Some(pb::VectorSpace {
            id: "s".into(),
            dimension: 2,
        });

        seed!(SearchRequest {
            collection: collection.clone(),
            query: Some(query.clone()),
            ..Default::default()
        });
        seed!(BatchSearchRequest {
            collection: collection.clone(),
            queries: vec![query],
            ..Default::default()
        });
        seed!(UpsertImagesRequest {
            collection: collection.clone(),
            images: vec![image.clone()],
            request_id: request_id.clone(),
        });
        seed!(IngestImagesRequest {
            collection: collection.clone(),
            images: vec![image],
            ..Default::default()
        });
        seed!(BatchGetImagesRequest {
            collection: collection.clone(),
            ids: ids.clone(),
            ..Default::default()
        });
        seed!(DeleteImagesRequest {
            collection: collection.clone(),
            ids,
            ..Default::default()
        });
        seed!(CreateCollectionRequest {
            collection: collection.clone(),
            vector_space,
            ..Default::default()
        });
        seed!(ListCollectionsRequest {
            page_size: 5,
            page_token: pages::encode_token(b"c")
        });
        seed!(ListMovesRequest {
            page_size: 5,
            page_token: pages::encode_token(b"3")
        });
        seed!(GetImageRequest {
            collection: collection.clone(),
            id: "a".into(),
            ..Default::default()
        });
        seed!(GetCollectionRequest {
            collection: collection.clone()
        });
        seed!(DeleteCollectionRequest {
            collection: collection.clone(),
            ..Default::default()
        });
        seed!(ListDeletedCollectionsRequest {});
        seed!(UndeleteCollectionRequest {
            collection: collection.clone(),
            ..Default::default()
        });
        seed!(PurgeCollectionRequest {
            collection: collection.clone(),
            ..Default::default()
        });
        seed!(BeginBackupRequest {
            collection: collection.clone(),
            group_ids: vec![1, 2]
        });
        seed!(ReadBackupRequest {
            collection: collection.clone(),
            backup_token: "7-2-1f-1".into(),
            page_token: "4096".into(),
            ..Default::default()
        });
        seed!(FinishRestoreRequest {
            collection: collection.clone(),
            backup_id: "backup".into(),
            ..Default::default()
        });
        seed!(RestoreImagesRequest {
            collection,
            images: vec![backup_image],
            request_id,
            ..Default::default()
        });
        seed!(DrainNodeRequest {
            node: node.clone(),
            ..Default::default()
        });
        seed!(UndrainNodeRequest {
            node: node.clone(),
            ..Default::default()
        });
        seed!(RemoveNodeRequest {
            node,
            ..Default::default()
        });
        seed!(SetGroupCountRequest {
            group_count: 6,
            ..Default::default()
        });
        seed!(SetReplicationFactorRequest {
            replication_factor: 3,
            ..Default::default()
        });
        seed!(GetClusterStatusRequest {});
        seed!(EraseDeletedDataRequest { ..Default::default() });
        seed!(GetErasureRequest { erasure_id: 7 });
        seed!(RecoverClusterRequest { ..Default::default() });
        seed!(PauseMovesRequest { ..Default::default() });
        seed!(ResumeMovesRequest { ..Default::default() });
        let order = Some(pb::ImageOrder {
            attribute: "size".into(),
            descending: true,
            by_create_time: false,
            shuffled: false,
        });
        let id_prefix = "a/".to_owned();
        let attributes = vec!["size".to_owned()];
        seed!(ListImagesRequest {
            collection: "c".into(),
            filter: filter.clone(),
            order,
            id_prefix,
            ..Default::default()
        });
        seed!(CountImagesRequest {
            collection: "c".into(),
            filter: filter.clone(),
            attributes,
            ..Default::default()
        });
        seed!(DeleteMatchingImagesRequest {
            collection: "c".into(),
            filter,
            allow_unknown_attributes: true,
            ..Default::default()
        });
        let expiry_attribute = Some("until".to_owned());
        seed!(UpdateCollectionRequest {
            collection: "c".into(),
            expiry_attribute,
            image_url: None,
            text_attributes: vec!["name^2".into()],
            languages: vec!["de".into()],
            synonyms: vec!["tv, television set".into()],
            target_recall: Some(0.9),
            ..Default::default()
        });
        seed!(SetAliasRequest {
            alias: "live".into(),
            collection: "c".into(),
            ..Default::default()
        });
        seed!(DeleteAliasRequest {
            alias: "live".into(),
            ..Default::default()
        });
        seed!(ListAliasesRequest {});
        seeds
    }

    fn number() -> pb::AttributeValue {
        pb::AttributeValue {
            kind: Some(pb::attribute_value::Kind::IntegerValue(7)),
        }
    }

    fn query() -> pb::Query {
        use pb::filter::Condition;
        use pb::range_condition::Lower;
        let equals = pb::EqualsCondition {
            attribute: "size".into(),
            value: Some(number()),
        };
        let lower = Some(Lower::AtLeast(number()));
        let range = pb::RangeCondition {
            attribute: "size".into(),
            lower,
            upper: None,
        };
        let to_filter = pb::Filter::from;
        let conditions = pb::FilterList {
            filters: vec![to_filter(Condition::Equals(equals)), to_filter(Condition::Range(range))],
        };
        let filter = Some(to_filter(Condition::Not(Box::new(to_filter(Condition::AllOf(
            conditions,
        ))))));
        let target = Some(Target::Embedding(pb::Embedding { values: vec![0.6, 0.8] }));
        let group_by = Some(pb::GroupBy {
            attribute: "size".into(),
            max_hits: 2,
        });
        let fields = vec![pb::WeightedField {
            name: "own".into(),
            weight: Some(2.0),
        }];
        pb::Query {
            target,
            filter,
            fields,
            k: 10,
            min_score: Some(0.5),
            min_relevance: None,
            group_by,
            accuracy: Some(2.0),
            boosts: serde_json::from_str(r#"[{"time_decay": {"attribute": "added", "half_life": 60}}]"#).unwrap(),
            facets: serde_json::from_str(r#"[{"attribute": "size", "boundaries": [5, 10]}]"#).unwrap(),
            ..Default::default()
        }
    }

    fn image() -> pb::NewImage {
        let data = Some(pb::new_image::Data::Content(vec![0xFF, 0xD8].into()));
        pb::NewImage {
            id: "a".into(),
            data,
            attributes: [("size".to_owned(), number())].into(),
            reencode: true,
            ..Default::default()
        }
    }
}
