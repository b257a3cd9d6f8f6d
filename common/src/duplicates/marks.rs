//! What is known and decided about an image's duplicates. Its record keeps that as attributes, which clients do not get, so
//! that filters, digests, snapshots, moves and backups need not know of it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use omma_proto::attributes::{boolean, string, strings};
use omma_proto::internal::v1::{MarkChange, Matches, Membership};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{CopyKind, Decision};
use prost::Message;

use crate::file_attributes::Attributes;
use crate::limits::MAX_SEPARATIONS;

/// The names of all marks begin with this, and no user's may.
pub const RESERVED: &str = "omma.duplicates.";
/// The id of the image's group.
pub const GROUP: &str = "omma.duplicates.group";
/// How an image relates to its centre: see [`name_of`].
pub const KIND: &str = "omma.duplicates.kind";
/// Of a centre: the kinds of the other images of its group.
pub const KINDS: &str = "omma.duplicates.kinds";
/// Searches leave the image out.
pub const HIDDEN: &str = "omma.duplicates.hidden";
/// The copies that a job has found.
pub const MATCHES: &str = "omma.duplicates.matches";
const KEPT: &str = "omma.duplicates.kept";
const MEMBERSHIP: &str = "omma.duplicates.membership";
const SEPARATIONS: &str = "omma.duplicates.separations";
/// The marks of one image have fewer bytes.
pub const MAX_BYTES: usize = 24 << 10;

/// The marks of one image.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Marks {
    /// `None` if no job has looked at the image, or found anything.
    pub matches: Option<Matches>,
    /// `None` if it is in no group.
    pub membership: Option<Membership>,
    /// Whether it is kept or hidden.
    pub decision: Decision,
    /// Images that share one of these are no duplicates.
    pub separations: Vec<String>,
}

/// A kind as an attribute has it, such as `same_picture`.
pub fn name_of(kind: CopyKind) -> String {
    kind.as_str_name().trim_start_matches("COPY_KIND_").to_lowercase()
}

/// Removes the marks from a record's attributes, and returns them unread.
pub fn split(all: &mut Attributes) -> Attributes {
    all.extract_if(.., |name, _| name.starts_with(RESERVED)).collect()
}

impl Marks {
    /// Removes the marks from a record's attributes. Those that cannot be read count as absent.
    pub fn take(all: &mut Attributes) -> Self {
        let mut marks = split(all);
        let decision = match (marks.contains_key(HIDDEN), marks.contains_key(KEPT)) {
            (true, _) => Decision::Hidden,
            (_, true) => Decision::Kept,
            _ => Decision::Unspecified,
        };
        let separations = match marks.remove(SEPARATIONS).and_then(|value| value.kind) {
            Some(Kind::StringListValue(list)) => list.values,
            _ => Vec::new(),
        };
        Self { matches: decoded(&marks, MATCHES), membership: decoded(&marks, MEMBERSHIP), decision, separations }
    }

    /// Undoes [`Marks::take`].
    pub fn add_to(self, all: &mut Attributes) {
        let mut add = |name: &str, value: Option<_>| all.extend(value.map(|value| (name.to_owned(), value)));
        add(MATCHES, self.matches.map(|matches| string(BASE64.encode(matches.encode_to_vec()))));
        add(HIDDEN, (self.decision == Decision::Hidden).then(|| boolean(true)));
        add(KEPT, (self.decision == Decision::Kept).then(|| boolean(true)));
        add(SEPARATIONS, (!self.separations.is_empty()).then(|| strings(self.separations)));
        if let Some(membership) = self.membership {
            add(MEMBERSHIP, Some(string(BASE64.encode(membership.encode_to_vec()))));
            let kind = membership
                .relation
                .as_ref()
                .map(|own| if membership.is_twin { CopyKind::Identical } else { own.kind() });
            add(KIND, kind.map(|kind| string(name_of(kind))));
            add(KINDS, membership.relation.is_none().then(|| strings(membership.kinds().map(name_of))));
            add(GROUP, Some(string(membership.group_id)));
        }
    }

    /// Changes the marks of the image `id`.
    pub fn change(&mut self, id: &str, change: MarkChange) {
        if change.reset {
            (self.decision, self.separations) = Default::default();
        }
        if let Some(membership) = &change.membership {
            self.membership = Some(membership.clone()).filter(|membership| !membership.group_id.is_empty());
        }
        if change.decision.is_some() && (self.membership.is_some() || change.decision() == Decision::Unspecified) {
            self.decision = change.decision();
        }
        if !change.separation.is_empty() {
            self.membership.take_if(|membership| membership.group_id != id);
            if self.membership.is_none() || self.decision == Decision::Hidden {
                self.decision = Decision::Unspecified;
            }
            if !self.separations.contains(&change.separation) && self.separations.len() < MAX_SEPARATIONS {
                self.separations.push(change.separation);
            }
        }
        // It may have been hidden after a job had read it.
        if self.membership.is_none() && self.decision == Decision::Hidden {
            self.decision = Decision::Unspecified;
        }
        self.matches = change.matches.or(self.matches.take());
    }
}

fn decoded<M: Message + Default>(marks: &Attributes, name: &str) -> Option<M> {
    let Some(Kind::StringValue(text)) = &marks.get(name)?.kind else { return None };
    M::decode(&BASE64.decode(text).ok()?[..]).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::duplicates::relation;

    fn member_of(group_id: &str) -> Marks {
        let relation = Some(relation::identical());
        let membership = Some(Membership { group_id: group_id.into(), relation, ..Default::default() });
        Marks {
            membership,
            matches: Some(Matches::default()),
            decision: Decision::Hidden,
            separations: vec!["s".into()],
        }
    }

    #[test]
    fn marks_are_read_back_and_leave_other_attributes_alone() {
        let own: Attributes = [("omma.duplicates".to_owned(), boolean(true))].into();
        let mut all = own.clone();
        member_of("a").add_to(&mut all);
        assert_eq!([&all[GROUP], &all[KIND]], [&string("a"), &string("identical")]);
        assert_eq!((Marks::take(&mut all), all), (member_of("a"), own));
    }

    #[test]
    fn nothing_stays_hidden_that_is_no_duplicate() {
        let separate = || MarkChange { separation: "t".into(), ..Default::default() };
        for (id, stays) in [("centre", true), ("other", false)] {
            let mut marks = member_of("centre");
            marks.change(id, separate());
            marks.change(id, separate());
            assert_eq!((marks.membership.is_some(), marks.decision), (stays, Decision::Unspecified));
            assert_eq!(marks.separations, ["s", "t"]);
            marks.change(id, MarkChange { decision: Some(Decision::Hidden.into()), ..Default::default() });
            assert_eq!(marks.decision == Decision::Hidden, stays);
        }
    }
}
