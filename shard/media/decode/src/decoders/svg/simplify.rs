//! Rewrites an SVG that was made for browsers into the subset that resvg renders. Style sheets become inline styles
//! with plain values, and HTML labels become SVG text.

use std::collections::BTreeMap;

use omma_media::error::DecodeError;
use quick_xml::escape::escape;
use resvg::usvg::roxmltree::{Document, NS_XML_URI, Node, ParsingOptions};
use simplecss::DeclarationTokenizer;

use super::css::{self, Rule};
use super::label::Label;
use super::style::Style;
use super::{EXTERNAL_RESOURCE, MAX_DEPTH, Warnings, unsupported_value};
use crate::error::{damaged, sanitize};

const SVG_NAMESPACE: &str = "http://www.w3.org/2000/svg";
const XLINK_NAMESPACE: &str = "http://www.w3.org/1999/xlink";
/// The attributes of basic shapes that SVG 2 also allows in CSS.
const GEOMETRY_PROPERTIES: [&str; 9] = ["cx", "cy", "height", "r", "rx", "ry", "width", "x", "y"];
const SCRIPT: &str = "content may be missing, because scripts are never run";
const COMPLEX_LAYOUT: &str = "some HTML or flowed text is not rendered, because its layout is not supported";

#[derive(Default)]
pub(super) struct SimplifiedSvg {
    pub(super) xml: String,
    pub(super) title: String,
    /// Text that is searchable but not rendered, such as descriptions and tooltips.
    pub(super) unrendered_text: String,
    pub(super) warnings: Warnings,
}

impl SimplifiedSvg {
    /// Parses and simplifies an SVG.
    ///
    /// # Errors
    /// Fails if the XML is malformed or nested too deeply.
    pub(super) fn from_xml(xml: &str) -> Result<Self, DecodeError> {
        let options = ParsingOptions {
            allow_dtd: true,
            ..ParsingOptions::default()
        };
        let document = Document::parse_with_options(xml, options).map_err(|e| damaged("SVG", sanitize(&e)))?;
        let is_too_deep = |node: Node| node.ancestors().nth(MAX_DEPTH as usize).is_some();
        if document.descendants().any(is_too_deep) {
            return Err(damaged("SVG", "its elements are nested too deeply"));
        }

        let mut svg = Self::default();
        let mut instructions = document.root().children().filter_map(|node| node.pi());
        if instructions.any(|instruction| instruction.target == "xml-stylesheet") {
            svg.warn(EXTERNAL_RESOURCE);
        }

        let style_elements = document.descendants().filter(|node| node.tag_name().name() == "style");
        let style_sheet = css::preprocess(&style_elements.map(text_content).collect::<String>());
        let rules = css::parse_style_sheet(&style_sheet, &mut svg.warnings);
        svg.add_children(document.root(), &Style::default(), &rules);
        Ok(svg)
    }

    fn warn(&mut self, message: &str) {
        self.warnings.insert(message.to_owned());
    }

    fn add_children(&mut self, parent: Node, style: &Style, rules: &[Rule]) {
        for child in parent.children() {
            if child.is_text() {
                self.xml.push_str(&escape(child.text().unwrap_or_default()));
            } else if child.is_element() && matches!(child.tag_name().namespace(), None | Some(SVG_NAMESPACE)) {
                self.add_element(child, &Style::new(child, rules, style), rules);
            }
        }
    }

    fn add_element(&mut self, element: Node, style: &Style, rules: &[Rule]) {
        let is_top_level = || element.parent() == Some(element.document().root_element());
        match element.tag_name().name() {
            "style" | "metadata" => {}
            "script" => self.warn(SCRIPT),
            "title" if self.title.is_empty() && is_top_level() => self.title = text_content(element),
            "title" | "desc" => self.unrendered_text.extend([&text_content(element), "\n"]),
            "foreignObject" | "flowRoot" => self.add_label(element, style, rules),
            name => {
                self.add_start_tag(name, element, style);
                self.add_children(element, style, rules);
                self.xml.extend(["</", name, ">"]);
            }
        }
    }

