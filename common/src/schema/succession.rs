//! What an image passes on to the one that takes its place. Applying a write, comparing it with subscriptions, and renaming all
//! follow [`passes_on`]. File attributes are partly extracted and partly supplied: see [`super::file_value`].

use omma_proto::internal::v1::{Origin, StoredRecord, StoredSchema, UpsertMode, UpsertRecord};
use omma_proto::v1::WriteEffect;

use super::built_in::THUMBNAIL;
use super::stored::{has_embeddings, is_sent};
use super::values::Values;
use crate::ids::FieldId;

/// What happens to an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It is updated, or put again with the same picture. Without a picture, it keeps all its embeddings.
    Stays,
    /// Its picture is encoded again, with another result.
    Reencoded,
    /// Its picture is put under another id.
    Renamed,
    /// It had only embeddings, and gets a picture. Nothing says that this shows something else.
    Pictured,
    /// It has no picture, and an update changes one of its embeddings.
    Altered,
    /// It is deleted, expires, or is replaced by another picture, by other embeddings or from a backup.
    Ends,
}

/// Whether the successor of an image gets its value of a field with this `origin`, unless the write has one. A value that is
/// computed from another field shares the fate of that.
pub fn passes_on(origin: Origin, fate: Fate) -> bool {
    match fate {
        Fate::Stays => true,
        Fate::Reencoded | Fate::Renamed => matches!(origin, Origin::Caller | Origin::Annotation),
        Fate::Pictured => origin == Origin::Caller,
        Fate::Altered => origin != Origin::Annotation,
        Fate::Ends => false,
    }
}

/// A stored image that has not expired.
#[derive(Debug, Clone, Copy)]
pub struct Predecessor<'a> {
    /// Its id, digest and create time.
    pub record: &'a StoredRecord,
    /// All of them.
    pub values: &'a Values,
}

/// The image after a write.
#[derive(Debug, Clone, PartialEq)]
pub struct Successor {
    /// All of them; none is empty.
    pub values: Values,
    /// It is the same document, in which at most some values change.
    pub is_same_document: bool,
    /// `UNCHANGED` if it only gains values that the cluster has computed.
    pub effect: WriteEffect,
}

/// The image that a write makes of the `old` one. `None` if it is an update, and there is no image.
pub fn successor(schema: &StoredSchema, old: Option<Predecessor>, write: &UpsertRecord) -> Option<Successor> {
    let given = |id: &FieldId| write.values.get(id).filter(|value| !value.is_empty());
    let only_given = || {
        schema
            .fields
            .keys()
            .filter_map(|id| Some((*id, given(id)?.clone())))
            .collect()
    };
    let Some(old) = old else {
        let created = Successor {
            values: only_given(),
            is_same_document: false,
            effect: WriteEffect::Created,
        };
        return (write.mode() != UpsertMode::Update).then_some(created);
    };
    if write.mode() == UpsertMode::Restore {
        let values = only_given();
        let has_same_time = [0, old.record.create_micros].contains(&write.create_micros);
        let is_same = has_same_time && write.content_digest == old.record.content_digest && values == *old.values;
        return Some(Successor {
            values,
            is_same_document: is_same,
            effect: effect(is_same),
        });
    }
    let fate = fate(schema, old, write);
    let says_the_same = fate == Fate::Stays && says_the_same(schema, old, write);
    let mut values = Values::new();
    for (id, field) in &schema.fields {
        let stored = old.values.get(id);
        let value = match (field.origin(), values.get(&field.input_id)) {
            (Origin::Input, None) => None,
            (Origin::Input, input) => stored
                .filter(|_| input == old.values.get(&field.input_id))
                .or(given(id)),
            _ if says_the_same => stored.or(given(id)),
            _ if write.values.contains_key(id) => given(id),
            (origin, _) => stored.filter(|_| passes_on(origin, fate)),
        };
        values.extend(value.map(|value| (*id, value.clone())));
    }
    Some(Successor {
        values,
        is_same_document: fate == Fate::Stays,
        effect: effect(says_the_same),
    })
}

/// The fields whose `old` values a write ends without naming them, and which no job will compute from the `new` ones.
pub fn dropped(schema: &StoredSchema, old: &Values, write: &UpsertRecord, new: &Values) -> Vec<FieldId> {
    let is_lost = |origin| origin == Origin::Caller || (origin == Origin::Content && !new.contains_key(&THUMBNAIL));
    let ended = old
        .keys()
        .filter(|id| !new.contains_key(id) && !write.values.contains_key(id));
    ended
        .filter(|id| schema.fields.get(id).is_some_and(|field| is_lost(field.origin())))
        .copied()
        .collect()
}

fn effect(is_unchanged: bool) -> WriteEffect {
    if is_unchanged {
        WriteEffect::Unchanged
    } else {
        WriteEffect::Updated
    }
}

fn fate(schema: &StoredSchema, old: Predecessor, write: &UpsertRecord) -> Fate {
    let had_picture = !old.record.content_digest.is_empty();
    let has_content = !write.content_digest.is_empty();
    let is_update = write.mode() == UpsertMode::Update;
    let changes = |id: &FieldId| {
        old.values
            .get(id)
            .is_some_and(|stored| write.values.get(id).is_some_and(|new| new != stored))
    };
    let drops = |id: &FieldId| !is_update && old.values.contains_key(id) && !write.values.contains_key(id);
    let fields = || schema.fields.iter();
    if !had_picture && !has_content {
        let mut sent = fields().filter(|(_, field)| has_embeddings(field) && is_sent(field, &[]));
        return match sent.any(|(id, _)| changes(id) || drops(id)) {
            false => Fate::Stays,
            true if is_update => Fate::Altered,
            true => Fate::Ends,
        };
    }
    let mut computed = fields().filter(|(_, field)| field.origin() == Origin::Content);
    match write.mode() {
        UpsertMode::Update => Fate::Stays,
        _ if !had_picture => Fate::Pictured,
        _ if write.content_digest != old.record.content_digest => Fate::Ends,
        UpsertMode::Reencode if computed.any(|(id, _)| changes(id)) => Fate::Reencoded,
        _ => Fate::Stays,
    }
}

/// Whether a write of an image that stays has nothing new but computed values.
fn says_the_same(schema: &StoredSchema, old: Predecessor, write: &UpsertRecord) -> bool {
    write.values.iter().all(|(id, new)| {
        let Some(field) = schema.fields.get(id) else {
            return true;
        };
        let is_computed = !is_sent(field, &old.record.content_digest) && field.origin() != Origin::Annotation;
        match old.values.get(id) {
            // Another machine may compute a slightly different embedding of the same picture.
            Some(stored) => stored == new || (is_computed && has_embeddings(field)),
            None => new.is_empty() || is_computed,
        }
    })
}
