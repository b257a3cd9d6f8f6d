//! Reads tensors from files in the format safetensors: the length of a header, the header as JSON, and little-endian
//! numbers. The format's own library needs the whole file in memory or mapped, and most of a model is read row by row.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use half::{bf16, f16};
use serde::Deserialize;

use crate::error::{Problem, unreadable};

const WHOLE: &str = "model.safetensors";
/// Names the files of a model that has several.
const INDEX: &str = "model.safetensors.index.json";
const MAX_HEADER_BYTES: u64 = 16 << 20;

/// A tensor in memory.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Tensor {
    pub shape: Vec<usize>,
    /// Row-major.
    pub numbers: Vec<f32>,
}

#[derive(Debug, Deserialize)]
struct Header {
    dtype: String,
    shape: Vec<usize>,
    /// First byte and end, counted from the end of the file's header.
    data_offsets: [u64; 2],
}

/// A tensor on disk.
#[derive(Debug)]
struct Stored {
    file: Arc<File>,
    dtype: String,
    shape: Vec<usize>,
    offset: u64,
    bytes: usize,
}

/// The tensors of a model, by name. Its files stay open, so that a replaced file does not change a running model.
#[derive(Debug, Default)]
pub(super) struct Tensors(BTreeMap<String, Stored>);

/// The files with the weights of the model in `folder`, and their index if there is one; `None` if it has no such files.
pub(crate) fn weight_files(folder: &Path) -> Result<Option<BTreeSet<PathBuf>>, Problem> {
    let index = (!folder.join(WHOLE).is_file()).then(|| INDEX.to_owned());
    Ok(file_names(folder)?.map(|names| names.into_iter().chain(index).map(|name| folder.join(name)).collect()))
}

fn file_names(folder: &Path) -> Result<Option<BTreeSet<String>>, Problem> {
    #[derive(Deserialize)]
    struct Index {
        weight_map: BTreeMap<String, String>,
    }
    let index = folder.join(INDEX);
    let names = match (folder.join(WHOLE).is_file(), index.is_file()) {
        (true, _) => BTreeSet::from([WHOLE.to_owned()]),
        (false, true) => {
            let index = serde_json::from_slice::<Index>(&std::fs::read(&index).map_err(unreadable(&index))?);
            index
                .map_err(|e| format!("its {INDEX} is not valid: {e}"))?
                .weight_map
                .into_values()
                .collect()
        }
        (false, false) => return Ok(None),
    };
    let is_beside = |name: &str| Path::new(name).file_name().is_some_and(|file| *file == *name);
    match names
        .iter()
        .find(|name| !is_beside(name) || !folder.join(name).is_file())
    {
        Some(name) => Err(format!("its {INDEX} names {name:?}, which is no file in its folder").into()),
        None => Ok(Some(names)),
    }
}

impl Tensors {
    /// Reads the headers of the model in `folder`; `None` if it has no such files.
    pub(super) fn open(folder: &Path) -> Result<Option<Self>, Problem> {
        let Some(names) = file_names(folder)? else {
            return Ok(None);
        };
        let mut tensors = Self::default();
        for name in names {
            let file = File::open(folder.join(&name)).map_err(unreadable(&folder.join(&name)))?;
            tensors
                .add(file)
                .map_err(|problem| format!("its {name} is damaged or incomplete: {problem}"))?;
        }
        Ok(Some(tensors))
    }

