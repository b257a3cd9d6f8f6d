//! Computes the style of an element: applies the CSS cascade, and converts modern values to those that resvg supports.

use std::collections::BTreeMap;
use std::rc::Rc;

use color::Srgb;
use resvg::usvg::roxmltree::Node;
use simplecss::{AttributeOperator, Element, PseudoClass};

use super::css::{self, Declaration, ROOT_ATTRIBUTE, Rule, split_top_level};

/// The inherited properties that HTML labels need. For SVG elements, resvg implements inheritance.
const LABEL_PROPERTIES: [&str; 4] = ["color", "font-size", "text-align", "white-space"];
/// The maximum number of functions that are replaced in one value. Variables can refer to each other in a cycle.
const MAX_SUBSTITUTIONS: usize = 32;

#[derive(Clone, Default)]
pub(super) struct Style {
    /// The names and unresolved values of the element's own properties, in ascending order of precedence.
    pub(super) declarations: Vec<(String, String)>,
    /// The custom properties and [`LABEL_PROPERTIES`] of the element and its ancestors.
    inherited: Rc<BTreeMap<String, String>>,
}

impl Style {
    pub(super) fn new(element: Node, rules: &[Rule], parent: &Self) -> Self {
        let inline_style = css::preprocess(element.attribute("style").unwrap_or_default());
        let mut cascade: Vec<Declaration> = rules
            .iter()
            .filter(|rule| rule.selector.matches(&XmlElement(element)))
            .flat_map(|rule| rule.declarations.iter().copied())
            .collect();
        cascade.extend(css::parse_declarations(&inline_style));
        cascade.sort_by_key(|declaration| declaration.is_important);

        let mut declarations = Vec::new();
        let mut inherited = parent.inherited.clone();
        for Declaration { name, value, .. } in cascade {
            if (name.starts_with("--") || LABEL_PROPERTIES.contains(&name)) && value != "inherit" {
                Rc::make_mut(&mut inherited).insert(name.to_owned(), value.to_owned());
            }
            if name.split('-').all(is_ascii_word) {
                declarations.push((name.to_ascii_lowercase(), value.to_owned()));
            }
        }
        Self {
            declarations,
            inherited,
        }
    }

    /// Returns the resolved value of one of the [`LABEL_PROPERTIES`].
    pub(super) fn label_property(&self, name: &str) -> Option<String> {
        self.resolve(name, self.inherited.get(name)?)
    }

    /// Evaluates `var()`, `light-dark()` and color functions in the value of the property `name`. Returns `None` for an
    /// undefined variable or an unsupported color.
    pub(super) fn resolve(&self, name: &str, value: &str) -> Option<String> {
        let value = substitute(value, "var(", |variable, fallback| {
            let replacement = self.inherited.get(variable).map_or(fallback, String::as_str);
            replacement.to_owned()
        })?;
        let value = substitute(&value, "light-dark(", |light, _dark| light.to_owned())?;

        let is_color = matches!(name, "fill" | "stroke") || name.ends_with("color");
        if !is_color || !value.contains('(') || value.contains("url(") {
            return Some(value);
        }
        let (_, color) = color::parse_color_prefix(value.trim()).ok()?;
        Some(format!("{:x}", color.to_alpha_color::<Srgb>().to_rgba8()))
    }
}

fn is_ascii_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// Replaces each function call that begins with `opening`. `evaluate` receives the first argument and the remaining
/// ones. Returns `None` if a call evaluates to nothing, or if there are too many calls.
fn substitute(value: &str, opening: &str, evaluate: impl Fn(&str, &str) -> String) -> Option<String> {
    let mut value = value.to_owned();
    for _ in 0..MAX_SUBSTITUTIONS {
        let Some((before, call)) = value.split_once(opening) else {
            return Some(value);
        };
        let (arguments, after) = split_top_level(call, &[')']);
        let (first, rest) = split_top_level(arguments, &[',']);
        let replacement = evaluate(first.trim(), rest.trim());
        if replacement.is_empty() {
            return None;
        }
        value = format!("{before}{replacement}{after}");
    }
    None
}

/// Adapts an XML element for selector matching.
struct XmlElement<'a, 'input>(Node<'a, 'input>);

impl Element for XmlElement<'_, '_> {
    fn parent_element(&self) -> Option<Self> {
        self.0.parent_element().map(Self)
    }

    fn prev_sibling_element(&self) -> Option<Self> {
        self.0.prev_sibling_element().map(Self)
    }

    fn has_local_name(&self, name: &str) -> bool {
        self.0.tag_name().name() == name
    }

    fn attribute_matches(&self, name: &str, operator: AttributeOperator<'_>) -> bool {
        if name == ROOT_ATTRIBUTE {
            return self.0.parent_element().is_none();
        }
        self.0.attribute(name).is_some_and(|value| operator.matches(value))
    }

    fn pseudo_class_matches(&self, class: PseudoClass<'_>) -> bool {
        matches!(class, PseudoClass::FirstChild) && self.0.prev_sibling_element().is_none()
    }
}
