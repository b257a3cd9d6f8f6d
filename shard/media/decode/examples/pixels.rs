//! Decodes pictures for a comparison with other decoders, without a sandbox: `pixels FOLDER FILE…`.
//!
//! Writes the upright pixels of the n-th file, in its own colours, to FOLDER/n.ppm. Prints a line of JSON for each file: what it
//! knows, or its error. `FILE#2` is a second page.

use std::io::Write;
use std::path::PathBuf;

use omma_decode::Decode;
use serde_json::json;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let folder = PathBuf::from(arguments.next().ok_or("usage: pixels FOLDER FILE…")?);
    for (number, name) in arguments.enumerate() {
        let paged = name
            .rsplit_once('#')
            .and_then(|(path, page)| Some((path, page.parse::<u32>().ok()?.checked_sub(1)?)));
        let (path, page) = paged.unwrap_or((&name, 0));
        let decode = Decode {
            max_pixels: 1 << 28,
            needed: u32::MAX,
            page,
            reserve: &mut |_| Ok(()),
        };
        let line = match decode.run(&std::fs::read(path)?) {
            Ok(picture) => {
                let header = format!("P6 {} {} 255\n", picture.pixels.width(), picture.pixels.height());
                std::fs::write(
                    folder.join(format!("{number}.ppm")),
                    [header.as_bytes(), &picture.pixels].concat(),
                )?;
                json!(picture.facts)
            }
            Err(error) => json!({ "error": error.to_string() }),
        };
        writeln!(std::io::stdout(), "{line}")?;
    }
    Ok(())
}
