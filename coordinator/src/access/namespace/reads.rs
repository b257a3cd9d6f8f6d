//! Rewrites the reads that the coordinator sends to shard groups, so that they only see one namespace.
//!
//! One public request can cause many such reads: for a query image, keyword statistics, facets, hints or thumbnails.
//! Restricting these reads covers all of them, and leaves the client's own filter and its limits unchanged.
//!
//! Some values of the caller's own images describe other images. For example, a duplicate group is named after the ID
//! of a member. Such values are *masked*: reads behave as if no image had them.

use omma_cluster::duplicates::state::{HIDDEN_ATTRIBUTE, is_duplicate_detection_attribute};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::filter::{all_of, begins_with, exists};
use omma_common::ids::FieldId;
use omma_proto::v1 as pb;
use omma_proto::v1::filter::Condition;
use omma_proto_internal::v1 as node;
use omma_proto_internal::v1::retriever::Kind;

use super::Namespace;

/// Replaces the name of a masked attribute. No image has it, because its prefix is reserved.
const ABSENT_ATTRIBUTE: &str = "omma.absent";

/// What a caller with a namespace can see of a collection.
#[derive(Clone, Copy)]
pub(crate) struct NamespaceView<'a> {
    pub(crate) namespace: &'a Namespace,
    pub(crate) schema: Schema<'a>,
}

impl NamespaceView<'_> {
    /// Makes the filter of a read match only images in the namespace.
    fn confine(self, filter: &mut Option<pb::Filter>) {
        filter.restrict(self);
        let in_namespace = begins_with(ID_ATTRIBUTE, &self.namespace.id_prefix);
        *filter = Some(match filter.take() {
            Some(filter) => all_of([in_namespace, filter]),
            None => in_namespace,
        });
    }

    fn is_masked(self, name: &str) -> bool {
        let field = self.schema.field_by_attribute(name);
        let is_duplicate_state = name == HIDDEN_ATTRIBUTE || is_duplicate_detection_attribute(name);
        is_duplicate_state || field.is_some_and(FieldView::depends_on_other_images)
    }

    fn mask_attribute(self, name: &mut String) {
        if self.is_masked(name) {
            ABSENT_ATTRIBUTE.clone_into(name);
        }
    }

    fn mask_attributes<'a>(self, names: impl IntoIterator<Item = &'a mut String>) {
        for name in names {
            self.mask_attribute(name);
        }
    }

    fn mask_fields(self, ids: &mut Vec<FieldId>) {
        ids.retain(|id| !self.schema.get(*id).is_some_and(FieldView::depends_on_other_images));
    }
}

/// A request to a shard group, or a part of one. Its filters must be validated and parsed.
pub(crate) trait Restrict {
    /// Changes the message so that its result depends only on what `view` contains.
    fn restrict(&mut self, view: NamespaceView<'_>);
}

impl<T: Restrict> Restrict for Option<T> {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        if let Some(part) = self {
            part.restrict(view);
        }
    }
}

impl<T: Restrict> Restrict for Vec<T> {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        for part in self {
            part.restrict(view);
        }
    }
}

impl Restrict for node::GroupRequestHeader {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        self.namespace_prefix.clone_from(&view.namespace.id_prefix);
    }
}

impl Restrict for node::GetImagesRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            header: _,
            ids,
            field_ids,
            consistency: _,
            min_applied_index: _,
            client: _,
            include_absent: _,
        } = self;
        ids.retain(|id| view.namespace.contains(id));
        view.mask_fields(field_ids);
    }
}

impl Restrict for node::ListGroupRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            header,
            filter,
            id_prefix,
            order,
            count: _,
            after: _,
            field_ids,
            consistency: _,
            min_applied_index: _,
            slots: _,
            client: _,
            skipped_by: _,
            sorts_whole_strings: _,
        } = self;
        header.restrict(view);
        view.confine(filter);
        view.mask_attributes(order.iter_mut().map(|order| &mut order.attribute));
        view.mask_fields(field_ids);

        // This only saves time: a scan in ID order then starts at the namespace.
        if view.namespace.id_prefix.starts_with(id_prefix.as_str()) {
            id_prefix.clone_from(&view.namespace.id_prefix);
        }
    }
}

