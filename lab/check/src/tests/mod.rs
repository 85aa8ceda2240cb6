//! Tests that call the private algorithms directly, so that no stronger level decides for them.

mod against_plain_patterns;
mod causal_oracles;
mod large;
