//! Finds the environment variables that may affect a run. The report prints a replay command that
//! repeats the run, and that command must set these variables to work in another shell.
//!
//! Nothing tells which variables a process reads, so this is a guess. A variable counts if it is
//! set, and if its name is a word in a script that the test seems to run, or in a command of the
//! server file. With `start: $HERE/start.sh`, a `$CACHE_SIZE` in that script is found. A variable
//! that only a compiled program reads is not.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use super::program::Program;
use super::server_file::ServerFile;
use super::variables::PROXY_VARIABLES;

/// How much of a script `synod test` searches for the names of environment variables.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// Variables that a replay need not set. Every shell has those of the first line, and the test
/// itself sets those of the second.
const AMBIENT: &str = "HOME HOSTNAME LANG LC_ALL LOGNAME OLDPWD PATH PWD SHELL SHLVL TERM TMPDIR USER \
    ADDRESS ADDRESSES HERE NODE NODES NUMBER PEERS SYNOD SYNOD_DATA_DIR SYNOD_WORKLOAD";

impl Program {
    /// The names of the variables that are set, and that the server file, the program or their
    /// scripts mention.
    pub(super) fn mentioned_variables(&self) -> Vec<String> {
        let mut texts = Vec::new();
        // The program, each of its arguments and each word of a command may be a script, as in
        // `--bin python3 node.py`. `read_script` skips those that are not.
        let mut scripts: BTreeSet<PathBuf> = self.arguments.iter().map(PathBuf::from).collect();
        scripts.insert(self.path.clone());
        if let Some(file) = &self.server {
            for command in file.commands() {
                texts.push(command.to_owned());
                scripts.extend(words_as_paths(command, file));
            }
        }
        texts.extend(scripts.iter().filter_map(|path| read_script(path)));

        // A `$` before a name is not required, because a script may be in any language, as in
        // Python's `os.environ["CACHE_SIZE"]`. The set removes repetitions and sorts the names.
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

/// Each word of a shell command, as a path from the directory of the server file. Commands call
/// that directory `$HERE`, so `"$HERE/start.sh"` and `start.sh` give the same path.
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
    // A server does not get `http_proxy` and the like, because its network has no route to a proxy.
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