impl Restrict for node::CountGroupRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            header,
            filter,
            attributes,
            consistency: _,
            min_applied_index: _,
            slots: _,
            client: _,
            period: _,
            max_rarer_values: _,
            only_values: _,
            include_schema: _,
        } = self;
        header.restrict(view);
        view.confine(filter);
        view.mask_attributes(attributes);
    }
}

/// A request cannot mask the names that it does not mention, so they are removed from its result.
impl Restrict for pb::AttributeSchema {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        self.attributes.retain(|usage| !view.is_masked(&usage.attribute));
    }
}

impl Restrict for node::GetFilePartsRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        self.header.restrict(view);
        view.confine(&mut self.filter);
    }
}

impl Restrict for node::GetKeptCopiesRequest {
    fn restrict(&mut self, _: NamespaceView<'_>) {
        // The response consists of duplicate state, all of which is masked.
        self.filter = Some(exists(ABSENT_ATTRIBUTE));
    }
}

impl Restrict for node::SearchGroupRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            header,
            queries,
            consistency: _,
            min_applied_index: _,
            field_ids,
            slots: _,
            client: _,
            keyword_queries,
        } = self;
        header.restrict(view);
        queries.restrict(view);
        keyword_queries.restrict(view);
        view.mask_fields(field_ids);
    }
}

impl Restrict for node::SearchGroupsRequest {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            header,
            queries,
            consistency: _,
            field_ids,
            client: _,
            groups: _,
            keyword_queries,
        } = self;
        header.restrict(view);
        queries.restrict(view);
        keyword_queries.restrict(view);
        view.mask_fields(field_ids);
    }
}

impl Restrict for node::GroupQuery {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            retrievers,
            fusion: _,
            limit: _,
            filter,
            excluded,
            excluded_ids,
            collapse,
            accuracy: _,
            max_ties: _,
            previous_pages: _,
            treat_as_unseen: _,
            boosts,
            min_unboosted_score: _,
            summaries,
            explain: _,
            excluded_keywords,
            required_keywords,
        } = self;
        view.confine(filter);
        excluded_ids.retain(|id| view.namespace.contains(id));

        retrievers.restrict(view);
        excluded.restrict(view);
        boosts.restrict(view);
        excluded_keywords.restrict(view);
        required_keywords.restrict(view);
        view.mask_attributes(collapse.iter_mut().map(|collapse| &mut collapse.attribute));
        view.mask_attributes(summaries.iter_mut().flat_map(|summaries| &mut summaries.attributes));
    }
}

impl Restrict for node::Retriever {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        match &mut self.kind {
            Some(Kind::Condition(filter)) => filter.restrict(view),
            Some(Kind::Keywords(query)) => query.restrict(view),
            Some(Kind::Knn(_)) | None => {}
        }
    }
}

impl Restrict for node::KeywordQuery {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        view.mask_attributes(self.attributes.iter_mut().map(|attribute| &mut attribute.name));
    }
}

impl Restrict for pb::Boost {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Self {
            weight: _,
            filter,
            value,
            time_decay,
            value_decay,
        } = self;
        filter.restrict(view);
        view.mask_attributes(value.iter_mut().map(|value| &mut value.attribute));
        view.mask_attributes(time_decay.iter_mut().map(|decay| &mut decay.attribute));
        view.mask_attributes(value_decay.iter_mut().map(|decay| &mut decay.attribute));
    }
}

/// Masks attributes and drops the IDs of other namespaces, but the filter can still match any image. If it selects the
/// images of a read, use [`NamespaceView::confine`].
impl Restrict for pb::Filter {
    fn restrict(&mut self, view: NamespaceView<'_>) {
        let Some(condition) = &mut self.condition else { return };
        match condition {
            Condition::Equals(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::In(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::Range(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::Exists(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::Within(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::HasWords(leaf) | Condition::BeginsWith(leaf) => view.mask_attribute(&mut leaf.attribute),
            Condition::AllOf(list) | Condition::AnyOf(list) => list.filters.restrict(view),
            Condition::Not(inner) => inner.restrict(view),
            Condition::Ids(list) => list.ids.retain(|id| view.namespace.contains(id)),
            // Shard groups never parse an expression.
            Condition::Text(_) => {}
        }
    }
}
