//! Finds the environment variables that shape a run, so that its replay command can set them.
//!
//! Nothing tells which variables a process reads, so this is a guess. A variable counts if it is
//! set, and if its name is a word in a command of the server file or in a script that the test
//! seems to run. With `start: ./start.sh`, a `$CACHE_SIZE` in that script is found. A variable that
//! only a compiled program reads is not.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::program::Program;
use super::server_file::ServerFile;
use super::variables::PROXY_VARIABLES;

/// How much of a script `synod test` searches for the names of environment variables.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// Variables that a replay need not set, because every shell has them or the test sets them itself.
const AMBIENT: &str = "HOME HOSTNAME LANG LC_ALL LOGNAME OLDPWD PATH PWD SHELL SHLVL TERM TMPDIR USER \
    ADDRESS ADDRESSES HERE NODE NODES NUMBER PEERS SYNOD SYNOD_DATA_DIR SYNOD_WORKLOAD";

impl Program {
    /// The names of the variables that are set, and that the server file, the program or their
    /// scripts mention.
    pub(super) fn mentioned_variables(&self) -> Vec<String> {
        let mut texts = Vec::new();
        // Any word may name a script. Those that do not are skipped when the files are read.
        let mut scripts: BTreeSet<PathBuf> = self.arguments.iter().map(PathBuf::from).collect();
        scripts.insert(self.path.clone());
        if let Some(file) = &self.server {
            for command in file.commands() {
                texts.push(command.to_owned());
                scripts.extend(words_as_paths(command, file));
            }
        }
        texts.extend(scripts.iter().filter_map(|path| read_script(path)));

        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
        let words: BTreeSet<&str> =
            texts.iter().flat_map(|text| text.split(is_separator)).collect();
        words
            .into_iter()
            .filter(|word| is_setting(word) && std::env::var_os(word).is_some())
            .map(str::to_owned)
            .collect()
    }
}

/// Each word of a shell command, as a path from the directory of the server file, which is `$HERE`.
fn words_as_paths(command: &str, file: &ServerFile) -> Vec<PathBuf> {
    let is_separator = |letter: char| letter.is_whitespace() || ";&|()".contains(letter);
    let mut paths = Vec::new();
    for word in command.split(is_separator) {
        let unquoted = word.replace(['"', '\''], "");
        let relative = unquoted.replace("${HERE}/", "").replace("$HERE/", "");
        paths.push(file.directory.join(relative));
    }
    paths
}

/// Whether a variable of this name may configure a server.
fn is_setting(word: &str) -> bool {
    // This skips words such as the `1` of `$1`, and the shell's own variable `_`.
    let is_name = word.starts_with(|letter: char| letter.is_ascii_alphabetic());
    let is_ambient = AMBIENT.split(' ').any(|name| name == word);
    // A server does not get these, so they cannot shape its run.
    let is_proxy = PROXY_VARIABLES.iter().any(|name| name.eq_ignore_ascii_case(word));
    is_name && !is_ambient && !is_proxy
}

/// The text of a file; `None` if there is no such file, or if it is a compiled program.
fn read_script(path: &Path) -> Option<String> {
    // Opening a named pipe, or reading from a terminal, would block.
    if !path.is_file() {
        return None;
    }
    let file = std::fs::File::open(path).ok()?;
    let mut bytes = Vec::new();
    file.take(SCRIPT_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    // Only scripts are searched. The many strings of a compiled program would match variables that
    // it never reads.
    let is_binary = bytes.contains(&0);
    if is_binary {
        return None;
    }
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::is_setting;

    #[test]
    fn only_the_removed_proxy_variables_are_no_settings() {
        assert!(is_setting("USE_PROXY"));
        assert!(!is_setting("HTTPS_PROXY"));
    }
}
