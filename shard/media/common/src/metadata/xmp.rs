//! Parses the description, rating, capture time, camera and location from XMP (ISO 16684-1).

use std::collections::HashMap;

use memchr::memmem;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

use super::{
    FileMetadata, MAX_TEXT_BYTES, MetadataDigests, add_xmp_packet, camera_name, decimal_degrees, description_metadata,
    from_entries, location_metadata, parse_time, time_metadata,
};

const CAPTURE_TIME_PROPERTIES: [&str; 2] = ["exif:DateTimeOriginal", "photoshop:DateCreated"];
const CREATION_TIME_PROPERTIES: [&str; 3] = ["xmp:CreateDate", "xap:CreateDate", "exif:DateTimeDigitized"];
/// The properties that list hierarchical keywords, each with its path separator. Only the last path component is used.
const HIERARCHICAL_KEYWORD_PROPERTIES: [(&str, char); 3] = [
    ("digiKam:TagsList", '/'),
    ("lr:hierarchicalSubject", '|'),
    ("MicrosoftPhoto:LastKeywordXMP", '/'),
];
const MAX_PACKETS: usize = 16;
/// Further properties are ignored once this many keywords, or this many other values, have been collected.
const MAX_ITEMS: usize = 1024;

/// Reads an XMP sidecar, the `.xmp` file that photo editors store next to an image. Returns its searchable values, and
/// under [`super::DIGESTS_ATTRIBUTE`] the hashes of its properties, which duplicate detection compares.
pub fn read_xmp_sidecar(sidecar: &[u8]) -> FileMetadata {
    let mut sidecar_digests = MetadataDigests::default();
    add_xmp_packet(&mut sidecar_digests, sidecar);

    let mut metadata = parse_xmp(sidecar);
    metadata.extend(sidecar_digests.into_metadata());
    metadata
}

/// Parses the searchable values of all XMP packets in `bytes`. The first value of a property wins, and damaged parts
/// are ignored.
pub fn parse_xmp(bytes: &[u8]) -> FileMetadata {
    let properties = Properties::parse(bytes);
    let camera = camera_name(properties.get("tiff:Make"), properties.get("tiff:Model"));
    let software = properties
        .get("xmp:CreatorTool")
        .or_else(|| properties.get("xap:CreatorTool"));
    // A rating of -1 means "rejected", and 0 means "not rated".
    let rating = properties
        .get("xmp:Rating")
        .or_else(|| properties.get("xap:Rating"))
        .and_then(|text| text.parse::<f64>().ok())
        .filter(|stars| (-1.0..=5.0).contains(stars));
    let mut metadata = from_entries([
        ("camera", camera),
        ("software", software.map(Into::into)),
        ("rating", rating.map(|stars| (stars.round() as i64).into())),
    ]);

    let first_time = |names: &[&str]| names.iter().find_map(|name| parse_time(properties.get(name)?));
    metadata.extend(time_metadata(
        first_time(&CAPTURE_TIME_PROPERTIES),
        first_time(&CREATION_TIME_PROPERTIES),
    ));

    let title = properties.get_any_length("dc:title");
    let caption = properties.get_any_length("dc:description");
    metadata.extend(description_metadata(title, caption, &properties.keywords));

    let latitude = properties.coordinate("exif:GPSLatitude");
    let longitude = properties.coordinate("exif:GPSLongitude");
    metadata.extend(location_metadata(latitude, longitude));
    metadata
}

/// The properties of all XMP packets in a file.
#[derive(Default)]
struct Properties {
    /// The first value of each property, except for keyword lists.
    values: HashMap<String, String>,
    keywords: Vec<String>,
}

impl Properties {
    fn parse(bytes: &[u8]) -> Self {
        let mut properties = Self::default();
        for start in memmem::find_iter(bytes, b"<rdf:RDF").take(MAX_PACKETS) {
            let packet = &bytes[start..];
            let packet = &packet[..memmem::find(packet, b"</rdf:RDF>").unwrap_or(packet.len())];
            for_each_property(&String::from_utf8_lossy(packet), |name, value| {
                properties.add(name, value)
            });
        }
        properties
    }

    fn add(&mut self, name: &str, value: String) {
        if self.keywords.len().max(self.values.len()) >= MAX_ITEMS {
            return;
        }

        if let Some((_, separator)) = HIERARCHICAL_KEYWORD_PROPERTIES
            .iter()
            .find(|(property, _)| *property == name)
        {
            let leaf = value.rsplit(*separator).next().unwrap_or_default();
            self.keywords.push(leaf.to_owned());
        } else if name == "dc:subject" {
            self.keywords.push(value);
        } else {
            self.values.entry(name.to_owned()).or_insert(value);
        }
    }

