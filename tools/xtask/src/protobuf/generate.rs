//! Generates the messages from `proto/*.proto`: one Rust file for each package, and
//! `descriptors.bin`, the compiled descriptions that the JSON gateway and server reflection read at
//! run time.
//!
//! The protobuf compiler is a crate, so nothing but cargo is needed. Services are left out: the
//! server has one boundary of its own for every method.

use std::fs;
use std::path::Path;

use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet};

/// Compiles all files in the directory `sources` into the directory `target`.
pub(super) fn generate(sources: &Path, target: &Path) -> anyhow::Result<()> {
    let mut files = fs::read_dir(sources)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>, std::io::Error>>()?;
    files.sort();

    let mut compiler = protox::Compiler::new([sources])?;
    compiler.include_imports(true).include_source_info(true);
    compiler.open_files(files)?;
    let mut set = compiler.file_descriptor_set();

    let mut described = set.clone();
    for file in &mut described.file {
        file.source_code_info = None;
    }
    fs::write(target.join("descriptors.bin"), described.encode_to_vec())?;

    rename_urls(&mut set);
    // Without services, for which nothing is generated, their comments would be left over.
    set.file.iter_mut().for_each(|file| file.service.clear());
    prost_build::Config::new().bytes(["."]).out_dir(target).compile_fds(set)?;
    Ok(())
}

/// `peerURLs` would become `peer_ur_ls` in Rust: the generated code (and it alone) is told
/// `peerUrls`.
fn rename_urls(set: &mut FileDescriptorSet) {
    fn rename(message: &mut DescriptorProto) {
        for field in &mut message.field {
            if let Some(name) = &mut field.name {
                *name = name.replace("URLs", "Urls");
            }
        }
        message.nested_type.iter_mut().for_each(rename);
    }
    set.file.iter_mut().flat_map(|file| &mut file.message_type).for_each(rename);
}
