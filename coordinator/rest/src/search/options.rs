//! Derives the code that treats all options of a search query alike, so that each option is listed once.
//!
//! The generated `Query` cannot take the place of that list. The REST API has shorthands, and documents and limits its
//! options in its own terms.

/// Defines a struct with one field for each option. `name: Type => field` declares a plain option, which is copied to
/// that field of the protobuf `Query`. The caller converts the other options.
macro_rules! query_options {
    (
        $(#[$struct_attribute:meta])*
        struct $name:ident;

        $($(#[$attribute:meta])* $option:ident: $type:ty $(=> $field:ident)?,)*
    ) => {
        $(#[$struct_attribute])*
        struct $name {
            $($(#[$attribute])* $option: $type,)*
        }

        impl $name {
            /// Fills the unset options of this query from `defaults`.
            fn with_defaults(self, defaults: Self) -> Self {
                let unset = Self::default();
                Self {
                    $($option: if self.$option == unset.$option { defaults.$option } else { self.$option },)*
                }
            }

            /// Moves the plain options to a protobuf query.
            fn take_plain_options(&mut self) -> omma_proto::v1::Query {
                omma_proto::v1::Query {
                    $($($field: std::mem::take(&mut self.$option),)?)*
                    ..Default::default()
                }
            }
        }
    };
}

pub(super) use query_options;