    fn add_label(&mut self, element: Node, style: &Style, rules: &[Rule]) {
        let label = Label::from_element(element, style, rules);
        // In a `switch`, the next element is a fallback for renderers without HTML. Its text is often abbreviated.
        let is_in_switch = element
            .parent()
            .is_some_and(|parent| parent.tag_name().name() == "switch");
        if is_in_switch && element.next_sibling_element().is_some() {
            self.unrendered_text.extend([&label.text, "\n"]);
            return;
        }

        let text_elements = label.to_svg(element);
        if label.has_graphics || text_elements.is_none() {
            self.warn(COMPLEX_LAYOUT);
        }
        match text_elements {
            Some(text_elements) => {
                self.add_start_tag("g", element, style);
                self.xml.extend([&text_elements, "</g>"]);
            }
            None => self.unrendered_text.extend([&label.text, "\n"]),
        }
    }

    fn add_start_tag(&mut self, tag: &str, element: Node, style: &Style) {
        let mut attributes = self.resolve_attributes(element, style);
        let is_external = |url: &String| !url.trim_start().starts_with('#');
        if tag == "use" && attributes.get("href").is_some_and(is_external) {
            self.warn(EXTERNAL_RESOURCE);
        }

        let mut inline_style = String::new();
        for (name, value) in &style.declarations {
            let Some(value) = self.resolve(name, value, style) else {
                continue;
            };
            let declaration = format!("{name}:{value};");
            let parsed = DeclarationTokenizer::from(declaration.as_str()).next();
            let is_css2 = parsed.is_some_and(|parsed| parsed.value == value);
            let is_shape = matches!(tag, "rect" | "circle" | "ellipse");
            let is_geometry = is_shape && GEOMETRY_PROPERTIES.contains(&name.as_str());
            // resvg accepts geometry and nested functions only in attributes.
            if is_css2 && !is_geometry {
                inline_style.push_str(&declaration);
            } else if !value.is_empty() {
                attributes.insert(name, value);
            }
        }
        if !inline_style.is_empty() {
            attributes.insert("style", inline_style);
        }

        self.xml.extend(["<", tag]);
        for (name, value) in attributes {
            self.xml.extend([" ", name, "='", &escape(value), "'"]);
        }
        self.xml.push('>');
    }

    fn resolve_attributes<'a>(&mut self, element: Node<'a, '_>, style: &Style) -> BTreeMap<&'a str, String> {
        let mut attributes = BTreeMap::new();
        for attribute in element.attributes() {
            let value = attribute.value();
            match (attribute.namespace(), attribute.name()) {
                (None, "style") => {}
                // This condition tests for `foreignObject`. If it fails, a draw.io diagram shows an error message.
                (None, "requiredFeatures") if value.ends_with("#Extensibility") => {}
                (Some(XLINK_NAMESPACE), "href") if attributes.contains_key("href") => {}
                (None | Some(XLINK_NAMESPACE), "href") => {
                    attributes.insert("href", value.to_owned());
                }
                (Some(NS_XML_URI), "space") => {
                    attributes.insert("xml:space", value.to_owned());
                }
                // draw.io stores the source of a diagram in `content`.
                (None | Some(SVG_NAMESPACE), name) if name != "content" && !name.starts_with("data-") => {
                    if let Some(value) = self.resolve(name, value, style) {
                        attributes.insert(name, value);
                    }
                }
                _ => {}
            }
        }
        attributes
    }

    /// Resolves the value of a property, and records a warning if that fails.
    fn resolve(&mut self, name: &str, value: &str, style: &Style) -> Option<String> {
        // The font family has no effect, because there is only one font.
        if name == "font-family" {
            return None;
        }
        let resolved = style.resolve(name, value);
        if resolved.is_none() {
            self.warn(&unsupported_value(name));
        }
        resolved
    }
}

fn text_content(element: Node) -> String {
    let text_nodes = element.descendants().filter(Node::is_text);
    text_nodes.filter_map(|node| node.text()).collect()
}
