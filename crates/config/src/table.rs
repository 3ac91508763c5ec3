//! The `settings!` macro, which declares settings as both table rows and typed fields.

/// Declares a struct whose fields are settings. A field's doc comment becomes the documentation of
/// its row. Generates the struct, its rows as `Struct::ROWS`, and `Struct::read`, which takes each
/// value from a lookup that has already applied layers and defaults.
macro_rules! settings {
    (
        $(#[$struct_doc:meta])*
        pub struct $name:ident {
            $( $(#[doc = $doc:literal])+ $field:ident: $type:ty = $row:expr; )+
        }
    ) => {
        $(#[$struct_doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[doc = $doc])+ pub $field: $type, )+
        }

        impl $name {
            /// The definitions of the fields, in declaration order.
            pub const ROWS: &'static [$crate::setting::Setting] =
                &[ $( $row.doc(concat!($($doc),+)), )+ ];

            /// Fills every field from `lookup`, which returns a setting's effective value.
            pub(crate) fn read(
                mut lookup: impl FnMut(&'static $crate::setting::Setting) -> Option<String>,
            ) -> Result<Self, $crate::error::ConfigError> {
                let mut rows = Self::ROWS.iter();
                $( let $field = {
                    let row = rows.next().expect("one row per field");
                    $crate::value::parse_field::<$type>(row, lookup(row).as_deref())?
                }; )+
                Ok(Self { $( $field, )+ })
            }
        }
    };
}

pub(crate) use settings;
