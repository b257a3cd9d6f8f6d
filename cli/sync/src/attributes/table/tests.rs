use omma_client::attributes::{boolean, float, integer, parse_timestamp, string, strings, timestamp};
use omma_client::proto::AttributeValue;

use super::*;
use crate::attributes::ColumnType;

fn attributes(pairs: &[(&str, AttributeValue)]) -> Attributes {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), value.clone()))
        .collect()
}

fn parse(text: &str) -> Result<AttributeTable, String> {
    super::parse(text, &ColumnTypes::new())
}

/// Returns the attributes of one image, and the summary of how the table was parsed.
fn parse_row(text: &str, id: &str) -> (Attributes, String) {
    let table = parse(text).unwrap();
    let attributes = table
        .rows
        .into_iter()
        .find(|(name, _)| name == id)
        .unwrap_or_default()
        .1;
    (attributes, table.summary.unwrap_or_default())
}

#[test]
fn columns_have_the_types_of_their_cells() {
    let text = "file,color,price,stock,sold,taken,tags:strings,code:string\n\
                a.jpg,red,1.5,3,true,2024-05-01,\"cat; dog\",007\n\
                \"b,1.jpg\",,2,,FALSE,2024-05-01T00:00:01Z,,8\n";
    let time = |text| timestamp(parse_timestamp(text).unwrap());
    let a = [
        ("color", string("red")),
        ("price", float(1.5)),
        ("stock", integer(3)),
        ("sold", boolean(true)),
        ("taken", time("2024-05-01")),
        ("tags", strings(["cat", "dog"])),
        ("code", string("007")),
    ];
    let b = [
        ("price", float(2.0)),
        ("sold", boolean(false)),
        ("taken", time("2024-05-01T00:00:01Z")),
        ("code", string("8")),
    ];
    assert_eq!(
        parse(text).unwrap().rows,
        [
            ("a.jpg".to_owned(), attributes(&a)),
            ("b,1.jpg".to_owned(), attributes(&b))
        ]
    );
}

#[test]
fn parses_spreadsheet_and_dataframe_exports() {
    let (house, summary) = parse_row("id;color;price\nhouse.png;red;1,5\nboat.png;white;2\n;;\n", "house.png");
    assert_eq!(house, attributes(&[("color", string("red")), ("price", float(1.5))]));
    let expected = "columns separated by semicolons; color is string; price is float (with a decimal comma)";
    assert_eq!(summary, expected);

    let (house, summary) = parse_row(",id,price\n0,house.png,5\n1,boat.png,n/a\n", "house.png");
    assert_eq!(house, attributes(&[("price", integer(5))]));
    assert!(
        summary.ends_with("a column without a name is left out; empty: 1 cell: \"n/a\""),
        "{summary}"
    );

    let (house, summary) = parse_row(
        "id,sku,land:string\nhouse.png,00417,NA\nboat.png,00418,FR\n",
        "house.png",
    );
    assert_eq!(house, attributes(&[("sku", string("00417")), ("land", string("NA"))]));
    assert!(
        summary.contains("sku is string (as \"00417\" begins with a zero)"),
        "{summary}"
    );

    let (house, summary) = parse_row("Nr;Datei;Preis\n1;house.png;5\n2;BOAT.JPG;6\n", "house.png");
    assert_eq!(house, attributes(&[("Nr", integer(1)), ("Preis", integer(5))]));
    assert!(
        summary.ends_with("Preis is integer; Datei is the ID column"),
        "{summary}"
    );

    let (house, _) = parse_row("id\tFileName\t\"Price\n(EUR)\"\n1\thouse.png\t5\n", "house.png");
    assert_eq!(house, attributes(&[("id", integer(1)), ("Price (EUR)", integer(5))]));
}

#[test]
fn rows_may_end_early() {
    let (boat, _) = parse_row("id,color,note\nhouse.png,red,x\nboat.png,blue\n", "boat.png");
    assert_eq!(boat, attributes(&[("color", string("blue"))]));
}

#[test]
fn errors_name_their_line() {
    for (text, expected) in [
        (
            "name,price\na,1\n",
            "there is no column \"id\" or \"file\", only: name, price",
        ),
        (
            "id,price:integer\na,\nb,x\n",
            "line 3, price: \"x\" is not of type Integer",
        ),
        ("a.jpg,5\nb.jpg,6\n", "the first line must name the columns"),
        ("id,price\na,5,99\n", "line 2 has 3 cells for 2 columns"),
        ("id,price,price:float\na,1,2\n", "two columns are called \"price\""),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn invalid_cell_is_skipped() {
    for (text, line) in [
        ("id,price:integer\na,1\nb,x\n", 3),
        ("id,price:integer\r\na,1\r\nb,x\r\n", 3),
        ("sep=,\r\nid,price:integer\r\n\r\na,1\r\nb,x\r\n", 5),
        ("id,note,price:integer\na,\"two\nlines\",1\n\nb,,x\n", 5),
    ] {
        let table = parse(text).unwrap();
        assert_eq!(
            (
                table.rows[0].1["price"].clone(),
                table.rows.len(),
                table.invalid_values.count
            ),
            (integer(1), 2, 1)
        );
        assert_eq!(
            table.invalid_values.example,
            format!("line {line}, price: \"x\" is not of type Integer")
        );
    }
}

#[test]
fn row_without_id_is_skipped() {
    let table = parse("id,price,size\na,1,\nb,2,\n,3,\n").unwrap();
    assert_eq!(table.rows.len(), 2);
    let expected =
        "columns separated by commas; price is integer; size has no values; left out: 1 row without an ID: line 4";
    assert_eq!(table.summary.unwrap(), expected);
}

#[test]
fn column_can_be_forced_to_strings() {
    let column_type = ColumnType {
        value_type: AttributeType::String,
        reason: "as it was".to_owned(),
    };
    let column_types = ColumnTypes::from([("sku".to_owned(), column_type)]);
    let table = super::parse("id,sku\na,417\nb,n/a\n", &column_types).unwrap();
    assert_eq!(table.rows[0].1, attributes(&[("sku", string("417"))]));
    assert!(table.rows[1].1.is_empty() && table.summary.unwrap().contains("sku is string (as it was)"));
}
