//! How traces show small values: their fields in a format of their own.

/// Implements `Debug` for a type: its fields in this format.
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
