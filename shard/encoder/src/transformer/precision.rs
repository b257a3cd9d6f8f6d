//! The numeric precision of a transformer.

use std::str::FromStr;

/// The numeric precision in which a safetensors model runs. Embeddings computed at different precisions are
/// comparable, and can be mixed in one index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// 32-bit floats, without quantization.
    Float,
    /// 16-bit floats, for GPUs. A CPU only emulates them.
    Float16,
    /// 8-bit integers in the linear layers. This needs a fraction of the memory and the CPU time of 32-bit floats.
    Int8,
}

impl FromStr for Precision {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "float" => Ok(Self::Float),
            "float16" => Ok(Self::Float16),
            "int8" => Ok(Self::Int8),
            _ => Err("the precisions are float, float16 and int8"),
        }
    }
}

impl std::fmt::Display for Precision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Float => "float",
            Self::Float16 => "float16",
            Self::Int8 => "int8",
        })
    }
}
