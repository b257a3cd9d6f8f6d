//! Reads attributes from a file: a table with a header, or JSON Lines.

mod cells;
mod column;
mod columns;
mod json_lines;
mod odd_values;
mod table;
mod text;
mod units;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use icu_normalizer::ComposingNormalizerBorrowed;
use omma_client::proto::AttributeValue;
use omma_client::proto::attribute_value::Kind;
use omma_common::limits::MAX_ATTRIBUTES;

use crate::sources::left_out::Examples;
use crate::sources::picture_file::PictureFile;
use cells::Type;
pub use column::read_column;

/// Shown by `omma index --help`.
pub(crate) const FORMAT: &str = "\
Attributes from a file (--attributes):
  .csv, .tsv, .txt   A header line, then one line per picture. Columns are separated by commas, semicolons or tabs, in UTF-8,
                     UTF-16 or Windows-1252, as spreadsheets save them. The column \"id\" or \"file\" has the picture's path,
                     or else the first one with names of pictures.
  .jsonl             One JSON object per line, with an \"id\".
  The type of a column follows from all its cells, and is printed. JSON values keep their types. A name can set the type:
  \"price:float\", \"taken:timestamp\". Types are string, integer, float, bool, timestamp and strings (separated by ';').
  Times without a time zone are in UTC. Numbers with leading zeros (00417) are strings. A unit (5,99 €) is left off if all
  cells have it. Empty cells, n/a, NaN, null and - are ignored. Cells that do not have the type that the name says are left
  out and counted. An image keeps the attributes that it has already, unless the file sets them.";

/// The attributes of one image, by name.
pub type Attributes = BTreeMap<String, AttributeValue>;
/// Attributes by the id of a picture or video.
pub type AttributesById = HashMap<String, Attributes>;

/// Columns that are text whatever their cells look like, each with the reason. A name may still say another type.
pub(crate) type AsText = BTreeMap<String, String>;

/// Contents of a file with attributes.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct Table {
    /// The file's names for the pictures, each with its attributes, in the order of the file.
    named: Vec<(String, Attributes)>,
    /// One sentence on how the file was read.
    pub(crate) understood: Option<String>,
    /// Values that were left out because they do not have the type that their name says.
    pub(crate) odd: Examples,
    /// The explanation of the first value in `odd` of each attribute.
    first_odd_values: BTreeMap<String, String>,
}

/// Attributes of a table's pictures.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Matched {
    pub(crate) given: AttributesById,
    /// Names that match no file.
    pub(crate) unknown: Vec<String>,
    /// Names of pictures that were there before with other values.
    pub(crate) repeated: Examples,
}

/// Reads a file; blocks. An error is a whole sentence with the file's name and the line.
pub(crate) fn read(path: &Path, as_text: &AsText) -> Result<Table, String> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|e| format!("cannot read {name}: {e}"))?;
    let extension = path.extension().and_then(|e| e.to_str()).map(str::to_ascii_lowercase);
    let parse: fn(&str, &AsText) -> Result<Table, String> = match extension.as_deref() {
        Some("csv" | "tsv" | "tab" | "txt") => table::parse,
        Some("jsonl" | "ndjson") => json_lines::parse,
        Some("xlsx" | "xls" | "ods" | "numbers") => {
            return Err(format!("{name} is a workbook: save the sheet as CSV (UTF-8)"));
        }
        _ => return Err(format!("{name}: its name must end in .csv, .tsv, .txt or .jsonl")),
    };
    let table = text::decode(bytes).and_then(|(text, is_western)| {
        let mut table = parse(&text, as_text)?;
        if let Some(understood) = table.understood.as_mut().filter(|_| is_western) {
            understood.insert_str(0, "letters beyond ASCII as in Windows-1252; ");
        }
        Ok(table)
    });
    table.map_err(|why: String| format!("{name}: {why}"))
}

impl Table {
    /// Checks that every value of the collection's expiry attribute is a time. Otherwise its image would never expire.
    ///
    /// # Errors
    /// Describes the first value that is not a time, including one that was left out for having the wrong type.
    pub(crate) fn check_expiry_times(&self, attribute: &str) -> Result<(), String> {
        let other_type = self.named.iter().find_map(|(name, attributes)| {
            let value = attributes.get(attribute)?;
            let is_time = matches!(value.kind, Some(Kind::TimestampValue(_)));
            (!is_time).then(|| format!("the value for {name} was read as {}", type_name(value)))
        });
        let Some(problem) = self.first_odd_values.get(attribute).cloned().or(other_type) else {
            return Ok(());
        };

        Err(format!(
            "{attribute} is the collection's expiry attribute and must be a time, but {problem}: call it \
             \"{attribute}:timestamp\", and write each value as 2030-01-31T12:00:00Z, or leave it empty if the image never expires"
        ))
    }

