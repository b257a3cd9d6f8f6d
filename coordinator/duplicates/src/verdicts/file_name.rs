//! Extracts the meaningful words from a file name, to decide whether deleting a copy would lose information.
//!
//! Only words that cameras and programs are known to generate are ignored. Any other word is assumed to have been
//! chosen by a person. If the word lists are incomplete, a copy is therefore flagged for manual review rather than
//! deleted.

use std::collections::BTreeSet;

use omma_text::tokenize;

// All words are in the form that keyword search uses: lowercase and without accents.

/// The words that cameras, phones and apps put into names.
const GENERATED_WORDS: &str = "am at bild capture cimg dji dsc dscf dscn fb file foto gopr image imagen img imgp mg \
    mvimg photo pic pict picture pm pxl scan screen screenshot shot signal untitled vid wa whatsapp изображение фото";
/// The words that mark a copy.
const COPY_WORDS: &str = "again backup copia copie copy dup duplicate kopia kopie kopya копия";
/// The words that only describe a version of a file, and the "of" in "Copy of" in several languages.
const VERSION_WORDS: &str = "de di downscaled half identical jpeg jpg large medium of orig original png preview px \
    quarter resized scaled small smaller thumb thumbnail von webp";
/// The [`VERSION_WORDS`] that can also be the size of a product, as in `Shirt small.jpg`.
const SIZE_WORDS: &str = "large medium small";
/// The minimum number of digits for a numeric name to count as a product number.
const MIN_PRODUCT_NUMBER_DIGITS: usize = 4;
/// The words for "copy" in Japanese, Chinese and Korean. They are matched as substrings rather than as whole words.
const UNSPACED_COPY_MARKS: [&str; 7] = ["のコピー", "コピー", "副本", "拷贝", "拷貝", "복사본", "사본"];
/// The words that identify folders for temporary files or backups.
const TEMPORARY_FOLDER_WORDS: &str =
    "backup backups cache copies copy deleted desktop dl download downloads inbox old recycle temp tmp trash unsorted";

/// The information in the file name and path of an image ID.
#[derive(Debug, Default)]
pub(super) struct FileName {
    /// The words that a person chose, and the numbers beside them. Empty for a name such as `IMG_0001 (2).jpg`.
    terms: BTreeSet<String>,
    /// Short labels that may distinguish similar items, such as the `A` in `Boot A`, the `small` in `Shirt small`, or a
    /// name that is a product number like `4711`.
    variant_labels: BTreeSet<String>,
    /// The name contains a mark such as "copy" or "(1)".
    pub(super) is_marked_as_copy: bool,
    /// The path contains a folder such as `Downloads` or `Trash`.
    pub(super) is_in_temporary_folder: bool,
}

impl FileName {
    /// Analyzes an image ID. An ID without a file extension is not a file name but an application's key, and has no
    /// terms.
    pub(super) fn from_id(id: &str) -> Self {
        // The ID of a video frame or a document page is the file's path followed by a fragment. Remove the fragment.
        let path = ["#t=", "#page="]
            .iter()
            .find_map(|fragment| id.rsplit_once(fragment))
            .map_or(id, |(path, _)| path);
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));

        let mut file_name = stem(name).map(Self::from_stem).unwrap_or_default();
        file_name.is_in_temporary_folder = tokenize(folder)
            .iter()
            .any(|word| contains(TEMPORARY_FOLDER_WORDS, word));
        file_name
    }

    fn from_stem(stem: &str) -> Self {
        let mut text = without_counters(stem);
        for mark in UNSPACED_COPY_MARKS {
            text = text.replace(mark, " ");
        }
        let mut is_marked_as_copy = text != stem;

        let mut terms: BTreeSet<String> = text.chars().filter(|c| is_emoji(*c)).map(String::from).collect();
        let mut numbers = Vec::new();
        let mut variant_labels = BTreeSet::new();
        // In a file name, "1.2" is usually two counters, and not a decimal number.
        for word in tokenize(&without_machine_tokens(&text).replace(['.', ','], " ")) {
            if contains(COPY_WORDS, &word) {
                is_marked_as_copy = true;
            } else if word.len() == 1 || contains(SIZE_WORDS, &word) {
                variant_labels.insert(word);
            } else if contains(GENERATED_WORDS, &word) || contains(VERSION_WORDS, &word) {
                // Ignore the word, because a program added it.
            } else if word.chars().all(char::is_numeric) {
                numbers.push(word);
            } else {
                terms.insert(word);
            }
        }

        // Numbers and variant labels only have a meaning next to a word that a person chose: the number matters in
        // "Invoice 4711", but not in "IMG_4711".
        if terms.is_empty() {
            variant_labels.clear();
        } else {
            terms.extend(numbers);
        }
        // In a name such as "Boot copy 2", the "2" counts the copies, and does not denote a variant.
        if is_marked_as_copy {
            variant_labels.clear();
        } else if is_product_number(stem) {
            variant_labels.insert(stem.to_owned());
        }

        Self {
            terms,
            variant_labels,
            is_marked_as_copy,
            is_in_temporary_folder: false,
        }
    }

    pub(super) fn term_count(&self) -> usize {
        self.terms.len()
    }

    /// Whether this name has a term that `other` lacks.
    pub(super) fn has_terms_missing_from(&self, other: &Self) -> bool {
        !self.terms.is_subset(&other.terms)
    }

    /// Whether the names seem to denote different items, as `Boot A` and `Boot B` do, but `Boot` and `Boot 2` do not.
    pub(super) fn denotes_different_item(&self, other: &Self) -> bool {
        self.terms == other.terms
            && !self.variant_labels.is_subset(&other.variant_labels)
            && !other.variant_labels.is_subset(&self.variant_labels)
    }
}

