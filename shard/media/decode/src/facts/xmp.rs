//! Reads words, rating, time, camera and place from XMP. ISO 16684-1.

use std::collections::HashMap;

use memchr::memmem;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

use super::{Facts, MAX_TEXT_BYTES, Notes, camera, degrees, digests, named, place, taken, time, words};

const TAKEN: [&str; 2] = ["exif:DateTimeOriginal", "photoshop:DateCreated"];
const CREATED: [&str; 3] = ["xmp:CreateDate", "xap:CreateDate", "exif:DateTimeDigitized"];
/// Lists of keywords with the keywords above them, and what separates these.
const HIERARCHIES: [(&str, char); 3] = [
    ("digiKam:TagsList", '/'),
    ("lr:hierarchicalSubject", '|'),
    ("MicrosoftPhoto:LastKeywordXMP", '/'),
];
const MAX_PACKETS: usize = 16;
const MAX_ITEMS: usize = 1024;

/// Reads an XMP sidecar file: its searchable values, and the digests of all its properties under [`super::NOTES`].
pub fn read_xmp(sidecar: &[u8]) -> Facts {
    let mut notes = Notes::default();
    digests::xmp::add_packet(&mut notes, sidecar);

    let mut facts = parse_xmp(sidecar);
    facts.extend(notes.into_facts());
    facts
}

/// Parses the searchable values of all XMP packets in `bytes`. The first value of a property wins, and damaged parts are ignored.
pub(crate) fn parse_xmp(bytes: &[u8]) -> Facts {
    let mut values = HashMap::new();
    let mut keywords = Vec::new();
    for start in memmem::find_iter(bytes, b"<rdf:RDF").take(MAX_PACKETS) {
        let packet = &bytes[start..];
        let packet = &packet[..memmem::find(packet, b"</rdf:RDF>").unwrap_or(packet.len())];
        each_property(&String::from_utf8_lossy(packet), |name, value| {
            match HIERARCHIES.iter().find(|(list, _)| *list == name) {
                _ if keywords.len().max(values.len()) >= MAX_ITEMS => {}
                Some((_, separator)) => keywords.extend(value.rsplit(*separator).next().map(str::to_owned)),
                None if name == "dc:subject" => keywords.push(value),
                None => drop(values.entry(name.to_owned()).or_insert(value)),
            }
        });
    }
    let long = |name: &str| values.get(name).map(String::as_str);
    let get = |name: &str| long(name).filter(|text| text.len() <= MAX_TEXT_BYTES);
    // -1 is "rejected", and 0 "not rated".
    let rating = get("xmp:Rating")
        .or_else(|| get("xap:Rating"))
        .and_then(|text| text.parse::<f64>().ok());
    // "48,8.4N" by the standard. Apple Photos writes "48.14", and the direction in a property of its own.
    let angle = |name| {
        let numbers = get(name)?.trim_end_matches(char::is_alphabetic);
        let direction = Some(&get(name)?[numbers.len()..]).filter(|own| !own.is_empty());
        let parts = numbers.split(',').map_while(|part| part.trim().parse().ok());
        degrees(
            parts,
            direction.or_else(|| get(&format!("{name}Ref"))).unwrap_or_default(),
        )
    };
    let mut facts = named([
        ("camera", camera(get("tiff:Make"), get("tiff:Model"))),
        (
            "software",
            get("xmp:CreatorTool")
                .or_else(|| get("xap:CreatorTool"))
                .map(Into::into),
        ),
        (
            "rating",
            rating
                .filter(|stars| (-1.0..=5.0).contains(stars))
                .map(|stars| (stars.round() as i64).into()),
        ),
    ]);
    let first = |names: &[&str]| names.iter().find_map(|name| time(get(name)?));
    facts.extend(taken(first(&TAKEN), first(&CREATED)));
    facts.extend(words(long("dc:title"), long("dc:description"), keywords));
    facts.extend(place(angle("exif:GPSLatitude"), angle("exif:GPSLongitude")));
    facts
}

/// Calls `each` with the name and the text of each property, and of each item of a list. The prefixes of names could be chosen
/// freely, but all programs write the usual ones.
fn each_property(packet: &str, mut each: impl FnMut(&str, String)) {
    let mut tell = |name: &[u8], text: &[u8]| {
        if let (Ok(name), Ok(Ok(text))) = (
            str::from_utf8(name),
            str::from_utf8(text).map(|text| unescape(text.trim())),
        ) && !text.is_empty()
        {
            each(name, text.into_owned());
        }
    };
    // The property that is open, and where the content of the innermost element begins.
    let (mut reader, mut property, mut content) = (Reader::from_str(packet), Vec::new(), None);
    loop {
        let before = reader.buffer_position() as usize;
        match reader.read_event() {
            Ok(Event::Start(element) | Event::Empty(element)) => {
                element
                    .attributes()
                    .with_checks(false)
                    .flatten()
                    .for_each(|one| tell(one.key.as_ref(), &one.value));
                if !element.name().as_ref().starts_with(b"rdf:") {
                    property = element.name().as_ref().to_vec();
                }
                content = Some(reader.buffer_position() as usize);
            }
            Ok(Event::End(_)) => {
                tell(
                    &property,
                    content
                        .take()
                        .and_then(|start| packet.as_bytes().get(start..before))
                        .unwrap_or_default(),
                );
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
        (0..packet.len()).for_each(|end| drop(read_xmp(&packet[..end])));
    }

    #[test]
    fn a_direction_may_stand_apart_and_a_keyword_below_others() {
        let packet = br#"<rdf:RDF><rdf:Description exif:GPSLatitude="40.75" exif:GPSLatitudeRef="N" exif:GPSLongitude="73.5"
            exif:GPSLongitudeRef="W"><lr:hierarchicalSubject><rdf:li>Places|New York</rdf:li></lr:hierarchicalSubject>"#;
        let expected =
            json!({ "keywords": ["New York"], "has_place": true, "place.latitude": 40.75, "place.longitude": -73.5 });
        assert_eq!(json!(parse_xmp(packet)), expected);
    }
}
