//! Short `Debug` formats for small values, which keep the simulator's traces readable.

/// Implements `Debug` with a format string and a list of fields. For example,
/// `shown!(View = "v{}", 0)` shows `View(3)` as `v3`.
macro_rules! shown {
    ($type:ident = $format:literal, $($field:tt),+) => {
        impl std::fmt::Debug for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, $format, $(self.$field),+)
            }
        }
    };
}

pub(crate) use shown;
