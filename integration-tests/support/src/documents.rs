//! Generates small PDF files for tests.

/// Builds a PDF with the title "Bills" and one page of 200 x 100 points for each content stream in `contents`. Pages
/// can use the font `/F`, and the recursive form `/Loop`, which draws itself twice.
pub fn pdf(contents: &[&str]) -> Vec<u8> {
    let resources = "/Resources << /Font << /F 3 0 R >> /XObject << /Loop 5 0 R >> >>";
    let kids: String = (0..contents.len())
        .map(|page| format!("{} 0 R ", 6 + 2 * page))
        .collect();

    let mut objects = vec![
        "<< /Type /Catalog /Pages 2 0 R >>".to_owned(),
        format!(
            "<< /Type /Pages /Kids [{kids}] /Count {} /MediaBox [0 0 200 100] {resources} >>",
            contents.len()
        ),
        "<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica >>".to_owned(),
        "<< /Title (Bills) >>".to_owned(),
        pdf_stream(
            &format!("/Subtype /Form /BBox [0 0 200 100] {resources}"),
            "0 0 9 9 re f /Loop Do /Loop Do",
        ),
    ];
    for (page, content) in contents.iter().enumerate() {
        objects.extend([
            format!("<< /Type /Page /Parent 2 0 R /Contents {} 0 R >>", 7 + 2 * page),
            pdf_stream("", content),
        ]);
    }
    pdf_from_objects(&objects, "/Info 4 0 R")
}

/// Builds a stream object with additional dictionary `entries`.
pub fn pdf_stream(entries: &str, content: &str) -> String {
    let length = content.len();
    format!("<< {entries} /Length {length} >>\nstream\n{content}\nendstream")
}

/// Builds a PDF from `objects`, which are numbered from 1. The first object must be the catalog.
pub fn pdf_from_objects(objects: &[String], trailer_entries: &str) -> Vec<u8> {
    let mut file = "%PDF-1.4\n".to_owned();
    let mut table = format!("xref\n0 {}\n0000000000 65535 f \n", objects.len() + 1);
    for (number, object) in (1..).zip(objects) {
        table += &format!("{:010} 00000 n \n", file.len());
        file += &format!("{number} 0 obj\n{object}\nendobj\n");
    }

    let trailer = format!(
        "trailer\n<< /Size {} /Root 1 0 R {trailer_entries} >>\nstartxref\n{}\n%%EOF\n",
        objects.len() + 1,
        file.len()
    );
    [file, table, trailer].concat().into()
}
