//! The driver of the Rust client.

use anyhow::{Context, Result, bail};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::proto::{AttributeUpdate, ListEventsRequest, NewImage, VectorSpace, WriteEffect};
use omma_client::{
    ClientError, IngestOptions, ListOptions, Omma, Origin, ReadOptions, SearchOptions, image_from_content,
    image_from_embedding, query,
};
use omma_common::error::Reason;
use serde_json::{Value, from_value, json};

/// Deserializes one argument of a command into the inferred type.
macro_rules! argument {
    ($command:ident.$key:ident) => {
        from_value($command[stringify!($key)].clone())?
    };
}

pub(super) async fn execute(omma: &Omma, command: &Value) -> Result<Value> {
    dispatch(omma, command).await.or_else(|error| {
        let error = error.downcast::<ClientError>()?;
        let is_temporary = error.origin() == Origin::Transport || error.retry_after().is_some();
        Ok(json!({ "error": error.reason().map_or("", Reason::name), "message": error.message(), "is_temporary": is_temporary }))
    })
}

async fn dispatch(omma: &Omma, command: &Value) -> Result<Value> {
    let text = |key: &str| command[key].as_str().unwrap_or_default();
    let collection = text("collection");
    Ok(match text("op") {
        "create" => {
            let dimension: Option<u32> = argument!(command.dimension);
            let space = dimension.map(|dimension| VectorSpace {
                id: "scenarios".into(),
                dimension,
            });
            json!(omma.create_collection(collection, space).await?)
        }
        "upsert" => {
            let image = NewImage {
                if_absent: argument!(command.if_absent),
                ..image(&command["image"])?
            };
            json!({ "effect": omma.upsert_images(collection, vec![image]).await?.remove(0).result? })
        }
        "upload" => {
            let images: Vec<_> = command["images"]
                .as_array()
                .context("no images")?
                .iter()
                .map(image)
                .collect::<Result<_>>()?;
            let outcomes = omma.ingest(collection, stream::iter(images), IngestOptions::default());
            let effects: Vec<_> = outcomes.map(|outcome| outcome?.result).try_collect().await?;
            let created = effects.iter().filter(|effect| **effect == WriteEffect::Created).count();
            json!({ "created": created, "count": effects.len() })
        }
        "get" => json!(omma.get_image(collection, text("id"), &ReadOptions::default()).await?),
        "update" => {
            let set = argument!(command.set);
            let remove = argument!(command.remove);
            let if_match = argument!(command.if_match);
            let update = AttributeUpdate {
                id: argument!(command.id),
                set,
                remove,
                if_match,
                ..Default::default()
            };
            json!({ "effect": omma.update_attributes(collection, vec![update]).await?.remove(0).result? })
        }
        "delete" => json!({ "deleted_count": omma.delete_images(collection, argument!(command.ids)).await? }),
        "search" => json!({ "ids": search(omma, collection, command).await? }),
        "list" => {
            let options = ListOptions {
                page_size: argument!(command.page_size),
                ..Default::default()
            };
            let mut ids = Vec::new();
            omma.for_each_image(collection, &options, |image| {
                ids.push(image.id);
                true
            })
            .await?;
            json!({ "ids": ids })
        }
        "events" => {
            let subscription = argument!(command.subscription);
            let cursor = argument!(command.cursor);
            let request = ListEventsRequest {
                collection: collection.into(),
                subscription,
                cursor,
                ..Default::default()
            };
            let pages = omma
                .follow_events(request)
                .map_ok(|page| stream::iter(page.events).map(Ok::<_, ClientError>));
            let events: Vec<_> = pages.try_flatten().take(argument!(command.count)).try_collect().await?;
            let ids: Vec<_> = events.iter().map(|event| &event.image_id).collect();
            json!({ "ids": ids, "cursor": events.last().map(|event| &event.cursor) })
        }
        other => bail!("unknown command {other}"),
    })
}

fn image(image: &Value) -> Result<NewImage> {
    let id: String = argument!(image.id);
    let base = match image["file"].as_str() {
        Some(path) => image_from_content(id, std::fs::read(path)?),
        None => image_from_embedding(id, argument!(image.embedding)),
    };
    Ok(NewImage {
        attributes: argument!(image.attributes),
        ..base
    })
}

async fn search(omma: &Omma, collection: &str, command: &Value) -> Result<Vec<String>> {
    let mut query = match command["file"].as_str() {
        Some(path) => query::image(std::fs::read(path)?, argument!(command.k)),
        None => query::embedding(argument!(command.embedding), argument!(command.k)),
    };
    query.filter = from_value(json!({ "text": command["filter"], "parameters": command["parameters"] }))?;
    let mut token = String::new();
    let mut ids = Vec::new();
    for _ in 0_u32..argument!(command.pages) {
        let page = omma
            .search_page(collection, query.clone(), &SearchOptions::default(), &token)
            .await?;
        ids.extend(page.hits.into_iter().map(|hit| hit.id));
        if page.next_page_token.is_empty() {
            break;
        }
        token = page.next_page_token;
    }
    Ok(ids)
}
