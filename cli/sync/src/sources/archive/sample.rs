//! Collects the neighbors in an archive that belong together, and hands on their pictures with what the others say.

use std::collections::HashMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use omma_client::attributes::{boolean, float, integer, string, strings};
use omma_client::proto::AttributeValue;
use omma_common::limits::MAX_ATTRIBUTE_NAME_BYTES;
use serde_json::{Map, Value};

use crate::attributes::Attributes;
use crate::ids::id_of_member;
use crate::kind::{self, Kind, extension};
use crate::sources::container::{Emit, Item, Part};
use crate::sources::failure::Failure;
use crate::sources::left_out::LeftOutReason;
use crate::sources::sidecars;

/// Most bytes of a picture. A sample with more is handed on in parts.
const MAX_IMAGE_BYTES: u64 = 256 << 20;
const MAX_IMAGES: usize = 64;
/// With these, a sample leaves room for the user's attributes, within what an image may have.
const MAX_ATTRIBUTES: usize = 32;
const MAX_TEXT_BYTES: usize = 1024;
const MAX_LIST_STRINGS: usize = 64;
const MAX_LIST_STRING_BYTES: usize = 256;

pub(super) struct Sample<'a> {
    archive: &'a str,
    emit: Emit<'a>,
    /// The path of its members, up to the first dot of their names.
    key: String,
    pictures: Vec<(String, Part)>,
    /// The other members: their paths without the last extension, and what they say.
    descriptions: Vec<(PathBuf, Attributes)>,
    /// What the sidecars of the whole archive say, by their paths.
    sidecars: HashMap<PathBuf, Attributes>,
}

impl<'a> Sample<'a> {
    pub(super) fn new(archive: &'a str, sidecars: HashMap<PathBuf, Attributes>, emit: Emit<'a>) -> Self {
        Self {
            archive,
            emit,
            key: String::new(),
            pictures: Vec::new(),
            descriptions: Vec::new(),
            sidecars,
        }
    }

    /// Reads a member, as far as it is needed. An error means that nobody wants more.
    pub(super) fn add(&mut self, name: &str, content: impl Read) -> io::Result<()> {
        let start = name.rfind('/').map_or(0, |at| at + 1);
        let key = &name[..name[start..].find('.').map_or(name.len(), |at| start + at)];
        let held: u64 = self
            .pictures
            .iter()
            .map(|(_, picture)| picture.bytes.len() as u64)
            .sum();
        if key != self.key || held > MAX_IMAGE_BYTES || self.pictures.len().max(self.descriptions.len()) >= MAX_IMAGES {
            self.finish()?;
            key.clone_into(&mut self.key);
        }
        let id = id_of_member(self.archive, name);
        match self.read(name, &id, content) {
            Ok(None) => Ok(()),
            Ok(Some(why)) => self.emit(Item::LeftOut(why, id)),
            Err(error) => self.emit(Item::Failed(Failure {
                id,
                reason: format!("cannot be read: {error}"),
            })),
        }
    }

    /// Returns why the member is left out, if it is.
    fn read(&mut self, name: &str, id: &str, mut content: impl Read) -> io::Result<Option<LeftOutReason>> {
        let path = Path::new(name);
        let mut bytes = Vec::new();
        let extension = extension(path);
        if self.sidecars.contains_key(path) {
            return Ok(None);
        }
        if ["json", "txt", "cls"].contains(&extension.as_str()) {
            content.take(sidecars::MAX_BYTES).read_to_end(&mut bytes)?;
            self.descriptions.push((
                path.with_extension(""),
                describe(&extension, &String::from_utf8_lossy(&bytes)),
            ));
            return Ok(None);
        }
        match kind::of_content(path, || Ok(&mut content), &mut bytes)? {
            Kind::Picture => {}
            Kind::Unreadable(format) => return Err(io::Error::other(format!("Omma does not decode {format}"))),
            Kind::Video | Kind::Archive => return Ok(Some(LeftOutReason::InArchive)),
            Kind::Other => return Ok(Some(LeftOutReason::NoPicture)),
        }
        if content.take(MAX_IMAGE_BYTES).read_to_end(&mut bytes)? as u64 == MAX_IMAGE_BYTES {
            return Err(io::Error::other(format!(
                "it has more than {} MiB",
                MAX_IMAGE_BYTES >> 20
            )));
        }
        self.pictures.push((
            name.to_owned(),
            Part {
                id: id.to_owned(),
                bytes: bytes.into(),
                ..Part::default()
            },
        ));
        Ok(None)
    }