    /// Returns the value of a property, unless it is longer than [`MAX_TEXT_BYTES`].
    fn get(&self, name: &str) -> Option<&str> {
        self.get_any_length(name).filter(|text| text.len() <= MAX_TEXT_BYTES)
    }

    fn get_any_length(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Parses a GPS coordinate into decimal degrees.
    ///
    /// The standard form is "48,8.4N". Apple Photos writes "48.14", and puts the direction in a separate property.
    fn coordinate(&self, name: &str) -> Option<f64> {
        let text = self.get(name)?;
        let numbers = text.trim_end_matches(char::is_alphabetic);
        let direction = match &text[numbers.len()..] {
            "" => self.get(&format!("{name}Ref")).unwrap_or_default(),
            suffix => suffix,
        };

        let parts = numbers.split(',').map_while(|part| part.trim().parse().ok());
        decimal_degrees(parts, direction)
    }
}

/// Calls `visit` with the name and the value of each property, and once for each item of a list.
///
/// Names keep their namespace prefixes. XMP allows arbitrary prefixes, but all programs write the conventional ones.
fn for_each_property(packet: &str, mut visit: impl FnMut(&str, String)) {
    let mut emit = |name: &[u8], text: &[u8]| {
        if let Ok(name) = str::from_utf8(name)
            && let Ok(text) = str::from_utf8(text)
            && let Ok(text) = unescape(text.trim())
            && !text.is_empty()
        {
            visit(name, text.into_owned());
        }
    };

    let mut reader = Reader::from_str(packet);
    let mut current_property = Vec::new();
    // The offset at which the content of the innermost open element begins.
    let mut content_start = None;
    loop {
        let event_start = reader.buffer_position() as usize;
        match reader.read_event() {
            Ok(Event::Start(element) | Event::Empty(element)) => {
                for attribute in element.attributes().with_checks(false).flatten() {
                    emit(attribute.key.as_ref(), &attribute.value);
                }
                // `rdf:` elements only add structure, such as list items. Their text belongs to the enclosing property.
                if !element.name().as_ref().starts_with(b"rdf:") {
                    current_property = element.name().as_ref().to_vec();
                }
                content_start = Some(reader.buffer_position() as usize);
            }
            Ok(Event::End(_)) => {
                let content = content_start
                    .take()
                    .and_then(|start| packet.as_bytes().get(start..event_start));
                emit(&current_property, content.unwrap_or_default());
            }
            Ok(Event::Eof) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn properties_are_attributes_or_elements() {
        let packet = br#"junk<rdf:RDF><rdf:Description xmp:Rating="4" exif:GPSLatitude="48,30.0S">
            <exif:GPSLongitude>11,15,0E</exif:GPSLongitude><xmp:CreateDate>2020-02-03T04:05:06</xmp:CreateDate>
            <dc:title><rdf:Alt><rdf:li>No keyword</rdf:li></rdf:Alt></dc:title>
            <dc:subject><rdf:Bag><rdf:li>cat</rdf:li> <rdf:li>Tom &amp; Jerry</rdf:li><rdf:li>cat</rdf:li><rdf:li/></rdf:Bag>
            </dc:subject></rdf:Description></rdf:RDF>"#;
        let expected = json!({ "rating": 4, "taken": "2020-02-03T04:05:06Z", "keywords": ["cat", "Tom & Jerry"],
            "taken_source": "created", "title": "No keyword", "has_place": true,
            "place.latitude": -48.5, "place.longitude": 11.25 });
        assert_eq!(json!(parse_xmp(packet)), expected);

        // Truncation must not cause a panic.
        for end in 0..packet.len() {
            read_xmp_sidecar(&packet[..end]);
        }
    }

    #[test]
    fn separate_gps_directions_and_hierarchical_keywords_are_parsed() {
        let packet = br#"<rdf:RDF><rdf:Description exif:GPSLatitude="40.75" exif:GPSLatitudeRef="N" exif:GPSLongitude="73.5"
            exif:GPSLongitudeRef="W"><lr:hierarchicalSubject><rdf:li>Places|New York</rdf:li></lr:hierarchicalSubject>"#;
        let expected =
            json!({ "keywords": ["New York"], "has_place": true, "place.latitude": 40.75, "place.longitude": -73.5 });
        assert_eq!(json!(parse_xmp(packet)), expected);
    }
}
