//! Reads safetensors files, which consist of a header length, a JSON header, and little-endian tensor data.
//!
//! The `safetensors` crate is not used because it needs the whole file in memory or mapped, whereas Omma reads the
//! largest tensor, the token embedding table, row by row.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use half::{bf16, f16};
use serde::Deserialize;

use crate::error::{BoxError, read_error};

const SINGLE_FILE: &str = "model.safetensors";
/// The index that lists the files of a sharded checkpoint.
const INDEX_FILE: &str = "model.safetensors.index.json";
/// The size of the header length, a `u64` at the start of the file.
const LENGTH_PREFIX_BYTES: u64 = 8;
const MAX_HEADER_BYTES: u64 = 16 << 20;

/// A tensor in memory.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Tensor {
    pub shape: Vec<usize>,
    /// Row-major.
    pub values: Vec<f32>,
}

/// The description of one tensor in the JSON header.
#[derive(Debug, Deserialize)]
struct TensorHeader {
    dtype: String,
    shape: Vec<usize>,
    /// The start and end of the data, relative to the end of the header.
    data_offsets: [u64; 2],
}

/// A tensor on disk.
#[derive(Debug)]
struct StoredTensor {
    file: Arc<File>,
    dtype: String,
    shape: Vec<usize>,
    /// The position of the tensor's data in `file`.
    offset: u64,
    /// The length of the tensor's data.
    bytes: usize,
}

/// The tensors of a model, by name. Its files stay open, so that a replaced file does not change a running model.
#[derive(Debug, Default)]
pub(super) struct Tensors(BTreeMap<String, StoredTensor>);

/// Returns the weight files of the model in `folder`, including their index if there is one. Returns `None` if the
/// folder has no safetensors files.
pub(crate) fn weight_files(folder: &Path) -> Result<Option<BTreeSet<PathBuf>>, BoxError> {
    let Some(mut names) = file_names(folder)? else {
        return Ok(None);
    };
    let is_sharded = !folder.join(SINGLE_FILE).is_file();
    if is_sharded {
        names.insert(INDEX_FILE.to_owned());
    }
    Ok(Some(names.into_iter().map(|name| folder.join(name)).collect()))
}

fn file_names(folder: &Path) -> Result<Option<BTreeSet<String>>, BoxError> {
    #[derive(Deserialize)]
    struct Index {
        weight_map: BTreeMap<String, String>,
    }
    let index = folder.join(INDEX_FILE);
    let names = match (folder.join(SINGLE_FILE).is_file(), index.is_file()) {
        (true, _) => BTreeSet::from([SINGLE_FILE.to_owned()]),
        (false, true) => {
            let index = serde_json::from_slice::<Index>(&std::fs::read(&index).map_err(read_error(&index))?);
            index
                .map_err(|error| format!("its {INDEX_FILE} is not valid: {error}"))?
                .weight_map
                .into_values()
                .collect()
        }
        (false, false) => return Ok(None),
    };

    // Reject names with a directory part, which could point outside the model's folder.
    let is_plain_name = |name: &str| Path::new(name).file_name().is_some_and(|file| *file == *name);
    match names
        .iter()
        .find(|name| !is_plain_name(name) || !folder.join(name).is_file())
    {
        Some(name) => Err(format!("its {INDEX_FILE} lists {name:?}, which is not a file in its folder").into()),
        None => Ok(Some(names)),
    }
}

impl Tensors {
    /// Reads the headers of the model in `folder`. Returns `None` if the folder has no safetensors files.
    pub(super) fn open(folder: &Path) -> Result<Option<Self>, BoxError> {
        let Some(names) = file_names(folder)? else {
            return Ok(None);
        };
        let mut tensors = Self::default();
        for name in names {
            let file = File::open(folder.join(&name)).map_err(read_error(&folder.join(&name)))?;
            tensors
                .add_file(file)
                .map_err(|error| format!("its {name} is damaged or incomplete: {error}"))?;
        }
        Ok(Some(tensors))
    }

