//! Reads the attributes (key-value pairs) to store with each image from a file: a table with a header, or JSON Lines.

mod cells;
mod column;
mod columns;
mod invalid_values;
mod json_lines;
mod table;
mod text;
mod units;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use icu_normalizer::ComposingNormalizerBorrowed;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{self, AttributeDeclaration, AttributeValue};
use omma_common::attribute_types::convert;
use omma_common::file_attributes::Attributes;
use omma_common::limits::MAX_ATTRIBUTES;

use crate::encoding;
use crate::sources::listing::SourceFile;
use crate::sources::skipped::CountWithExample;
pub(crate) use cells::AttributeType;
pub use column::read_column;

/// Shown by `omma index --help`.
pub(crate) const FORMAT_HELP: &str = "\
Attributes from a file (--attributes):
  .csv, .tsv, .txt   A header line, then one line per image. Columns are separated by commas, semicolons or tabs. The
                     encoding is UTF-8, UTF-16 or Windows-1252. The image's path is in the column \"id\" or \"file\",
                     or else in the first column that contains image file names.
  .jsonl             One JSON object per line, with an \"id\".
  Column types are inferred from all cells, and printed. JSON values keep their types. To declare a type, append it to
  the name: \"price:float\", \"taken:timestamp\". The types are string, integer, float, bool, timestamp, and the lists
  strings and numbers (separated by ';'). Types that the collection declares also apply. Times without a time zone are
  in UTC. Numbers with leading zeros (00417) are strings. A unit (5,99 €) is removed if all cells have it. Empty cells,
  n/a, NaN, null and - are ignored. Cells that do not match the declared type are skipped and counted. Images keep
  existing attributes that the file does not set.";

/// Attributes by the ID of an image or video.
pub type AttributesById = HashMap<String, Attributes>;

/// A column's type that comes from the collection instead of being inferred. A type that is declared in the header, as
/// in "price:float", takes precedence.
pub(crate) struct ColumnType {
    pub(crate) value_type: AttributeType,
    /// Explains to the user why the column has this type.
    pub(crate) reason: String,
}

/// The types that come from the collection, by column name.
pub(crate) type ColumnTypes = BTreeMap<String, ColumnType>;

/// Returns the column types that follow from a collection's declarations.
pub(crate) fn declared_column_types(declarations: &[AttributeDeclaration]) -> ColumnTypes {
    let mut column_types = ColumnTypes::new();
    for declaration in declarations {
        let value_type = match declaration.r#type() {
            proto::AttributeType::String => AttributeType::String,
            proto::AttributeType::Float => AttributeType::Float,
            proto::AttributeType::Timestamp => AttributeType::Timestamp,
            // Integers and booleans are inferred and then converted, which also accepts cells such as 9.0 and 1.
            _ => continue,
        };
        let reason = "as the collection declares".to_owned();
        column_types.insert(declaration.attribute.clone(), ColumnType { value_type, reason });
    }
    column_types
}

/// The content of an attribute file.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct AttributeTable {
    /// The file name and attributes in each row, in order.
    rows: Vec<(String, Attributes)>,
    /// A description of how the file was parsed, for the user.
    pub(crate) summary: Option<String>,
    /// Values that were skipped because they do not match their declared type.
    pub(crate) invalid_values: CountWithExample,
    /// The error message for the first invalid value of each attribute.
    first_errors: BTreeMap<String, String>,
}

/// The result of matching a table's rows with files.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct MatchedRows {
    pub(crate) user_attributes: AttributesById,
    /// File names in the table that match none of the image files.
    pub(crate) unmatched_names: Vec<String>,
    /// Rows that contradict an earlier row for the same file. The example is the file name in such a row.
    pub(crate) conflicting_rows: CountWithExample,
}

/// Reads an attribute file. Error messages include the file name and the line. Performs blocking I/O.
pub(crate) fn read(path: &Path, column_types: &ColumnTypes) -> Result<AttributeTable, String> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|e| format!("cannot read {name}: {e}"))?;
    let extension = path.extension().and_then(|e| e.to_str()).map(str::to_ascii_lowercase);
    let parse: fn(&str, &ColumnTypes) -> Result<AttributeTable, String> = match extension.as_deref() {
        Some("csv" | "tsv" | "tab" | "txt") => table::parse,
        Some("jsonl" | "ndjson") => json_lines::parse,
        Some("xlsx" | "xls" | "ods" | "numbers") => {
            return Err(format!("{name} is a workbook: save the sheet as CSV (UTF-8)"));
        }
        _ => return Err(format!("{name}: its name must end in .csv, .tsv, .txt or .jsonl")),
    };

    let table = encoding::decode(bytes).and_then(|(text, is_windows_1252)| {
        let mut table = parse(&text, column_types)?;
        if is_windows_1252 && let Some(summary) = &mut table.summary {
            summary.insert_str(0, "decoded as Windows-1252; ");
        }
        Ok(table)
    });
    table.map_err(|reason: String| format!("{name}: {reason}"))
}

