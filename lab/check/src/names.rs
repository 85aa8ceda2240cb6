//! Names for the variants of an enumeration, as flags and files have them.

/// Gives an enumeration its names: `ALL` with the documentation above it, `name` and `by_name`.
macro_rules! named {
    ($(#[doc = $doc:literal])+ $kind:ident: $($variant:ident = $name:literal,)+) => {
        impl $kind {
            $(#[doc = $doc])+
            pub const ALL: [($kind, &'static str); [$($name),+].len()] = [$(($kind::$variant, $name)),+];

            /// Its name.
            pub fn name(self) -> &'static str {
                match self {
                    $($kind::$variant => $name),+
                }
            }

            /// The one of that name.
            pub fn by_name(name: &str) -> Option<$kind> {
                $kind::ALL.iter().find(|(_, known)| *known == name).map(|(known, _)| *known)
            }
        }
    };
}

pub(crate) use named;
