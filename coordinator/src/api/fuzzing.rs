//! Fuzz target: gives messages of the public API to their handlers.

use prost::Message;

use super::CALLS;

/// Gives one message to its handler. The first byte selects its type. An error must be short and name its field.
///
/// # Panics
/// If an error is not so.
pub fn requests(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    if let Err(error) = (CALLS.rows[usize::from(*kind) % CALLS.rows.len()].fuzz)(bytes) {
        assert!(!error.fields.is_empty(), "{error:?} names no field");
        // An error is sent in headers, so its size must not depend on the request.
        let largest = error.to_rpc_status().encoded_len();
        assert!(largest < 64 << 10, "{largest} bytes of rejection");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::PathBuf;

    use omma_common::embeddings::Embeddings;
    use omma_proto::v1 as pb;
    use omma_proto::v1::query::Target;

    use super::*;
    use crate::reads::pages;

    #[test]
    fn every_file_of_the_corpus_is_harmless() {
        let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../integration-tests/fuzz/corpus/requests");
        let files: Vec<_> = std::fs::read_dir(corpus)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect();
        assert!(!files.is_empty());
        files.iter().for_each(|file| requests(&std::fs::read(file).unwrap()));
    }

    /// Writes the seeds below `OMMA_FUZZ_SEEDS`, if that is set.
    #[test]
    fn every_seed_is_harmless() {
        let into = std::env::var_os("OMMA_FUZZ_SEEDS").map(|folder| PathBuf::from(folder).join("requests"));
        let mut seeds = seeds();
        for (kind, row) in (0u8..).zip(&CALLS.rows) {
            let name = row.rpc.name;
            let seed = seeds.remove(format!("{}Request", row.rpc.name).as_str());
            if let Some(seed) = &seed {
                (row.fuzz)(seed).unwrap_or_else(|error| panic!("{name}: {error}"));
            }
            let message = seed.unwrap_or_default();
            let seed = [vec![kind], message].concat();
            requests(&seed);
            if let Some(into) = &into {
                std::fs::create_dir_all(into).unwrap();
                std::fs::write(into.join(format!("seed-{kind}")), seed).unwrap();
            }
        }
        assert!(seeds.is_empty(), "{seeds:?}");
    }

    /// Valid messages. A call without one begins with an empty message.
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
        let attributes = omma_common::schema::values::of_attributes(image.attributes.clone(), Default::default());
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
        let stored = pb::BackupImage {
            id: "a".into(),
            values,
            content_digest: vec![7; 32],
            create_time: None,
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
            image: Some(image),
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
        seed!(BeginBackupRequest {
            collection: collection.clone(),
            group_ids: vec![1, 2]
        });
        seed!(ReadBackupRequest {
            collection: collection.clone(),
            backup_token: "7-2-1f-1".into(),
            page_token: "4096".into(),
        });
        seed!(RestoreImagesRequest {
            collection,
            images: vec![stored],
            request_id,
            collection_uid: 0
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
        seed!(GetClusterStatusRequest {});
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
            text_attributes: vec!["name".into()],
            clear_text_attributes: false,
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
        let of = pb::Filter::from;
        let both = pb::FilterList {
            filters: vec![of(Condition::Equals(equals)), of(Condition::Range(range))],
        };
        let filter = Some(of(Condition::Not(Box::new(of(Condition::AllOf(both))))));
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
            ..Default::default()
        }
    }

    fn image() -> pb::NewImage {
        let content = Some(pb::new_image::Data::Content(vec![0xFF, 0xD8].into()));
        pb::NewImage {
            id: "a".into(),
            data: content,
            attributes: [("size".to_owned(), number())].into(),
            reencode: true,
            ..Default::default()
        }
    }
}
