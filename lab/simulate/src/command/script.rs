//! `synod simulate script`: runs a script step by step, and prints its effects.

use std::path::Path;
use std::process::ExitCode;

use synod_sim::families::Simulated;
use synod_sim::family::Family;
use synod_sim::script::{self, Runner, ScriptError};
use synod_store_sim::protocols;

macro_rules! runner {
    ($($module:ident: $protocol:ident,)*) => {
        /// The effects of a script under a known protocol, and their hash.
        fn run(protocol: &str, text: &str) -> Result<(String, u64), ScriptError> {
            $({
                type Chosen = Simulated<synod_protocols::$module::$protocol>;
                if protocol == Chosen::NAME {
                    return script::replay_with_hash(text, Runner::of::<Chosen>());
                }
            })*
            unreachable!("{protocol} is not in the table")
        }
    };
}

synod_protocols::each_protocol!(runner);

pub(super) fn replay(protocol: &str, file: &Path) -> anyhow::Result<ExitCode> {
    let text =
        std::fs::read_to_string(file).map_err(|error| anyhow::anyhow!("{}: {error}", file.display()))?;
    let result = run(protocols::find(protocol)?.name(), &text);
    // The error begins with line and column.
    let (text, hash) = result.map_err(|error| anyhow::anyhow!("{}:{error}", file.display()))?;
    print!("{text}");
    eprintln!("trace hash {hash:016x}");
    Ok(ExitCode::SUCCESS)
}
