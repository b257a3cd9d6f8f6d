//! Collects the embeddings of labeled images, by class.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use omma_common::error::ApiError;
use omma_common::filter::exists;
use omma_common::limits::{MAX_ID_BYTES, MAX_LABELS};
use omma_common::schema::{FieldView, built_in, values};
use omma_learn::{MIN_CLASSES, MIN_IMAGES};
use omma_proto::internal::v1::GroupImage;
use omma_proto::v1 as pb;
use omma_proto::v1::attribute_value::Kind;

use crate::reads::{get, list};
use crate::router::GroupReader;
use crate::validate;

/// Most images that are learned from, and most numbers in their embeddings.
const MAX_IMAGES: usize = 20_000;
const MAX_NUMBERS: usize = 16 << 20;
/// A class keeps so many of its images at least, even if other classes get no room then.
const MIN_OF_CLASS: usize = 8;
/// Most unknown ids in an answer.
const MAX_NAMED: usize = 10;

/// The label of each image, by its id.
type Labels = BTreeMap<String, String>;

pub(super) fn check(request: &pb::LearnProjectionRequest) -> Result<(), ApiError> {
    validate::at_most("labels", ["has", "entries"], request.labels.len(), "labels", MAX_LABELS)?;
    for (id, label) in &request.labels {
        validate::image_id("labels", id)?;
        validate::at_most(
            "labels",
            ["has a label of", "bytes"],
            label.len(),
            "label bytes",
            MAX_ID_BYTES,
        )?;
    }
    match (request.labels.is_empty(), request.label_attribute.is_empty()) {
        (true, false) => validate::attribute_name("label_attribute", &request.label_attribute),
        (false, true) => Ok(()),
        _ => Err(ApiError::field(
            "labels",
            "must be given, or else label_attribute, but not both",
        )),
    }
}

/// The embeddings of each class, and an answer that says what was left out.
pub(super) async fn read(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    request: &pb::LearnProjectionRequest,
) -> Result<(Vec<Vec<Vec<f32>>>, pb::LearnProjectionResponse), ApiError> {
    let (field, labels) = match request.label_attribute.as_str() {
        "" => ("labels", &request.labels),
        attribute => ("label_attribute", &of_attribute(reader, attribute).await?),
    };
    let ids = sample(labels, MAX_IMAGES.min(MAX_NUMBERS / input.dimension()));
    let mut embeddings = get::embeddings(reader, input, &ids.concat()).await?;
    let unknown: Vec<&String> = ids
        .iter()
        .flatten()
        .filter(|id| !embeddings.contains_key(*id))
        .collect();
    let classes = ids
        .iter()
        .map(|ids| ids.iter().filter_map(|id| embeddings.remove(id)).collect::<Vec<_>>());
    let (classes, singles): (Vec<_>, Vec<_>) = classes
        .filter(|class| !class.is_empty())
        .partition(|class| class.len() > 1);
    let response = pb::LearnProjectionResponse {
        input: input.name.clone(),
        image_count: classes.iter().map(Vec::len).sum::<usize>() as u32,
        class_count: classes.len() as u32,
        unknown_count: unknown.len() as u32,
        single_count: singles.len() as u32,
        unknown_ids: unknown.into_iter().take(MAX_NAMED).cloned().collect(),
        ..Default::default()
    };
    too_few(&response).map_or(Ok((classes, response)), |problem| Err(ApiError::field(field, problem)))
}

/// Why there is too little to learn from, if that is so.
fn too_few(found: &pb::LearnProjectionResponse) -> Option<String> {
    let images = found.image_count as usize;
    let classes = found.class_count as usize;
    let mut problem =
        format!("names {images} usable images in {classes} classes; learning needs {MIN_IMAGES} in {MIN_CLASSES}");
    if let Some(first) = found.unknown_ids.first() {
        problem += &format!(
            ". {} ids, such as {first:.40?}, are of no image with the field {:?}",
            found.unknown_count, found.input
        );
    }
    if found.single_count > 0 {
        problem += &format!(". {} classes have only one image", found.single_count);
    }
    (images < MIN_IMAGES || classes < MIN_CLASSES).then_some(problem)
}

/// The first [`MAX_LABELS`] values of an attribute.
async fn of_attribute(reader: GroupReader<'_>, attribute: &str) -> Result<Labels, ApiError> {
    let mut labels = Labels::new();
    let mut listed = 0;
    let label = |image: GroupImage| {
        let (mut own, mut file) = values::own_and_file(&image.values);
        let label = match own.remove(attribute).or_else(|| file.remove(attribute))?.kind? {
            // Its hash is as good, and short.
            Kind::StringValue(text) => blake3::hash(text.as_bytes()).to_hex().to_string(),
            Kind::IntegerValue(number) => number.to_string(),
            Kind::BoolValue(is) => is.to_string(),
            _ => return None,
        };
        Some((image.id, label))
    };
    let take = |images: Vec<GroupImage>| {
        listed += images.len();
        labels.extend(images.into_iter().filter_map(label));
        Ok(if listed < MAX_LABELS {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        })
    };
    list::scan(
        reader,
        exists(attribute),
        vec![built_in::ATTRIBUTES, built_in::FILE],
        take,
    )
    .await?;
    let none = || {
        ApiError::field(
            "label_attribute",
            format!("is {attribute:?}, which no image has as a string, an integer or a bool"),
        )
    };
    Some(labels).filter(|labels| !labels.is_empty()).ok_or_else(none)
}

/// Up to `most` ids, by class. Their order is that of their hashes: names tell too much, such as which photos were
/// taken in a row.
fn sample(labels: &Labels, most: usize) -> Vec<Vec<String>> {
    let mut classes = BTreeMap::<&str, Vec<String>>::new();
    labels
        .iter()
        .filter(|(_, label)| !label.is_empty())
        .for_each(|(id, label)| classes.entry(label).or_default().push(id.clone()));
    let hash = |id: &String| *blake3::hash(id.as_bytes()).as_bytes();
    let mut room = most;
    let mut classes: Vec<Vec<String>> = classes.into_values().collect();
    classes.iter_mut().for_each(|ids| ids.sort_by_cached_key(hash));
    // Shuffles the classes by the hash of their greatest id: their least hash would put large classes first. Classes of
    // one image come last, so that they take no room from others.
    classes.sort_by_cached_key(|ids| (ids.len() == 1, ids.iter().max().map(hash)));
    for ids in &mut classes {
        ids.truncate((ids.len() * most / labels.len()).max(MIN_OF_CLASS).min(room));
        room -= ids.len();
    }
    classes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_keeps_the_shares_of_large_classes_and_all_of_small_ones() {
        let class = |i: usize| ["a", "b", "c"][usize::from(i >= 900) + usize::from(i >= 996)];
        let labels: Labels = (0..1000).map(|i| (i.to_string(), class(i).to_owned())).collect();
        let sizes = |most| {
            std::collections::BTreeSet::from_iter(sample(&labels, most).iter().map(Vec::len)).collect::<Vec<_>>()
        };
        assert_eq!(sizes(5000), [4, 96, 900]);
        assert!(
            matches!(sizes(500)[..], [2..=4, 46..=48, 448..=450]),
            "{:?}",
            sizes(500)
        );
    }
}
