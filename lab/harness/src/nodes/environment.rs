//! Finds the environment variables that shape a run, so that its replay command can set them.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::program::Program;

/// How much of a script `synod test` searches for the names of environment variables.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// Variables that every shell has, or that the test sets itself.
const AMBIENT: &str = "HOME HOSTNAME LANG LC_ALL LOGNAME OLDPWD PATH PWD SHELL SHLVL TERM TMPDIR USER \
    ADDRESS ADDRESSES HERE NODE NODES NUMBER PEERS SYNOD SYNOD_DATA_DIR SYNOD_WORKLOAD";

impl Program {
    /// The names of the variables that are set, and that the server file, the program or their
    /// scripts mention.
    pub(super) fn mentioned_variables(&self) -> Vec<String> {
        let mut texts = Vec::new();
        let mut scripts: BTreeSet<PathBuf> = self.arguments.iter().map(PathBuf::from).collect();
        scripts.insert(self.path.clone());
        if let Some(file) = &self.server {
            for command in file.commands() {
                texts.push(command.to_owned());
                for word in
                    command.split(|letter: char| letter.is_whitespace() || ";&|()".contains(letter))
                {
                    let path =
                        word.replace(['"', '\''], "").replace("${HERE}/", "").replace("$HERE/", "");
                    scripts.insert(file.directory.join(path));
                }
            }
        }
        texts.extend(scripts.iter().filter_map(|path| read_script(path)));
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
        let words: BTreeSet<&str> =
            texts.iter().flat_map(|text| text.split(is_separator)).collect();
        let mut names = Vec::new();
        for word in words {
            let is_name = word.starts_with(|letter: char| letter.is_ascii_alphabetic());
            if is_name && !AMBIENT.split(' ').any(|name| name == word) && is_setting(word) {
                names.push(word.to_owned());
            }
        }
        names
    }
}

/// Whether a variable is set and may configure a server. The names of proxies are removed from its
/// environment.
fn is_setting(name: &str) -> bool {
    std::env::var_os(name).is_some() && !name.to_ascii_lowercase().ends_with("_proxy")
}

/// The text of a file; `None` if there is no such file, or if it is a compiled program.
fn read_script(path: &Path) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path).ok()?.take(SCRIPT_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    (!bytes.contains(&0)).then(|| String::from_utf8_lossy(&bytes).into_owned())
}