    /// Reads the header of `file`, and registers the tensors that it lists.
    fn add_file(&mut self, file: File) -> Result<(), BoxError> {
        let mut length = [0; 8];
        let file_size = file.metadata()?.len();
        file.read_exact_at(&mut length, 0)?;
        let length = u64::from_le_bytes(length);
        if length > MAX_HEADER_BYTES {
            return Err("it does not begin with a header".into());
        }

        let mut header = vec![0; length as usize];
        file.read_exact_at(&mut header, LENGTH_PREFIX_BYTES)?;
        let mut headers: BTreeMap<String, serde_json::Value> = serde_json::from_slice(&header)?;
        headers.remove("__metadata__");

        let file = Arc::new(file);
        let data_start = LENGTH_PREFIX_BYTES + length;
        for (name, header) in headers {
            let TensorHeader {
                dtype,
                shape,
                data_offsets: [begin, end],
            } = serde_json::from_value(header)?;
            if begin > end || end > file_size.saturating_sub(data_start) {
                return Err(format!("the tensor {name} ends after the file").into());
            }
            let offset = data_start + begin;
            let bytes = usize::try_from(end - begin)?;
            self.0.insert(
                name,
                StoredTensor {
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

    /// Removes `prefix` from the names that have it.
    pub(super) fn strip_prefix(&mut self, prefix: &str) {
        for (name, tensor) in std::mem::take(&mut self.0) {
            let short_name = name.strip_prefix(prefix).unwrap_or(&name);
            self.0.insert(short_name.to_owned(), tensor);
        }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the total number of values in the tensors that `name_filter` selects.
    pub(super) fn count_values(&self, name_filter: impl Fn(&str) -> bool) -> u64 {
        let tensors = self
            .0
            .keys()
            .filter(|name| name_filter(name))
            .filter_map(|name| self.float_tensor(name).ok());
        tensors
            .map(|(tensor, element_size)| (tensor.bytes / element_size) as u64)
            .sum()
    }

    /// Looks up and validates a non-empty float tensor. Also returns the size of its elements in bytes.
    fn float_tensor(&self, name: &str) -> Result<(&StoredTensor, usize), BoxError> {
        let tensor = self.0.get(name).ok_or_else(|| format!("it has no tensor {name}"))?;
        let element_size = match tensor.dtype.as_str() {
            "F32" => 4,
            "F16" | "BF16" => 2,
            other => return Err(format!("its tensor {name} has the type {other:.20}, not F32, F16 or BF16").into()),
        };
        let bytes = tensor
            .shape
            .iter()
            .try_fold(element_size, |bytes: usize, dim| bytes.checked_mul(*dim));
        if bytes == Some(tensor.bytes) && tensor.bytes > 0 {
            Ok((tensor, element_size))
        } else {
            Err(format!(
                "its tensor {name} has {} bytes for the shape {:?}",
                tensor.bytes, tensor.shape
            )
            .into())
        }
    }

    /// Returns the shape of a tensor, which must have `N` non-zero dimensions.
    pub(super) fn shape<const N: usize>(&self, name: &str) -> Result<[usize; N], BoxError> {
        let shape = &self.float_tensor(name)?.0.shape;
        Ok(shape[..]
            .try_into()
            .map_err(|_| format!("its tensor {name} has the shape {shape:?}, not {N} dimensions"))?)
    }

    pub(super) fn read(&self, name: &str) -> Result<Tensor, BoxError> {
        let (tensor, _) = self.float_tensor(name)?;
        Ok(Tensor {
            shape: tensor.shape.clone(),
            values: tensor.read(0, tensor.bytes)?,
        })
    }

    /// Reads one row of a matrix.
    pub(super) fn read_row(&self, name: &str, row: usize) -> Result<Vec<f32>, BoxError> {
        let (tensor, element_size) = self.float_tensor(name)?;
        let [rows, columns] = self.shape(name)?;
        if row >= rows {
            return Err(format!("its tensor {name} has {rows} rows, and row {row} is needed").into());
        }
        tensor.read(row * columns * element_size, columns * element_size)
    }

    /// Hashes the name, type, shape and data of each tensor that `name_filter` selects, in name order.
    pub(super) fn hash(&self, name_filter: &dyn Fn(&str) -> bool, hasher: &mut blake3::Hasher) -> Result<(), BoxError> {
        let mut buffer = vec![0; 1 << 20];
        for (name, tensor) in self.0.iter().filter(|(name, _)| name_filter(name)) {
            let dims: Vec<_> = tensor.shape.iter().map(usize::to_string).collect();
            hasher.update(format!("{name};{};{};{};", tensor.dtype, dims.join("x"), tensor.bytes).as_bytes());
            for from in (0..tensor.bytes).step_by(buffer.len()) {
                let chunk_len = (tensor.bytes - from).min(buffer.len());
                tensor
                    .file
                    .read_exact_at(&mut buffer[..chunk_len], tensor.offset + from as u64)?;
                hasher.update(&buffer[..chunk_len]);
            }
        }
        Ok(())
    }
}

impl StoredTensor {
    fn read(&self, from: usize, length: usize) -> Result<Vec<f32>, BoxError> {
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