    /// The first value of each attribute.
    pub(crate) fn examples(&self) -> BTreeMap<&str, &AttributeValue> {
        let mut examples = BTreeMap::new();
        for (name, value) in self.named.iter().flat_map(|(_, attributes)| attributes) {
            examples.entry(name.as_str()).or_insert(value);
        }
        examples
    }

    /// Matches the names in the file with `files`. A name is a path within the folder, an id, or another path to the
    /// file, with '/' or '\'. Its extension may be missing and its case may differ, if that leaves one file. If a
    /// picture is there several times, the last value of an attribute counts.
    pub(crate) fn for_files(self, files: &[PictureFile]) -> Matched {
        let by_name: HashMap<PathBuf, &PictureFile> = files.iter().map(|file| (file.name.clone(), file)).collect();
        // A Mac may write "é" as two characters where the table has one, or the other way round.
        let composed = files
            .iter()
            .flat_map(|file| [(compose(&file.name.to_string_lossy()), file), (compose(&file.id), file)]);
        let by_composed: HashMap<String, &PictureFile> = composed.collect();
        let mut by_likeness = HashMap::<String, Option<&PictureFile>>::new();
        for file in files {
            for name in [file.name.clone(), file.name.with_extension(""), file.id.clone().into()] {
                let same = by_likeness
                    .entry(compose(&name.to_string_lossy()).to_lowercase())
                    .or_insert(Some(file));
                *same = same.filter(|same| same.id == file.id);
            }
        }
        let by_id: HashMap<&str, &PictureFile> = files.iter().map(|file| (file.id.as_str(), file)).collect();
        let by_path: HashMap<&Path, &PictureFile> = files.iter().map(|file| (file.path.as_path(), file)).collect();
        let find = |name: &str| {
            let named = |name: &str| {
                by_name
                    .get(Path::new(name.trim_start_matches("./")))
                    .or_else(|| by_id.get(name))
            };
            let picture_file = named(name).or_else(|| named(&name.replace('\\', "/")));
            let composed = || by_composed.get(compose(&name.replace('\\', "/")).trim_start_matches("./"));
            let picture_file = picture_file.or_else(composed);
            let picture_file = picture_file
                .or_else(|| by_path.get(Path::new(name).canonicalize().ok()?.as_path()))
                .copied();
            let likeness = || compose(name.replace('\\', "/").trim_start_matches("./")).to_lowercase();
            picture_file.or_else(|| *by_likeness.get(&likeness())?)
        };
        let mut matched = Matched::default();
        for (name, attributes) in self.named {
            let Some(file) = find(&name) else {
                matched.unknown.push(name);
                continue;
            };
            let before = matched.given.entry(file.id.clone()).or_default();
            if attributes
                .iter()
                .any(|(attribute, value)| before.get(attribute).is_some_and(|old| old != value))
            {
                matched.repeated.add(&name);
            }
            before.extend(attributes);
        }
        matched.unknown.sort_unstable();
        matched.unknown.dedup();
        matched
    }
}

/// Unicode's composed form (NFC).
fn compose(text: &str) -> String {
    ComposingNormalizerBorrowed::new_nfc().normalize(text).into_owned()
}

/// Name of a value's type, as it may stand in a column's name.
pub(crate) fn type_name(value: &AttributeValue) -> &'static str {
    let kind = match &value.kind {
        Some(Kind::IntegerValue(_)) => Type::Integer,
        Some(Kind::FloatValue(_)) => Type::Float,
        Some(Kind::BoolValue(_)) => Type::Bool,
        Some(Kind::TimestampValue(_)) => Type::Timestamp,
        Some(Kind::StringListValue(_)) => Type::Strings,
        Some(Kind::StringValue(_)) | None => Type::String,
    };
    kind.name()
}

/// Splits a column's name such as "price:float" into name and type.
fn split_name(name: &str) -> (&str, Option<Type>) {
    let typed = name
        .rsplit_once(':')
        .and_then(|(name, last)| Some((name, Some(Type::named(last)?))));
    typed.unwrap_or((name, None))
}