impl AttributeTable {
    /// Converts the values as the server does, so that they can be compared with stored ones. Values that the server
    /// would reject are skipped and counted.
    pub(crate) fn convert_to_declared_types(&mut self, declarations: &[AttributeDeclaration]) {
        for (file_name, attributes) in &mut self.rows {
            for declaration in declarations {
                let Some((name, value)) = attributes.remove_entry(&declaration.attribute) else {
                    continue;
                };
                match convert(&value, declaration.r#type()) {
                    Ok(converted) => {
                        attributes.insert(name, converted);
                    }
                    Err(problem) => {
                        let message = format!("{name} of {file_name} {problem}");
                        self.invalid_values.add(&message);
                        self.first_errors.entry(name).or_insert(message);
                    }
                }
            }
        }
    }

    /// Checks that every value of `attribute` is a timestamp. `attribute` is the collection's expiry attribute, which
    /// holds the time at which an image is deleted. An image with a value of another type would never expire.
    ///
    /// # Errors
    /// Describes the first value that is not a time, including one that was left out for having the wrong type.
    pub(crate) fn check_expiry_times(&self, attribute: &str) -> Result<(), String> {
        let wrong_type_error = self.rows.iter().find_map(|(name, attributes)| {
            let value = attributes.get(attribute)?;
            let is_time = matches!(value.kind, Some(Kind::TimestampValue(_)));
            (!is_time).then(|| format!("the value for {name} was read as {}", type_name(value)))
        });
        let Some(problem) = self.first_errors.get(attribute).cloned().or(wrong_type_error) else {
            return Ok(());
        };

        Err(format!(
            "{attribute} is the collection's expiry attribute and must be a time, but {problem}: call it \
             \"{attribute}:timestamp\", and write each value as 2030-01-31T12:00:00Z, or leave it empty if the image \
             never expires"
        ))
    }

    /// Returns the first value of each attribute.
    pub(crate) fn example_values(&self) -> BTreeMap<&str, &AttributeValue> {
        let mut examples = BTreeMap::new();
        for (name, value) in self.rows.iter().flat_map(|(_, attributes)| attributes) {
            examples.entry(name.as_str()).or_insert(value);
        }
        examples
    }

    /// Matches the rows with `files`. A row may identify a file by its ID, by its path within the folder, or by a path
    /// that resolves to it, with '/' or '\' as the separator. It may omit the extension or differ in case, if that is
    /// unambiguous. If several rows set the same attribute of an image, the last one wins.
    pub(crate) fn match_files(self, files: &[SourceFile]) -> MatchedRows {
        let by_name: HashMap<PathBuf, &SourceFile> = files.iter().map(|file| (file.name.clone(), file)).collect();
        // Normalize Unicode, because macOS may store "é" as two code points where the table has one, or vice versa.
        let normalized_names = files
            .iter()
            .flat_map(|file| [(to_nfc(&file.name.to_string_lossy()), file), (to_nfc(&file.id), file)]);
        let by_normalized_name: HashMap<String, &SourceFile> = normalized_names.collect();
        // Files by lowercase name, with and without the extension. `None` marks a name that matches several files.
        let mut by_loose_name = HashMap::<String, Option<&SourceFile>>::new();
        for file in files {
            for name in [file.name.clone(), file.name.with_extension(""), file.id.clone().into()] {
                let unique_file = by_loose_name
                    .entry(to_nfc(&name.to_string_lossy()).to_lowercase())
                    .or_insert(Some(file));
                if unique_file.is_some_and(|earlier_file| earlier_file.id != file.id) {
                    *unique_file = None;
                }
            }
        }
        let by_id: HashMap<&str, &SourceFile> = files.iter().map(|file| (file.id.as_str(), file)).collect();
        let by_path: HashMap<&Path, &SourceFile> = files.iter().map(|file| (file.path.as_path(), file)).collect();

        // Tries the strictest match first: the exact name or ID, its normalized form, the path that it resolves to, and
        // finally the name regardless of case and extension.
        let find_file = |name: &str| {
            let find_exact = |name: &str| {
                by_name
                    .get(Path::new(name.trim_start_matches("./")))
                    .or_else(|| by_id.get(name))
            };
            let source_file = find_exact(name).or_else(|| find_exact(&name.replace('\\', "/")));
            let find_normalized = || by_normalized_name.get(to_nfc(&name.replace('\\', "/")).trim_start_matches("./"));
            let source_file = source_file.or_else(find_normalized);
            let source_file = source_file
                .or_else(|| by_path.get(Path::new(name).canonicalize().ok()?.as_path()))
                .copied();
            let loose_name = || to_nfc(name.replace('\\', "/").trim_start_matches("./")).to_lowercase();
            source_file.or_else(|| *by_loose_name.get(&loose_name())?)
        };

        let mut matched = MatchedRows::default();
        for (name, attributes) in self.rows {
            let Some(file) = find_file(&name) else {
                matched.unmatched_names.push(name);
                continue;
            };
            let image_attributes = matched.user_attributes.entry(file.id.clone()).or_default();
            if attributes
                .iter()
                .any(|(attribute, value)| image_attributes.get(attribute).is_some_and(|old| old != value))
            {
                matched.conflicting_rows.add(&name);
            }
            image_attributes.extend(attributes);
        }
        matched.unmatched_names.sort_unstable();
        matched.unmatched_names.dedup();
        matched
    }
}

