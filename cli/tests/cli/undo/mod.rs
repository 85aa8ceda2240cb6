//! `synod history` and `synod undo`.
