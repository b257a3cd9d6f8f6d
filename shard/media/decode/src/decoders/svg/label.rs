//! Converts an HTML label to SVG text. Diagram tools such as Mermaid and draw.io write their labels as HTML inside a
//! `foreignObject` element, which resvg skips.

use quick_xml::escape::escape;
use resvg::usvg::roxmltree::Node;

use super::css::Rule;
use super::style::Style;

/// The elements that do not begin a new line.
const INLINE_ELEMENTS: [&str; 15] = [
    "a", "b", "code", "em", "flowSpan", "font", "i", "mark", "s", "small", "span", "strong", "sub", "sup", "u",
];
/// The elements whose appearance plain text cannot approximate.
const GRAPHIC_ELEMENTS: [&str; 10] = [
    "canvas", "embed", "iframe", "img", "input", "math", "object", "svg", "table", "video",
];
const DEFAULT_FONT_SIZE: f32 = 16.0;
/// The average width of a character, in ems.
const CHARACTER_WIDTH: f32 = 0.5;
/// The distance between two baselines, in ems.
const LINE_HEIGHT: f32 = 1.4;

#[derive(Default)]
pub(super) struct Label {
    /// The text, with a line feed around each block. Lines can be blank.
    pub(super) text: String,
    /// Whether the HTML has content other than text.
    pub(super) has_graphics: bool,
    /// The style of the first word, which is used for the whole label.
    style: Option<Style>,
}

impl Label {
    pub(super) fn from_element(element: Node, style: &Style, rules: &[Rule]) -> Self {
        let mut label = Self::default();
        label.add_children(element, style, rules);
        label
    }

    fn add_children(&mut self, element: Node, style: &Style, rules: &[Rule]) {
        for child in element.children() {
            let name = child.tag_name().name();
            if child.is_text() {
                let text = child.text().unwrap_or_default();
                self.text.push_str(&text.replace('\n', " "));
                if self.style.is_none() && !text.trim().is_empty() {
                    self.style = Some(style.clone());
                }
            } else if child.is_element() && !matches!(name, "style" | "script") {
                self.has_graphics |= GRAPHIC_ELEMENTS.contains(&name);
                let separator = if INLINE_ELEMENTS.contains(&name) { "" } else { "\n" };
                self.text.push_str(separator);
                self.add_children(child, &Style::new(child, rules, style), rules);
                self.text.push_str(separator);
            }
        }
    }

    /// Lays out the text in the rectangle of `element`. Returns `None` if the rectangle is not given in pixels.
    pub(super) fn to_svg(&self, element: Node) -> Option<String> {
        let Some(style) = &self.style else {
            return Some(String::new());
        };
        let left = element.attribute("x").map_or(Some(0.0), parse_pixels)?;
        let top = element.attribute("y").map_or(Some(0.0), parse_pixels)?;
        let width = parse_pixels(element.attribute("width")?)?;

        let font_size = style.label_property("font-size").and_then(|size| parse_pixels(&size));
        let font_size = font_size.unwrap_or(DEFAULT_FONT_SIZE);
        let color = escape(style.label_property("color").unwrap_or_else(|| "black".to_owned()));
        let (anchor, x) = match style.label_property("text-align").as_deref() {
            Some("center") => ("middle", left + width / 2.0),
            Some("right" | "end") => ("end", left + width),
            _ => ("start", left),
        };
        let columns = match style.label_property("white-space").as_deref() {
            Some("nowrap" | "pre") => usize::MAX,
            _ => (width / (font_size * CHARACTER_WIDTH)) as usize,
        };

        let mut svg = format!("<g font-size='{font_size}' fill='{color}' stroke='none' text-anchor='{anchor}'>");
        let mut baseline = top + font_size;
        for line in self.text.lines().flat_map(|paragraph| wrap(paragraph, columns)) {
            svg += &format!("<text x='{x}' y='{baseline}'>{}</text>", escape(line));
            baseline += font_size * LINE_HEIGHT;
        }
        Some(svg + "</g>")
    }
}

fn parse_pixels(length: &str) -> Option<f32> {
    length.trim().trim_end_matches("px").parse().ok()
}

/// Breaks a paragraph between words into lines of up to `columns` characters.
fn wrap(paragraph: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in paragraph.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < columns => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}
