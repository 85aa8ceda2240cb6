//! Keeps the generated code of `synod-api` in step with `store/api/proto/`.
//!
//! The code is committed, so that neither a build nor the tests compile a protobuf compiler. The
//! generator, behind the feature `protobuf`, records checksums of what it read and wrote. A test
//! fails if any of those files has changed since.

#[cfg(feature = "protobuf")]
mod generate;

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::Result;
use sha2::{Digest, Sha256};

const SOURCES: &str = "store/api/proto";
const GENERATOR: &str = "tools/xtask/src/protobuf/generate.rs";
const GENERATED: &str = "store/api/src/gen";
const CHECKSUMS: &str = "store/api/gen.sha256";

/// Regenerates the code and its checksums.
#[cfg(feature = "protobuf")]
pub(crate) fn write(workspace: &Path) -> Result<()> {
    generate::generate(&workspace.join(SOURCES), &workspace.join(GENERATED))?;
    Ok(fs::write(workspace.join(CHECKSUMS), checksums(workspace)?)?)
}

/// The checksums of the generator, its inputs and its outputs, in the format of `sha256sum`.
fn checksums(workspace: &Path) -> Result<String> {
    let mut files = vec![GENERATOR.to_owned()];
    for directory in [SOURCES, GENERATED] {
        for entry in fs::read_dir(workspace.join(directory))? {
            files.push(format!("{directory}/{}", entry?.file_name().display()));
        }
    }
    files.sort();
    let mut lines = String::new();
    for file in files {
        for byte in Sha256::digest(fs::read(workspace.join(&file))?) {
            write!(lines, "{byte:02x}")?;
        }
        writeln!(lines, "  {file}")?;
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_code_is_current() {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
        let recorded = fs::read_to_string(workspace.join(CHECKSUMS)).unwrap();
        let is_current = recorded == checksums(workspace).unwrap();
        assert!(is_current, "{GENERATED} does not match {SOURCES}/: run `just protobuf`");
    }
}
