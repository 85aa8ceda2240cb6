//! A macro for enums whose variants have names on the command line and in files.

/// Implements `ALL`, `name` and `by_name` from one list, so that they cannot disagree. The doc
/// comment goes to `ALL`.
///
/// ```text
/// named! {
///     /// Every model with its name.
///     ModelKind: Register = "register", Set = "set",
/// }
/// ```
macro_rules! named {
    ($(#[doc = $doc:literal])+ $kind:ident: $($variant:ident = $name:literal,)+) => {
        impl $kind {
            $(#[doc = $doc])+
            pub const ALL: [($kind, &'static str); [$($name),+].len()] = [$(($kind::$variant, $name)),+];

            /// The name on the command line and in files.
            pub fn name(self) -> &'static str {
                match self {
                    $($kind::$variant => $name),+
                }
            }

            /// The variant with exactly this name, if there is one.
            pub fn by_name(name: &str) -> Option<$kind> {
                $kind::ALL.iter().find(|(_, known)| *known == name).map(|(known, _)| *known)
            }
        }
    };
}

pub(crate) use named;
