//! Units behind or before the numbers of a column, such as "5,99 €".

/// Units that are recognised, in any case.
const UNITS: [&str; 14] = [
    "€", "$", "£", "¥", "%", "EUR", "USD", "GBP", "CHF", "kg", "g", "km", "cm", "mm",
];

/// The unit of the number in a cell, if it has one.
pub(super) fn unit_of(cell: &str) -> Option<&'static str> {
    UNITS.into_iter().find(|unit| without_unit(cell, unit).is_some())
}

/// The number in a cell with this unit; `None` if it has another one, or something else than a number.
pub(super) fn without_unit<'a>(cell: &'a str, unit: &str) -> Option<&'a str> {
    let is_unit = |text: &str| text.eq_ignore_ascii_case(unit);
    let behind = cell
        .len()
        .checked_sub(unit.len())
        .and_then(|at| cell.split_at_checked(at));
    let before = cell.split_at_checked(unit.len());
    let rest = match (behind, before) {
        (Some((rest, end)), _) if is_unit(end) => rest,
        (_, Some((start, rest))) if is_unit(start) => rest,
        _ => return None,
    };
    let rest = rest.trim();
    let is_number = rest.starts_with(|c: char| c.is_ascii_digit() || "+-.,".contains(c));
    (is_number && rest.ends_with(|c: char| c.is_ascii_digit())).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_stand_on_either_side() {
        for (cell, found) in [
            ("1.234,50\u{a0}€", Some(("€", "1.234,50"))),
            ("$1,234.50", Some(("$", "1,234.50"))),
            ("12 KG", Some(("kg", "12"))),
            ("EUR 5", Some(("EUR", "5"))),
            ("5", None),
            ("A5 g", None),
            ("g", None),
            ("€", None),
        ] {
            assert_eq!(
                unit_of(cell).and_then(|unit| Some((unit, without_unit(cell, unit)?))),
                found,
                "{cell}"
            );
        }
    }
}