/// Whether `stem` is a number such as `4711`. Short numbers, and numbers with leading zeros, are just file counters.
fn is_product_number(stem: &str) -> bool {
    stem.len() >= MIN_PRODUCT_NUMBER_DIGITS && !stem.starts_with('0') && stem.bytes().all(|byte| byte.is_ascii_digit())
}

fn contains(word_list: &str, word: &str) -> bool {
    word_list.split(' ').any(|entry| entry == word)
}

/// Returns `name` without its file extension, or `None` if it has none.
fn stem(name: &str) -> Option<&str> {
    let (stem, extension) = name.rsplit_once('.')?;
    let is_extension = (2..=5).contains(&extension.len()) && extension.bytes().all(|byte| byte.is_ascii_alphanumeric());
    is_extension.then_some(stem)
}

/// Removes the counters from "(1)" to "(99)", which programs append when a name is taken.
fn without_counters(stem: &str) -> String {
    let is_counter = |text: &str| text.len() <= 2 && text.bytes().all(|byte| byte.is_ascii_digit());

    let mut parts = stem.split('(');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')') {
            Some((inside, rest)) if is_counter(inside) => text.extend([" ", rest]),
            _ => text.extend(["(", part]),
        }
    }
    text
}

/// Removes UUIDs, hashes, and sizes such as "1024x768". ASCII punctuation becomes spaces.
fn without_machine_tokens(text: &str) -> String {
    const UUID_LENGTHS: [usize; 5] = [8, 4, 4, 4, 12];
    let is_hex = |token: &str| token.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_number = |token: &str| token.parse::<u64>().is_ok();
    let is_hash = |token: &str| token.len() >= 8 && is_hex(token) && !is_number(token);
    let is_size = |token: &str| {
        let sides = token.split_once('x');
        sides.is_some_and(|(width, height)| [width, height].iter().all(|side| side.len() >= 3 && is_number(side)))
    };
    let is_uuid = |tokens: &[&str]| {
        tokens
            .iter()
            .zip(UUID_LENGTHS)
            .all(|(token, length)| token.len() == length && is_hex(token))
    };

    let mut tokens: Vec<&str> = text
        .split(|c: char| c.is_ascii() && !c.is_ascii_alphanumeric())
        .collect();
    while let Some(start) = tokens.windows(UUID_LENGTHS.len()).position(is_uuid) {
        tokens.drain(start..start + UUID_LENGTHS.len());
    }
    tokens.retain(|token| !is_hash(token) && !is_size(token));
    tokens.join(" ")
}

fn is_emoji(c: char) -> bool {
    matches!(c, '\u{2600}'..='\u{2BFF}' | '\u{1F000}'..='\u{1FAFF}')
}

#[cfg(test)]
mod tests {
    use super::*;

    const GENERATED_NAMES: [&str; 10] = [
        "IMG_0001",
        "DSCF4711",
        "_MG_0815",
        "P1010001",
        "PXL_20240501_123000123",
        "IMG-20190714-WA0007",
        "Screenshot 2019-07-14 at 9.25.30 PM",
        "4F2A9C1E-7BCD-4E55-9AF0-6C2D8E7F1B90",
        "d41d8cd98f00b204e9800998ecf8427e",
        "17",
    ];
    const CHOSEN_NAMES: [&str; 13] = [
        "Shoes for the wedding",
        "The old mill",
        "Jo",
        "IMG_0001 Oma",
        "Invoice 4711",
        "Invoice 4712",
        "AB1234",
        "Свадьба",
        "زفاف",
        "शादी",
        "猫",
        "결혼식",
        "🎂",
    ];

    /// Returns the names that file managers and resizing tools give to copies of `stem`.
    fn copies(stem: &str) -> [FileName; 9] {
        [
            format!("{stem} (1)"),
            format!("{stem}(12)"),
            format!("Copy of {stem}"),
            format!("{stem} copy 2"),
            format!("{stem} - Kopie"),
            format!("{stem} — копия"),
            format!("{stem}のコピー"),
            format!("{stem}-1024x768"),
            format!("{stem}_small"),
        ]
        .map(|stem| name(&stem))
    }

    fn name(stem: &str) -> FileName {
        FileName::from_id(&format!("Holidays/{stem}.jpg"))
    }

    #[test]
    fn generated_names_have_no_terms() {
        for stem in GENERATED_NAMES {
            assert_eq!(name(stem).term_count(), 0, "{stem}");
        }
    }

    #[test]
    fn a_chosen_name_has_terms_that_other_names_lack() {
        for chosen in CHOSEN_NAMES {
            for other in GENERATED_NAMES
                .into_iter()
                .chain(CHOSEN_NAMES)
                .filter(|other| *other != chosen)
            {
                assert!(name(chosen).has_terms_missing_from(&name(other)), "{chosen}, {other}");
            }
        }
    }

    #[test]
    fn a_copy_has_the_same_terms_as_its_original() {
        for stem in GENERATED_NAMES.into_iter().chain(CHOSEN_NAMES) {
            for copy in copies(stem) {
                assert_eq!(copy.terms, name(stem).terms, "{stem}");
            }
        }
    }

    #[test]
    fn only_the_name_of_the_file_counts() {
        for (id, term_count) in [
            ("Wedding/1.jpg", 0),
            ("wedding.mp4#t=12.5", 1),
            ("wedding.pdf#page=12", 1),
            ("sku-17", 0),
        ] {
            assert_eq!(FileName::from_id(id).term_count(), term_count, "{id}");
        }
        assert!(FileName::from_id("Old Downloads/1.jpg").is_in_temporary_folder);
        assert!(!name("The old mill").is_in_temporary_folder);
    }
}
