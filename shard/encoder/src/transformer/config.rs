//! Reads `config.json`. The file omits values that equal the defaults of the `transformers` library, so those defaults
//! are repeated here. Layer sizes are derived from the tensor shapes.

use omma_kernels::Activation;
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
    /// OWL-ViT (Minderer et al. 2022), an object detector that is built on CLIP.
    OwlVit,
}

impl Architecture {
    /// Whether the model has CLIP's text encoder, which has causal attention and ends with a projection.
    pub(crate) fn has_clip_text_encoder(self) -> bool {
        matches!(self, Self::Clip | Self::OwlVit)
    }
}

/// The hyperparameters of an encoder that cannot be derived from its tensors.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Hyperparameters {
    /// The number of attention heads.
    pub heads: usize,
    pub activation: Activation,
    /// Added to the variance in a layer normalization.
    pub epsilon: f32,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Config {
    pub architecture: Architecture,
    pub vision: Hyperparameters,
    pub text: Hyperparameters,
}

/// Checks whether Omma can run the model that has this `config.json`.
///
/// # Errors
/// Returns a message that says what is unsupported, and which architectures work.
pub fn check_architecture(config_json: &str) -> Result<(), String> {
    Config::parse(config_json).map(drop)
}

impl Config {
    pub(super) fn parse(json: &str) -> Result<Self, String> {
        let file: Value =
            serde_json::from_str(json).map_err(|error| format!("its config.json is not valid JSON: {error}"))?;
        let (architecture, activation, epsilon, text_heads) = match file["model_type"].as_str().unwrap_or("unknown") {
            "siglip" => (Architecture::Siglip, Activation::TanhGelu, 1e-6, 12),
            "clip" => (Architecture::Clip, Activation::QuickGelu, 1e-5, 8),
            "owlvit" => (Architecture::OwlVit, Activation::QuickGelu, 1e-5, 8),
            "dinov2" => (Architecture::Dinov2, Activation::Gelu, 1e-6, 12),
            other => {
                // Fixed-resolution SigLIP 2 has the type "siglip". Only its variable-resolution variant has "siglip2".
                let other = if other == "siglip2" { "SigLIP 2 NaFlex" } else { other };
                return Err(format!(
                    "its architecture is {other:.40}, and Omma runs SigLIP and SigLIP 2 of a fixed resolution, CLIP, \
                     DINOv2 and OWL-ViT from safetensors files, and other models as ONNX exports"
                ));
            }
        };

        let read_section = |name: &str, heads| {
            // Old CLIP configurations have both `*_config_dict` and `*_config`. The former takes precedence.
            let sections = [
                &file[format!("{name}_config_dict")],
                &file[format!("{name}_config")],
                &file,
            ];
            let section = sections
                .into_iter()
                .find(|section| section.is_object())
                .unwrap_or(&file);
            Hyperparameters {
                heads,
                activation,
                epsilon,
            }
            .with_overrides(section)
        };
        let vision_heads = 12;
        Ok(Self {
            architecture,
            vision: read_section("vision", vision_heads)?,
            text: read_section("text", text_heads)?,
        })
    }
}

impl Hyperparameters {
    /// Overrides these defaults with the values in `section`.
    fn with_overrides(self, section: &Value) -> Result<Self, String> {
        let activation = match section["hidden_act"].as_str() {
            _ if section["use_swiglu_ffn"] == true => Activation::SwiGlu,
            None => self.activation,
            Some("gelu") => Activation::Gelu,
            Some("gelu_pytorch_tanh" | "gelu_new") => Activation::TanhGelu,
            Some("quick_gelu") => Activation::QuickGelu,
            Some(other) => {
                return Err(format!(
                    "its activation is {other:.40}, but Omma only supports variants of GELU"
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

    /// Returns a description of the hyperparameters. It is hashed into the ID of the model's vector space, under which
    /// embeddings are stored, so its format must never change.
    pub(super) fn canonical_string(&self, architecture: Architecture) -> String {
        format!(
            "{architecture:?};{};{:?};{:08x};",
            self.heads,
            self.activation,
            self.epsilon.to_bits()
        )
    }
}