fn keep(named: &mut Vec<(String, Attributes)>, id: &str, attributes: Attributes, line: usize) -> Result<(), String> {
    if attributes.len() > MAX_ATTRIBUTES {
        let n = attributes.len();
        return Err(format!(
            "line {line}: {n} attributes; an image may have {MAX_ATTRIBUTES}: leave some columns out"
        ));
    }
    named.push((id.to_owned(), attributes));
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::integer;

    use super::*;

    #[test]
    fn every_value_of_the_expiry_attribute_must_be_a_time() {
        let time = "2030-01-31T12:00:00Z";
        for header in ["until", "until:timestamp"] {
            let csv = |cell: &str| {
                table::parse(&format!("id,{header}\na.jpg,{time}\nb.jpg,{cell}\n"), &AsText::new()).unwrap()
            };
            for cell in [time, ""] {
                assert_eq!(csv(cell).check_expiry_times("until"), Ok(()), "{header} {cell}");
            }

            for cell in ["soon", "true", "2030-13-45"] {
                let line = |id: &str, value: &str| format!(r#"{{"id": "{id}", "{header}": "{value}"}}"#);
                let lines = [line("a.jpg", time), line("b.jpg", cell)].join("\n");

                for table in [csv(cell), json_lines::parse(&lines, &AsText::new()).unwrap()] {
                    assert!(table.check_expiry_times("until").is_err(), "{header} {cell}");
                    assert_eq!(table.check_expiry_times("other"), Ok(()));
                }
            }
        }
    }

    #[test]
    fn pictures_may_be_named_in_several_ways() {
        let picture_file = |id: &str, name: &str| PictureFile {
            id: id.into(),
            name: name.into(),
            ..PictureFile::default()
        };
        let files = [
            picture_file("p/a.jpg", "a.jpg"),
            picture_file("~1/b.jpg", "sub/b.jpg"),
            picture_file("p/c.jpg", "c.jpg"),
        ];
        let attributes = |n| Attributes::from([("n".to_owned(), integer(n))]);
        let names = ["./a.jpg", "sub\\b.jpg", "p/c.jpg", "d.jpg"];
        let named = names
            .iter()
            .zip(1..)
            .map(|(name, n)| ((*name).to_owned(), attributes(n)))
            .collect();
        let matched = Table {
            named,
            ..Table::default()
        }
        .for_files(&files);
        let expected = [("p/a.jpg", 1), ("~1/b.jpg", 2), ("p/c.jpg", 3)];
        assert_eq!(
            matched.given,
            expected.map(|(id, n)| (id.to_owned(), attributes(n))).into()
        );
        assert_eq!((matched.unknown, matched.repeated.count), (vec!["d.jpg".into()], 0));
        // Two names of one picture: the last row counts.
        let named = [("a.jpg", 1), ("./a.jpg", 2)]
            .map(|(name, n)| (name.to_owned(), attributes(n)))
            .into();
        let matched = Table {
            named,
            ..Table::default()
        }
        .for_files(&files);
        assert_eq!(
            (&matched.given["p/a.jpg"], matched.repeated.example.as_str()),
            (&attributes(2), "./a.jpg")
        );
    }

    #[test]
    fn names_may_differ_in_case_and_lack_the_extension() {
        let names = ["A.JPG", "sub/1163.jpg", "b.jpg", "b.png", "c.jpg", "C.jpg"];
        let files = names.map(|name| PictureFile {
            id: name.into(),
            name: name.into(),
            ..PictureFile::default()
        });
        let rows = ["a.jpg", "Sub\\1163", "b", "B.PNG", "c.JPG"].map(|name| (name.to_owned(), Attributes::new()));
        let matched = Table {
            named: rows.into(),
            ..Table::default()
        }
        .for_files(&files);
        let mut ids: Vec<_> = matched.given.into_keys().collect();
        ids.sort_unstable();
        assert_eq!(
            (ids, matched.unknown),
            (
                vec!["A.JPG".into(), "b.png".into(), "sub/1163.jpg".into()],
                vec!["b".into(), "c.JPG".into()]
            )
        );
    }

    #[test]
    fn accents_match_however_they_are_written() {
        let composed = "\u{dc}bung/caf\u{e9}.jpg";
        let decomposed = "U\u{308}bung/cafe\u{301}.jpg";
        for (file, row) in [
            (composed, decomposed),
            (decomposed, composed),
            (decomposed, ".\\\u{dc}bung\\caf\u{e9}.jpg"),
        ] {
            let files = [PictureFile {
                id: file.into(),
                name: file.into(),
                ..PictureFile::default()
            }];
            let table = Table {
                named: [(row.to_owned(), Attributes::new())].into(),
                ..Table::default()
            };
            let matched = table.for_files(&files);
            assert!(
                matched.given.contains_key(file) && matched.unknown.is_empty(),
                "{row:?}"
            );
        }
    }

    #[test]
    fn unsupported_files_are_refused_with_a_hint() {
        let read = |path: &Path| read(path, &AsText::new());
        assert!(
            read(Path::new("/no/such/file.csv"))
                .unwrap_err()
                .contains("/no/such/file.csv")
        );
        let folder = tempfile::tempdir().unwrap();
        for (name, says) in [("a.xlsx", "save the sheet as CSV"), ("a.doc", "must end in .csv")] {
            let path = folder.path().join(name);
            std::fs::write(&path, "x").unwrap();
            assert!(read(&path).unwrap_err().contains(says));
        }
    }
}
