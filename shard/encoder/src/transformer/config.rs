//! Reads `config.json`. Publishers leave out what equals the defaults of `transformers`, so those are here, too. Sizes come
//! from the shapes of the tensors.

use serde_json::Value;

/// A family of models.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Architecture {
    /// SigLIP (Zhai et al. 2023) and SigLIP 2 (Tschannen et al. 2025) of a fixed resolution.
    Siglip,
    /// CLIP (Radford et al. 2021) with a vision transformer.
    Clip,
    /// DINOv2 (Oquab et al. 2023), without registers.
    Dinov2,
}

/// The function between the two linear layers of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activation {
    Gelu,
    /// GELU, approximated with tanh.
    TanhGelu,
    /// GELU, approximated with a sigmoid.
    QuickGelu,
    /// Half of the first layer's outputs gate the other half (Shazeer 2020).
    SwiGlu,
}

/// What the tensors of a tower do not tell.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct TowerConfig {
    pub heads: usize,
    pub activation: Activation,
    /// Added to the variance in a layer normalisation.
    pub epsilon: f32,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Config {
    pub architecture: Architecture,
    pub pictures: TowerConfig,
    pub texts: TowerConfig,
}

/// Checks whether Omma can run the model that has this `config.json`.
///
/// # Errors
/// A sentence without its final period, which names the architectures that work.
pub fn check_architecture(config_json: &str) -> Result<(), String> {
    Config::parse(config_json).map(drop)
}

impl Config {
    pub(super) fn parse(json: &str) -> Result<Self, String> {
        let file: Value = serde_json::from_str(json).map_err(|e| format!("its config.json is not valid JSON: {e}"))?;
        let (architecture, activation, epsilon, text_heads) = match file["model_type"].as_str().unwrap_or("unknown") {
            "siglip" => (Architecture::Siglip, Activation::TanhGelu, 1e-6, 12),
            "clip" => (Architecture::Clip, Activation::QuickGelu, 1e-5, 8),
            "dinov2" => (Architecture::Dinov2, Activation::Gelu, 1e-6, 12),
            other => {
                let other = if other == "siglip2" { "SigLIP 2 NaFlex" } else { other };
                return Err(format!(
                    "its architecture is {other:.40}, and Omma runs SigLIP and SigLIP 2 of a fixed resolution, CLIP and DINOv2 \
                     from their publishers' files, and other models as ONNX exports"
                ));
            }
        };
        let tower = |name: &str, heads| {
            // Old files of CLIP have both, and the first counts.
            let sections = [
                &file[format!("{name}_config_dict")],
                &file[format!("{name}_config")],
                &file,
            ];
            let section = sections
                .into_iter()
                .find(|section| section.is_object())
                .unwrap_or(&file);
            TowerConfig {
                heads,
                activation,
                epsilon,
            }
            .with(section)
        };
        Ok(Self {
            architecture,
            pictures: tower("vision", 12)?,
            texts: tower("text", text_heads)?,
        })
    }
}

impl TowerConfig {
    /// These defaults, with what `section` says.
    fn with(self, section: &Value) -> Result<Self, String> {
        let activation = match section["hidden_act"].as_str() {
            _ if section["use_swiglu_ffn"] == true => Activation::SwiGlu,
            None => self.activation,
            Some("gelu") => Activation::Gelu,
            Some("gelu_pytorch_tanh" | "gelu_new") => Activation::TanhGelu,
            Some("quick_gelu") => Activation::QuickGelu,
            Some(other) => {
                return Err(format!(
                    "its activation is {other:.40}, and Omma only runs the kinds of GELU"
                ));
            }
        };
        Ok(Self {
            heads: section["num_attention_heads"]
                .as_u64()
                .map_or(self.heads, |heads| heads as usize),
            activation,
            epsilon: section["layer_norm_eps"]
                .as_f64()
                .map_or(self.epsilon, |epsilon| epsilon as f32),
        })
    }

    /// Text for the identifier of the vector space. It must never change.
    pub(super) fn canonical(&self, architecture: Architecture) -> String {
        format!(
            "{architecture:?};{};{:?};{:08x};",
            self.heads,
            self.activation,
            self.epsilon.to_bits()
        )
    }
}
