//! What determines a simulated run: its protocol, its seed and what the seed may draw.

use std::num::ParseIntError;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use synod_chart::text::{COLUMNS, hanging};
use synod_sim::faults::{FaultKind, FaultSet};
use synod_sim::swarm::RunOptions;

/// The options of one run.
#[derive(Args)]
pub struct RunArgs {
    /// The protocol
    #[arg(long, default_value = "raft")]
    pub protocol: String,

    /// Number of members [default: chosen by the seed]
    #[arg(long)]
    pub nodes: Option<u64>,

    /// The seed
    #[arg(long, default_value_t = 1)]
    pub seed: u64,

    /// Faults to inject: `all`, `none`, names separated by commas, or `-name` for all but that one;
    /// `help` lists them
    #[arg(long, default_value = "all", allow_hyphen_values = true)]
    faults: String,

    /// Duration of the faults in each run, in simulated seconds; afterwards the cluster must
    /// recover
    #[arg(long, default_value_t = 40)]
    seconds: u64,

    /// Set an option of the protocol
    #[arg(long = "option", value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// Inject only these of the seed's faults. The command that replays a shrunk failure has their
    /// numbers
    #[arg(long, value_name = "N,N")]
    keep: Option<Vec<Numbers>>,

    /// Number of Byzantine members; may be more than the protocol tolerates
    #[arg(long)]
    liars: Option<usize>,

    /// Begin with two members and a witness, and inject the faults `witness-*` too
    #[arg(long)]
    witness: bool,
}

/// Numbers separated by commas; possibly none, as a failure may need no fault.
#[derive(Clone)]
struct Numbers(Vec<usize>);

impl FromStr for Numbers {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Numbers, ParseIntError> {
        let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
        words.map(str::parse).collect::<Result<_, _>>().map(Numbers)
    }
}

impl RunArgs {
    /// Prints the list of faults if it was asked for, and returns whether it was.
    pub fn lists_faults(&self) -> bool {
        let asked = self.faults == "help";
        if asked {
            for kind in FaultKind::ALL {
                print!("{}", hanging(&format!("{:<17}", kind.name()), kind.story(), COLUMNS));
            }
        }
        asked
    }

    /// The options for the simulator.
    ///
    /// # Errors
    /// If a fault or an option is malformed.
    pub fn wishes(&self) -> anyhow::Result<RunOptions> {
        let faults = FaultSet::parse(&self.faults)
            .map_err(|error| anyhow::anyhow!("--faults {}: {error}", self.faults))?;
        let mut set = Vec::new();
        for word in &self.set {
            let (name, value) = word
                .split_once('=')
                .ok_or_else(|| anyhow::anyhow!("--option {word}: NAME=VALUE expected"))?;
            set.push((name.to_owned(), value.to_owned()));
        }
        Ok(RunOptions {
            nodes: self.nodes,
            faults,
            safety: Duration::from_secs(self.seconds),
            options: set,
            keep: self
                .keep
                .as_ref()
                .map(|keep| keep.iter().flat_map(|numbers| numbers.0.clone()).collect()),
            liars: self.liars,
            has_witness: self.witness,
        })
    }
}

impl RunArgs {
    /// Parses the words that follow a command's name.
    ///
    /// # Errors
    /// If they are not options of a run.
    pub fn typed<'a>(words: impl Iterator<Item = &'a str>) -> Result<RunArgs, clap::Error> {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            run: RunArgs,
        }
        clap::Parser::try_parse_from(std::iter::once("synod").chain(words))
            .map(|line: Line| line.run)
    }
}

#[cfg(test)]
mod tests {
    use synod_sim::report;

    use super::*;

    /// The command of a report gives the same run, also if it keeps no fault at all.
    #[test]
    fn a_printed_command_can_be_typed() {
        for keep in [None, Some(vec![]), Some(vec![3]), Some(vec![0, 2, 17])] {
            let wishes =
                RunOptions { keep, nodes: Some(5), liars: Some(2), ..RunOptions::default() };
            let command = report::command("pbft", 7, &wishes);
            let run = RunArgs::typed(command.split(' ').skip(2));
            let run = run.unwrap_or_else(|error| panic!("{command}: {error}"));
            assert_eq!((run.protocol.as_str(), run.seed), ("pbft", 7));
            assert_eq!(report::command("pbft", 7, &run.wishes().expect("valid")), command);
        }
        assert!(RunArgs::typed(["--keep", "1,x"].into_iter()).is_err());
    }
}