/// Normalizes text to Unicode NFC.
fn to_nfc(text: &str) -> String {
    ComposingNormalizerBorrowed::new_nfc().normalize(text).into_owned()
}

/// Returns the name of a value's type, as used in column headers.
pub(crate) fn type_name(value: &AttributeValue) -> &'static str {
    let kind = match &value.kind {
        Some(Kind::IntegerValue(_)) => AttributeType::Integer,
        Some(Kind::FloatValue(_)) => AttributeType::Float,
        Some(Kind::BoolValue(_)) => AttributeType::Bool,
        Some(Kind::TimestampValue(_)) => AttributeType::Timestamp,
        Some(Kind::StringListValue(_)) => AttributeType::Strings,
        Some(Kind::NumberListValue(_)) => AttributeType::Numbers,
        Some(Kind::StringValue(_)) | None => AttributeType::String,
    };
    kind.name()
}

/// Splits a column's name such as "price:float" into name and type.
fn split_name_and_type(name: &str) -> (&str, Option<AttributeType>) {
    if let Some((attribute, suffix)) = name.rsplit_once(':')
        && let Some(declared_type) = AttributeType::from_name(suffix)
    {
        return (attribute, Some(declared_type));
    }
    (name, None)
}

fn push_row(rows: &mut Vec<(String, Attributes)>, id: &str, attributes: Attributes, line: usize) -> Result<(), String> {
    if attributes.len() > MAX_ATTRIBUTES {
        let n = attributes.len();
        return Err(format!(
            "line {line}: {n} attributes; an image may have {MAX_ATTRIBUTES}: leave some columns out"
        ));
    }
    rows.push((id.to_owned(), attributes));
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::{boolean, float, integer, numbers, string};

    use super::*;

    #[test]
    fn lists_of_numbers_are_read_from_both_formats() {
        let no_types = ColumnTypes::new();
        for table in [
            table::parse("id,sizes:numbers\na.jpg,38;38.5\n", &no_types),
            table::parse("id,sizes\na.jpg,\"[38, 38.5]\"\n", &no_types),
            json_lines::parse(r#"{"id": "a.jpg", "sizes": [38, 38.5]}"#, &no_types),
        ] {
            assert_eq!(table.unwrap().rows[0].1["sizes"], numbers([38.0, 38.5]));
        }
    }

    #[test]
    fn cells_get_the_types_that_the_collection_declares() {
        for (declared, [cell, other_cell], expected, invalid_count) in [
            (proto::AttributeType::String, ["1.10", "2"], string("1.10"), 0),
            (proto::AttributeType::Float, ["9 €", "cheap"], float(9.0), 1),
            (proto::AttributeType::Float, ["[38]", "[]"], numbers([38.0]), 0),
            (proto::AttributeType::Integer, ["9.0", "9.5"], integer(9), 1),
            (proto::AttributeType::Boolean, ["1", "0"], boolean(true), 0),
        ] {
            let declarations = [AttributeDeclaration {
                attribute: "x".into(),
                r#type: declared.into(),
            }];
            let csv = format!("id,x\na.jpg,{cell}\nb.jpg,{other_cell}\n");

            let mut table = table::parse(&csv, &declared_column_types(&declarations)).unwrap();
            table.convert_to_declared_types(&declarations);
            assert_eq!(table.rows[0].1["x"], expected);
            assert_eq!(table.invalid_values.count, invalid_count, "{other_cell}");
        }
    }

    #[test]
    fn every_value_of_the_expiry_attribute_must_be_a_time() {
        let time = "2030-01-31T12:00:00Z";
        for header in ["until", "until:timestamp"] {
            let csv = |cell: &str| {
                table::parse(
                    &format!("id,{header}\na.jpg,{time}\nb.jpg,{cell}\n"),
                    &ColumnTypes::new(),
                )
                .unwrap()
            };
            for cell in [time, ""] {
                assert_eq!(csv(cell).check_expiry_times("until"), Ok(()), "{header} {cell}");
            }

            for cell in ["soon", "true", "2030-13-45"] {
                let line = |id: &str, value: &str| format!(r#"{{"id": "{id}", "{header}": "{value}"}}"#);
                let lines = [line("a.jpg", time), line("b.jpg", cell)].join("\n");

                for table in [csv(cell), json_lines::parse(&lines, &ColumnTypes::new()).unwrap()] {
                    assert!(table.check_expiry_times("until").is_err(), "{header} {cell}");
                    assert_eq!(table.check_expiry_times("other"), Ok(()));
                }
            }
        }
    }

    #[test]
    fn images_may_be_named_in_several_ways() {
        let source_file = |id: &str, name: &str| SourceFile {
            id: id.into(),
            name: name.into(),
            ..SourceFile::default()
        };
        let files = [
            source_file("p/a.jpg", "a.jpg"),
            source_file("~1/b.jpg", "sub/b.jpg"),
            source_file("p/c.jpg", "c.jpg"),
        ];
        let attributes = |n| Attributes::from([("n".to_owned(), integer(n))]);
        let names = ["./a.jpg", "sub\\b.jpg", "p/c.jpg", "d.jpg"];
        let rows = names
            .iter()
            .zip(1..)
            .map(|(name, n)| ((*name).to_owned(), attributes(n)))
            .collect();
        let matched = AttributeTable {
            rows,
            ..AttributeTable::default()
        }
        .match_files(&files);
        let expected = [("p/a.jpg", 1), ("~1/b.jpg", 2), ("p/c.jpg", 3)];
        assert_eq!(
            matched.user_attributes,
            expected.map(|(id, n)| (id.to_owned(), attributes(n))).into()
        );
        assert_eq!(
            (matched.unmatched_names, matched.conflicting_rows.count),
            (vec!["d.jpg".into()], 0)
        );
        // If two rows refer to the same file, the last one wins.
        let rows = [("a.jpg", 1), ("./a.jpg", 2)]
            .map(|(name, n)| (name.to_owned(), attributes(n)))
            .into();
        let matched = AttributeTable {
            rows,
            ..AttributeTable::default()
        }
        .match_files(&files);
        assert_eq!(
            (
                &matched.user_attributes["p/a.jpg"],
                matched.conflicting_rows.example.as_str()
            ),
            (&attributes(2), "./a.jpg")
        );
    }

    #[test]
    fn names_may_differ_in_case_and_lack_the_extension() {
        let names = ["A.JPG", "sub/1163.jpg", "b.jpg", "b.png", "c.jpg", "C.jpg"];
        let files = names.map(|name| SourceFile {
            id: name.into(),
            name: name.into(),
            ..SourceFile::default()
        });
        let rows = ["a.jpg", "Sub\\1163", "b", "B.PNG", "c.JPG"].map(|name| (name.to_owned(), Attributes::new()));
        let matched = AttributeTable {
            rows: rows.into(),
            ..AttributeTable::default()
        }
        .match_files(&files);
        let mut ids: Vec<_> = matched.user_attributes.into_keys().collect();
        ids.sort_unstable();
        assert_eq!(
            (ids, matched.unmatched_names),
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
            let files = [SourceFile {
                id: file.into(),
                name: file.into(),
                ..SourceFile::default()
            }];
            let table = AttributeTable {
                rows: [(row.to_owned(), Attributes::new())].into(),
                ..AttributeTable::default()
            };
            let matched = table.match_files(&files);
            assert!(
                matched.user_attributes.contains_key(file) && matched.unmatched_names.is_empty(),
                "{row:?}"
            );
        }
    }

    #[test]
    fn unsupported_files_are_rejected_with_a_hint() {
        let read = |path: &Path| read(path, &ColumnTypes::new());
        assert!(
            read(Path::new("/no/such/file.csv"))
                .unwrap_err()
                .contains("/no/such/file.csv")
        );
        let folder = tempfile::tempdir().unwrap();
        for (name, expected) in [("a.xlsx", "save the sheet as CSV"), ("a.doc", "must end in .csv")] {
            let path = folder.path().join(name);
            std::fs::write(&path, "x").unwrap();
            assert!(read(&path).unwrap_err().contains(expected));
        }
    }
}
