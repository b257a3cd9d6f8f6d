//! Prints stored images as a table.

use omma_client::proto::{Image, ImageOrder};
use omma_terminal::table::{Column, Table};

use super::image_cells::{
    FILE_CELL_ATTRIBUTES, computed_values, file_cells, file_columns, format_attributes, format_time, format_value,
};

/// Renders the images with the sort key of `order`, omitting the columns for which no image has a value.
pub(super) fn image_table(images: &[Image], order: &ImageOrder) -> String {
    let sort_heading = if order.by_create_time {
        "added (UTC)"
    } else {
        order.attribute.as_str()
    };
    let mut columns = vec![Column::left("id"), Column::left(sort_heading)];
    columns.extend(file_columns());
    columns.push(Column::left("attributes"));

    let mut table = Table::new(&columns);
    for image in images {
        let mut values = computed_values(image);
        values.extend(image.attributes.clone());
        values.remove(&order.attribute);

        let mut cells = vec![image.id.clone(), format_sort_key(image, order).unwrap_or_default()];
        cells.extend(file_cells(&image.file_attributes));
        cells.push(format_attributes(&values));
        table.add_row(cells);
    }
    table.without_empty_columns().render()
}

/// Formats the value by which `image` is sorted, unless another column already shows it.
fn format_sort_key(image: &Image, order: &ImageOrder) -> Option<String> {
    if order.by_create_time {
        return image.create_time.map(format_time);
    }

    let name = order.attribute.as_str();
    let has_own_column = FILE_CELL_ATTRIBUTES.contains(&name);
    let file_value = image.file_attributes.get(name).filter(|_| !has_own_column);
    let value = image.attributes.get(name).or(image.fields.get(name)).or(file_value);
    value.map(format_value)
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::integer;
    use omma_client::proto::AttributeValue;
    use omma_client::proto::attribute_value::Kind;

    use super::*;

    /// Renders one photo, sorted by `attribute`, with single spaces between all cells.
    fn render_sorted_by(attribute: &str) -> String {
        let taken = AttributeValue {
            kind: Some(Kind::TimestampValue("2024-05-17T14:03:09Z".parse().unwrap())),
        };
        let file_attributes = [
            ("taken", taken),
            ("width", integer(500)),
            ("height", integer(375)),
            ("bytes", integer(38_000)),
        ];
        let image = Image {
            id: "a.jpg".to_owned(),
            attributes: [("price".to_owned(), integer(7))].into(),
            file_attributes: file_attributes.map(|(name, value)| (name.to_owned(), value)).into(),
            ..Image::default()
        };
        let order = ImageOrder {
            attribute: attribute.to_owned(),
            ..ImageOrder::default()
        };
        let table = image_table(&[image], &order);
        table.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_sort_key_appears_once_and_empty_columns_are_omitted() {
        assert_eq!(
            render_sorted_by("taken"),
            "ID TAKEN DIMENSIONS SIZE ATTRIBUTES a.jpg 2024-05-17 14:03 500x375 38 KB price=7"
        );
        assert_eq!(
            render_sorted_by("price"),
            "ID PRICE TAKEN DIMENSIONS SIZE a.jpg 7 2024-05-17 14:03 500x375 38 KB"
        );
    }
}
