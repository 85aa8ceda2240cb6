//! A macro for enums whose variants have names on the command line and in files.

/// Implements `ALL` (every variant with its name), `name` and `by_name` from one list, so that they
/// cannot disagree. The doc comment in the call goes to `ALL`. A variant that is missing from the
/// list is a compile error, because the `match` in `name` must cover it.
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
            // A macro cannot count its arguments, so the length is that of an array of the names.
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
