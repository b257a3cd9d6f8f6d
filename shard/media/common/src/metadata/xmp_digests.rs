//! Hashes the properties of an XMP packet (ISO 16684-1). Duplicate detection uses the digests to find metadata that
//! would be lost if a copy were deleted.
//!
//! A property is hashed with its markup, which covers its translations, item order and nested fields. Equal values with
//! different formatting therefore get different digests. That is the safe kind of error: a duplicate that could have
//! been deleted without loss is merely flagged for the user to review.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use crate::metadata::named_digests::{LOCATION_DIGEST, MetadataDigests, OTHER_DIGEST};

/// The elements that enclose the properties.
const CONTAINERS: [&[u8]; 4] = [b"x:xmpmeta", b"x:xapmeta", b"rdf:RDF", b"rdf:Description"];
/// The prefixes of namespace declarations, and of the IDs and edit history that photo editors write automatically.
const BOOKKEEPING_PREFIXES: [&str; 4] = ["xmlns", "x:", "xmpMM:", "xapMM:"];
/// The properties that only say how and when the file was written.
const ENCODING_PROPERTIES: [&str; 18] = [
    "dc:format",
    "exif:ColorSpace",
    "exif:PixelXDimension",
    "exif:PixelYDimension",
    "photoshop:ColorMode",
    "photoshop:ICCProfile",
    "photoshop:LegacyIPTCDigest",
    "rdf:about",
    "tiff:ImageLength",
    "tiff:ImageWidth",
    "tiff:Orientation",
    "tiff:ResolutionUnit",
    "tiff:XResolution",
    "tiff:YResolution",
    "xmp:CreatorTool",
    "xmp:MetadataDate",
    "xmp:ModifyDate",
    "xmp:Thumbnails",
];
/// Namespaces whose properties share one digest, such as camera data or the settings of a raw converter.
const GROUPED_NAMESPACES: [&str; 6] = ["aux", "crs", "darktable", "exif", "exifEX", "tiff"];

/// Adds each property of `packet` to `digests`. A packet that is not well-formed is also added as a whole.
pub fn add_xmp_packet(digests: &mut MetadataDigests, packet: &[u8]) {
    if add_properties(digests, packet).is_none() {
        digests.add(OTHER_DIGEST, packet);
    }
}

/// Returns `None` if the packet contains anything other than properties.
fn add_properties(digests: &mut MetadataDigests, packet: &[u8]) -> Option<()> {
    // Remove a byte order mark first. The reader would skip it without counting it, and the reader's positions would
    // then be wrong as offsets into `packet`.
    let packet = packet.strip_prefix("\u{feff}".as_bytes()).unwrap_or(packet);
    let mut reader = Reader::from_reader(packet);

    loop {
        let start = reader.buffer_position() as usize;
        let element = match reader.read_event().ok()? {
            Event::Start(element) | Event::Empty(element) if CONTAINERS.contains(&element.name().as_ref()) => {
                add_attributes(digests, &element)?;
                continue;
            }
            Event::Start(element) => {
                reader.read_to_end(element.name()).ok()?;
                element
            }
            Event::Empty(element) => element,
            Event::Text(padding) if padding.iter().all(|byte| *byte <= b' ') => continue,
            Event::End(_) | Event::Decl(_) | Event::PI(_) => continue,
            Event::Eof => return Some(()),
            _ => return None,
        };

        let markup = packet.get(start..reader.buffer_position() as usize)?;
        add_property(digests, element.name().as_ref(), markup);
    }
}

/// Adds the properties that are written as attributes of a container.
fn add_attributes(digests: &mut MetadataDigests, container: &BytesStart<'_>) -> Option<()> {
    for attribute in container.attributes().with_checks(false) {
        let attribute = attribute.ok()?;
        add_property(digests, attribute.key.as_ref(), &attribute.value);
    }
    Some(())
}

fn add_property(digests: &mut MetadataDigests, key: &[u8], value: &[u8]) {
    let property = String::from_utf8_lossy(key);
    let is_bookkeeping = BOOKKEEPING_PREFIXES.iter().any(|prefix| property.starts_with(prefix));
    if !is_bookkeeping && !ENCODING_PROPERTIES.contains(&&*property) {
        digests.add_field(digest_name(&property), key, value);
    }
}

/// Returns the name of the digest that a property is added to. If only one of two duplicates has the property, users
/// see this name as the metadata that would be lost.
fn digest_name(property: &str) -> &str {
    let namespace = property.split(':').next().unwrap_or_default();
    match property {
        "dc:description" => "caption",
        "dc:subject" => "keywords",
        "dc:title" => "title",
        "xmp:Rating" => "rating",
        _ if property.starts_with("exif:GPS") => LOCATION_DIGEST,
        _ if GROUPED_NAMESPACES.contains(&namespace) => namespace,
        _ => property,
    }
}
