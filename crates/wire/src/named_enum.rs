//! Enums that the private APIs carry as text or as a number.

/// Declares an enum whose variants are sent and stored by name.
macro_rules! named_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$variant_doc])* $variant,)+ }

        impl $name {
            /// All values.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The value's name.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant),)+ }
            }

            /// Returns the value with this name.
            pub fn parse(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|it| it.name() == name)
            }
        }
    };
}

/// Declares the operations of a private API, which are sent as numbers.
macro_rules! numbered_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$variant_doc])* $variant = $code,)+ }

        impl $name {
            /// The operation's code.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Returns the operation with this code.
            pub fn from_code(code: i8) -> Result<Self, $crate::private::UnknownOperation> {
                match code {
                    $($code => Ok(Self::$variant),)+
                    _ => Err($crate::private::UnknownOperation(code)),
                }
            }
        }
    };
}

pub(crate) use {named_enum, numbered_enum};
