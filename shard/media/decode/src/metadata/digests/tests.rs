use omma_media::metadata::DIGESTS_ATTRIBUTE;
use proptest::prelude::*;

use super::*;
use crate::decoders::tiff_directory::tests::tiff;
use crate::metadata::exif::{EXIF_DIRECTORY, GPS_DIRECTORY};

/// The bytes and the format of a file. Only its container is valid.
type TestFile = (Vec<u8>, Format);

fn digests((bytes, format): &TestFile) -> Vec<String> {
    let items = digest_file(bytes, *format).remove(DIGESTS_ATTRIBUTE);
    items.map_or_else(Vec::new, |items| serde_json::from_value(items).unwrap())
}

/// A JPEG with one segment after a scan, where parsers of the header do not look.
fn jpeg(marker: u8, content: &[u8]) -> TestFile {
    let start = b"\xFF\xD8\xFF\xDA\0\x02\x01\xFF\x00\x02\xFF\xD0\x03";
    let length = (content.len() as u16 + 2).to_be_bytes();
    (
        [&start[..], &[0xFF, marker], &length, content, b"\xFF\xD9"].concat(),
        Format::Jpeg,
    )
}

fn png(kind: &[u8], content: &[u8]) -> TestFile {
    let length = (content.len() as u32).to_be_bytes();
    (
        [&b"\x89PNG\r\n\x1A\n"[..], &length, kind, content, &[0; 4]].concat(),
        Format::Png,
    )
}

fn webp(kind: &[u8], content: &[u8]) -> TestFile {
    let length = (content.len() as u32).to_le_bytes();
    let padding = vec![0; content.len() % 2];
    (
        [&b"RIFF\0\0\0\0WEBP"[..], kind, &length, content, &padding].concat(),
        Format::WebP,
    )
}

fn with_trailer((bytes, format): TestFile, trailer: &[u8]) -> TestFile {
    ([&bytes[..], trailer].concat(), format)
}

/// Embeds XMP properties in each format.
fn with_xmp(attributes: &str, elements: &str) -> [TestFile; 3] {
    let packet = format!(
        "<?xpacket begin='\u{feff}'?><x:xmpmeta xmlns:x='adobe:ns:meta/'><rdf:RDF>\n \
         <rdf:Description rdf:about='' {attributes}>{elements}</rdf:Description></rdf:RDF></x:xmpmeta> <?xpacket end='w'?>"
    );
    [
        jpeg(0xE1, &[JPEG_XMP_PREFIX, packet.as_bytes()].concat()),
        png(b"iTXt", &[PNG_XMP_PREFIX, packet.as_bytes()].concat()),
        webp(b"XMP ", packet.as_bytes()),
    ]
}

/// Embeds an Exif block in each format.
fn with_exif(block: &[u8]) -> [TestFile; 4] {
    [
        jpeg(0xE1, &[EXIF_PREFIX, block].concat()),
        png(b"eXIf", block),
        webp(b"EXIF", block),
        (block.to_vec(), Format::Tiff),
    ]
}