    /// Hands on the pictures so far.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let pictures = std::mem::take(&mut self.pictures);
        let descriptions = std::mem::take(&mut self.descriptions);
        let is_about = |stem: &Path, name: &str| Path::new(name) == stem || Path::new(name).with_extension("") == stem;
        // One with the whole name of a picture is only about that one.
        let is_common: Vec<_> = descriptions
            .iter()
            .map(|(stem, _)| pictures.iter().all(|(name, _)| !is_about(stem, name)))
            .collect();
        for (name, picture) in pictures {
            let its = descriptions
                .iter()
                .zip(&is_common)
                .filter(|((stem, _), is_common)| **is_common || is_about(stem, &name));
            let mut own: Attributes = its
                .flat_map(|((_, attributes), _)| attributes.clone())
                .take(MAX_ATTRIBUTES + 2)
                .collect();
            own.insert("archive".to_owned(), string(self.archive));
            let candidates = sidecars::candidates(Path::new(&name));
            let of_file = sidecars::merged(candidates.iter().filter_map(|path| self.sidecars.get(path)).cloned());
            self.emit(Item::Part(Part {
                own,
                of_file,
                ..picture
            }))?;
        }
        Ok(())
    }

    fn emit(&mut self, item: Item) -> io::Result<()> {
        (self.emit)(item).map_err(io::Error::other)
    }
}

/// The attributes in a file with this extension.
fn describe(extension: &str, text: &str) -> Attributes {
    let text = text.trim();
    let mut listed = 0;
    let named = match extension {
        "txt" => Map::from_iter([("caption".to_owned(), text.into())]),
        "cls" => Map::from_iter([("class".to_owned(), text.parse::<i64>().map_or(text.into(), Value::from))]),
        _ => serde_json::from_str(text).unwrap_or_default(),
    };
    let is_usable = |name: &str| {
        // img2dataset copies all Exif data into one text, with the place.
        let is_left_out = name.contains(char::is_control) || name.starts_with("omma.") || name == "exif";
        (1..=MAX_ATTRIBUTE_NAME_BYTES).contains(&name.len()) && !is_left_out
    };
    let usable = named.iter().filter(|(name, _)| is_usable(name));
    usable
        .filter_map(|(name, value)| Some((name.clone(), attribute(value, &mut listed)?)))
        .take(MAX_ATTRIBUTES)
        .collect()
}

/// Long texts and lists are cut. Nulls, objects and other lists are no attributes. `listed` counts the strings of lists.
fn attribute(value: &Value, listed: &mut usize) -> Option<AttributeValue> {
    let cut = |text: &str, bytes| text[..text.floor_char_boundary(bytes)].to_owned();
    match value {
        Value::String(text) => Some(string(cut(text, MAX_TEXT_BYTES))),
        Value::Bool(value) => Some(boolean(*value)),
        Value::Number(number) => number.as_i64().map(integer).or_else(|| number.as_f64().map(float)),
        Value::Array(all) if all.iter().all(Value::is_string) => {
            let texts = all.iter().filter_map(Value::as_str).take(MAX_LIST_STRINGS - *listed);
            let texts: Vec<_> = texts.map(|text| cut(text, MAX_LIST_STRING_BYTES)).collect();
            *listed += texts.len();
            Some(strings(texts))
        }
        _ => None,
    }
}
