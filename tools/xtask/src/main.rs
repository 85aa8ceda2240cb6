//! Generates the messages of `synod-api`; `just protobuf` runs it with the feature `protobuf`.

#[cfg(any(test, feature = "protobuf"))]
mod protobuf;

#[cfg(feature = "protobuf")]
fn main() -> anyhow::Result<()> {
    let manifest_directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let workspace = manifest_directory.ancestors().nth(2).expect("xtask lies inside the workspace");
    protobuf::write(workspace)
}

#[cfg(not(feature = "protobuf"))]
fn main() -> anyhow::Result<()> {
    anyhow::bail!("this build lacks the protobuf compiler; run `just protobuf`")
}