/// Returns files that each contain `value` in another place, and nowhere else.
fn files_containing(value: u32) -> Vec<TestFile> {
    let text = format!("v{value}");
    let bytes = text.as_bytes();
    let many_keywords = "<rdf:li>keyword</rdf:li>".repeat(100);
    let many_properties: String = (0..40).map(|n| format!("<my:Property{n}>1</my:Property{n}>")).collect();

    let mut files = Vec::new();
    for elements in [
        format!(
            "<dc:description><rdf:Alt><rdf:li>Mill</rdf:li><rdf:li xml:lang='de'>{text}</rdf:li></rdf:Alt></dc:description>"
        ),
        format!("<dc:title><rdf:Alt><rdf:li xml:lang='{text}'>Mill</rdf:li></rdf:Alt></dc:title>"),
        format!("<dc:description>{}{text}</dc:description>", "long ".repeat(500)),
        format!("<dc:subject><rdf:Bag>{many_keywords}<rdf:li>{text}</rdf:li></rdf:Bag></dc:subject>"),
        format!("<dc:title>First</dc:title><dc:title>{text}</dc:title>"),
        format!("<dc:rights><![CDATA[A & {text}]]></dc:rights>"),
        format!("<cc:license rdf:resource='{text}'/>"),
        format!("<tiff:Artist>{text}</tiff:Artist>"),
        format!("{many_properties}<my:Last>{text}</my:Last>"),
        format!("<!-- {text} -->"),
        format!("</mismatched><dc:title>{text}</dc:title>"),
    ] {
        files.extend(with_xmp("", &elements));
    }
    for property in [
        "xap:Label",
        "xmp:Marked",
        "exif:GPSAltitude",
        "aux:Lens",
        "MicrosoftPhoto:Rating",
    ] {
        files.extend(with_xmp(&format!("{property}='{text}'"), ""));
    }

    for tag in [269, 270, 0x9C9C, 0xA434, 0xC000] {
        let block = tiff(&[], &[&[(tag, value)]]);
        files.extend(with_exif(&block));
        for pointer in [EXIF_DIRECTORY, GPS_DIRECTORY] {
            // The directory of `block` becomes the data of the outer block, at offset 8.
            files.extend(with_exif(&tiff(&block[8..], &[&[(pointer, 8)]])));
        }
    }
    files.extend(with_exif(&tiff(&[], &[&[(270, 1), (270, value)]])));
    files.extend(with_exif(bytes));

    files.extend([0xE0, 0xE1, 0xE2, 0xEB, 0xED, 0xFE].map(|marker| jpeg(marker, bytes)));
    files.extend([b"tEXt", b"zTXt", b"caBX"].map(|kind| png(kind, &[b"Comment\0", bytes].concat())));
    files.push(webp(b"PSAI", bytes));
    files.extend([jpeg(0xDB, b""), png(b"IEND", b""), webp(b"VP8 ", b"")].map(|file| with_trailer(file, bytes)));
    files.extend([Format::Gif, Format::Heic, Format::Avif, Format::JpegXl].map(|format| (bytes.to_vec(), format)));
    files
}

#[test]
fn a_change_anywhere_in_the_metadata_changes_a_digest() {
    for (copy, kept) in files_containing(7).iter().zip(&files_containing(8)) {
        let kept_digests = digests(kept);
        let is_noticed = digests(copy).iter().any(|digest| !kept_digests.contains(digest));
        assert!(is_noticed, "{}", copy.0.escape_ascii());
    }
}

#[test]
fn fields_that_describe_the_encoding_have_no_digest() {
    let history = "<xmpMM:History><rdf:Seq><rdf:li stEvt:action='saved'/></rdf:Seq></xmpMM:History>";
    let mut files = vec![
        jpeg(0xE0, b"JFIF\0\x01\x01"),
        png(b"tEXt", b"Software\0X"),
        webp(b"ICCP", b"odd"),
    ];
    files.extend(with_xmp("xmp:ModifyDate='2020' tiff:ImageWidth='9'", history));
    files.extend(with_exif(&tiff(&[], &[&[(256, 9), (274, 1), (305, 0)]])));

    for file in files {
        assert_eq!(digests(&file), [""; 0], "{}", file.0.escape_ascii());
    }
}

#[test]
fn a_file_with_more_properties_has_all_digests_of_one_with_fewer() {
    let caption = "<dc:description>Mill</dc:description>";
    let [copy, ..] = with_xmp("", caption);
    let [_, kept, _] = with_xmp("xmp:Rating='5'", &format!("<dc:title>A</dc:title>\n  {caption}\n"));

    let copy_digests = digests(&copy);
    assert!(
        copy_digests.len() == 1 && copy_digests[0].starts_with("caption="),
        "{copy_digests:?}"
    );
    assert!(digests(&kept).contains(&copy_digests[0]));
}

proptest! {
    #[test]
    fn damaged_files_cause_no_panic(index: prop::sample::Index, position: prop::sample::Index, byte: u8) {
        let (mut bytes, format) = index.get(&files_containing(7)).clone();
        let position = position.index(bytes.len());

        digest_file(&bytes[..position], format);
        bytes[position] = byte;
        digest_file(&bytes, format);
    }
}
