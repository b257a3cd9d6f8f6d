//! Reads keywords, rating, time, camera and place from XMP. ISO 16684-1.

use std::collections::HashMap;

use memchr::memmem;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

use super::{Facts, MAX_TEXT_BYTES, camera, degrees, named, place, time};

const TIMES: [&str; 4] = ["exif:DateTimeOriginal", "photoshop:DateCreated", "xmp:CreateDate", "xap:CreateDate"];
const MAX_PACKETS: usize = 16;
const MAX_KEYWORDS: usize = 64;

/// Reads the XMP packets that are somewhere in `bytes`. Of several, the first one wins. Damaged parts are ignored.
pub fn read_xmp(bytes: &[u8]) -> Facts {
    let (mut values, mut keywords) = (HashMap::new(), Vec::new());
    for start in memmem::find_iter(bytes, b"<rdf:RDF").take(MAX_PACKETS) {
        let packet = &bytes[start..];
        let packet = &packet[..memmem::find(packet, b"</rdf:RDF>").unwrap_or(packet.len())];
        each_property(&String::from_utf8_lossy(packet), |name, value| match name {
            "dc:subject" if keywords.len() < MAX_KEYWORDS && !keywords.contains(&value) => keywords.push(value),
            _ => drop(values.entry(name.to_owned()).or_insert(value)),
        });
    }
    let get = |name: &str| values.get(name).map(String::as_str);
    // -1 is "rejected", and 0 "not rated".
    let rating = get("xmp:Rating").or_else(|| get("xap:Rating")).and_then(|text| text.parse::<f64>().ok());
    // "48,8.4N"
    let angle = |name| {
        let (numbers, direction) = get(name)?.split_at_checked(get(name)?.len().checked_sub(1)?)?;
        degrees(numbers.split(',').map_while(|part| part.parse().ok()), direction)
    };
    let mut facts = named([
        ("taken", TIMES.iter().find_map(|name| time(get(name)?))),
        ("camera", camera(get("tiff:Make"), get("tiff:Model"))),
        ("rating", rating.filter(|stars| (-1.0..=5.0).contains(stars)).map(|stars| (stars.round() as i64).into())),
        ("keywords", (!keywords.is_empty()).then(|| keywords.into())),
    ]);
    facts.extend(place(angle("exif:GPSLatitude"), angle("exif:GPSLongitude")));
    facts
}

/// Calls `each` with the name and the text of each property, and of each item of a list. The prefixes of names could be chosen
/// freely, but all programs write the usual ones.
fn each_property(packet: &str, mut each: impl FnMut(&str, String)) {
    let mut tell = |name: &[u8], text: &[u8]| {
        if let (Ok(name), Ok(Ok(text))) = (str::from_utf8(name), str::from_utf8(text).map(|text| unescape(text.trim())))
            && (1..=MAX_TEXT_BYTES).contains(&text.len())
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
                element.attributes().with_checks(false).flatten().for_each(|one| tell(one.key.as_ref(), &one.value));
                if !element.name().as_ref().starts_with(b"rdf:") {
                    property = element.name().as_ref().to_vec();
                }
                content = Some(reader.buffer_position() as usize);
            }
            Ok(Event::End(_)) => {
                tell(
                    &property,
                    content.take().and_then(|start| packet.as_bytes().get(start..before)).unwrap_or_default(),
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
            "place.latitude": -48.5, "place.longitude": 11.25 });
        assert_eq!(json!(read_xmp(packet)), expected);
        (0..packet.len()).for_each(|end| drop(read_xmp(&packet[..end])));
    }
}