    fn add(&mut self, file: File) -> Result<(), Problem> {
        let mut length = [0; 8];
        let size = file.metadata()?.len();
        file.read_exact_at(&mut length, 0)?;
        let length = u64::from_le_bytes(length);
        if length > MAX_HEADER_BYTES {
            return Err("it does not begin with a header".into());
        }
        let mut header = vec![0; length as usize];
        file.read_exact_at(&mut header, 8)?;
        let mut headers: BTreeMap<String, serde_json::Value> = serde_json::from_slice(&header)?;
        headers.remove("__metadata__");
        let file = Arc::new(file);
        let start = 8 + length;
        for (name, header) in headers {
            let Header {
                dtype,
                shape,
                data_offsets: [first, end],
            } = serde_json::from_value(header)?;
            if first > end || end > size.saturating_sub(start) {
                return Err(format!("the tensor {name} ends after the file").into());
            }
            let offset = start + first;
            let bytes = usize::try_from(end - first)?;
            self.0.insert(
                name,
                Stored {
                    file: Arc::clone(&file),
                    dtype,
                    shape,
                    offset,
                    bytes,
                },
            );
        }
        Ok(())
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Numbers in some tensors.
    pub(super) fn count(&self, is_used: impl Fn(&str) -> bool) -> u64 {
        let used = self
            .0
            .keys()
            .filter(|name| is_used(name))
            .filter_map(|name| self.floats(name).ok());
        used.map(|(stored, width)| (stored.bytes / width) as u64).sum()
    }

    /// A tensor of floats that is not empty, and the bytes of each number.
    fn floats(&self, name: &str) -> Result<(&Stored, usize), Problem> {
        let stored = self.0.get(name).ok_or_else(|| format!("it has no tensor {name}"))?;
        let width = match stored.dtype.as_str() {
            "F32" => 4,
            "F16" | "BF16" => 2,
            other => return Err(format!("its tensor {name} has the type {other:.20}, not F32, F16 or BF16").into()),
        };
        let bytes = stored
            .shape
            .iter()
            .try_fold(width, |bytes: usize, side| bytes.checked_mul(*side));
        match bytes == Some(stored.bytes) && stored.bytes > 0 {
            true => Ok((stored, width)),
            false => Err(format!(
                "its tensor {name} has {} bytes for the shape {:?}",
                stored.bytes, stored.shape
            )
            .into()),
        }
    }

    /// The shape of a tensor with `N` dimensions, none of which is 0.
    pub(super) fn shape<const N: usize>(&self, name: &str) -> Result<[usize; N], Problem> {
        let shape = &self.floats(name)?.0.shape;
        Ok(shape[..]
            .try_into()
            .map_err(|_| format!("its tensor {name} has the shape {shape:?}, not {N} dimensions"))?)
    }

    pub(super) fn read(&self, name: &str) -> Result<Tensor, Problem> {
        let (stored, _) = self.floats(name)?;
        Ok(Tensor {
            shape: stored.shape.clone(),
            numbers: stored.read(0, stored.bytes)?,
        })
    }

    /// One row of a matrix.
    pub(super) fn row(&self, name: &str, row: usize) -> Result<Vec<f32>, Problem> {
        let (stored, width) = self.floats(name)?;
        let [rows, columns] = self.shape(name)?;
        if row >= rows {
            return Err(format!("its tensor {name} has {rows} rows, and row {row} is needed").into());
        }
        stored.read(row * columns * width, columns * width)
    }

    /// Adds names, types, shapes and bytes of some tensors to `hasher`, in the order of their names.
    pub(super) fn hash(&self, is_used: &dyn Fn(&str) -> bool, hasher: &mut blake3::Hasher) -> Result<(), Problem> {
        let mut buffer = vec![0; 1 << 20];
        for (name, stored) in self.0.iter().filter(|(name, _)| is_used(name)) {
            let sides: Vec<_> = stored.shape.iter().map(usize::to_string).collect();
            hasher.update(format!("{name};{};{};{};", stored.dtype, sides.join("x"), stored.bytes).as_bytes());
            for from in (0..stored.bytes).step_by(buffer.len()) {
                let piece = (stored.bytes - from).min(buffer.len());
                stored
                    .file
                    .read_exact_at(&mut buffer[..piece], stored.offset + from as u64)?;
                hasher.update(&buffer[..piece]);
            }
        }
        Ok(())
    }
}

impl Stored {
    fn read(&self, from: usize, length: usize) -> Result<Vec<f32>, Problem> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, self.offset + from as u64)?;
        Ok(match self.dtype.as_str() {
            "F16" => bytes
                .as_chunks()
                .0
                .iter()
                .map(|bytes| f16::from_le_bytes(*bytes).to_f32())
                .collect(),
            "BF16" => bytes
                .as_chunks()
                .0
                .iter()
                .map(|bytes| bf16::from_le_bytes(*bytes).to_f32())
                .collect(),
            _ => bytes
                .as_chunks()
                .0
                .iter()
                .map(|bytes| f32::from_le_bytes(*bytes))
                .collect(),
        })
    }
}
