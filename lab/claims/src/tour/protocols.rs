//! The stops on voting protocols. They run [scripts](synod_sim::script), and compare what the replicas have applied.

use anyhow::{Context as _, Result};
use synod_chart::{Axis, Chart, Color, page};
use synod_core::NodeId;
use synod_sim::families::{MultiPaxosFamily, PaxosFamily, PbftFamily, RaftFamily};
use synod_sim::family::Family;
use synod_sim::script::Runner;
use synod_simulate::messages::{PerDecision, one_at_a_time};

use super::answer::{Answer, counted, findings};
use super::pictures;

/// A cluster at the end of a script.
pub(super) struct Ending {
    /// The commands that each honest, running replica has applied.
    logs: Vec<(NodeId, Vec<String>)>,
    /// The one of them that is the leader.
    leader: Option<NodeId>,
    /// The number of falsified messages.
    lies: usize,
}

impl Ending {
    /// Runs commands that are separated by semicolons.
    fn of<F: Family>(script: &str) -> Result<Ending> {
        let mut runner = Runner::of::<F>();
        for (number, command) in (1..).zip(script.split(';')) {
            runner.line(number, command.trim(), &mut String::new())?;
        }
        let cluster = runner.cluster().context("the script starts no cluster")?;
        let mut ending = Ending { logs: Vec::new(), leader: None, lies: cluster.liars.told.len() };
        let running = cluster.nodes.values().flat_map(|node| &node.replica);
        for replica in running.filter(|replica| !cluster.liars.nodes.contains(&replica.id())) {
            let applied =
                replica.machine().applied.iter().map(|(.., word)| String::from_utf8_lossy(word).into_owned());
            ending.logs.push((replica.id(), applied.collect()));
            ending.leader =
                ending.leader.or(replica.status().leader.filter(|leader| *leader == replica.id()));
        }
        Ok(ending)
    }

    /// The log of all replicas, if they have the same.
    fn common_log(&self) -> Option<&[String]> {
        let (_, first) = self.logs.first()?;
        self.logs.iter().all(|(_, log)| log == first).then_some(first)
    }

    fn chart(&self) -> Chart {
        let y = Axis::rows(self.logs.iter().map(|(id, _)| format!("{id:?}")));
        let mut chart =
            Chart::new("applied commands", pictures::size(self.logs.len()), Axis::linear(0.0..4.0), y);
        for (row, (id, log)) in self.logs.iter().enumerate() {
            let top = row as f64;
            for (column, word) in log.iter().enumerate() {
                let left = column as f64;
                chart.bars(Color::Teal, 0.3, [(left..left + 0.95, top + 0.15..top + 0.85)]);
                chart.label((left, top + 0.5), word);
            }
            let remark = if self.leader == Some(*id) {
                "(leader)"
            } else if log.is_empty() {
                "(nothing)"
            } else {
                ""
            };
            chart.label((log.len() as f64, top + 0.5), remark);
        }
        chart
    }
}

fn logs(setups: [&str; 2], runs: &[Ending; 2]) -> String {
    let cards = setups.iter().zip(runs).map(|(setup, run)| page::card(setup, "", &run.chart()));
    pictures::cards(cards, "What each honest, running replica has applied, in order.", &[])
}

const PROPOSALS: [&str; 2] = ["tea", "coffee"];

pub(super) fn propose_two_values(seed: u64) -> Result<[Ending; 2]> {
    let [one, other] = PROPOSALS;
    let run = |crashes| {
        Ending::of::<PaxosFamily>(&format!(
            "cluster 5 seed={seed}; {crashes}; submit n1 {one}; submit n2 {other}; run 10s"
        ))
    };
    Ok([run("crash n4; crash n5")?, run("crash n3; crash n4; crash n5")?])
}

pub(super) fn properties(runs: &[Ending; 2]) -> Answer {
    let setups = ["Paxos, two of five crashed", "Three of five crashed"];
    let decisions =
        |run: &Ending| run.logs.iter().filter_map(|(_, log)| log.first().cloned()).collect::<Vec<_>>();
    let verdicts = |run: &Ending| {
        let decided = decisions(run);
        [
            decided.len() == run.logs.len(),
            decided.iter().all(|value| *value == decided[0]),
            decided.iter().all(|value| PROPOSALS.contains(&value.as_str())),
        ]
    };
    let describe = |run: &Ending| {
        let [termination, agreement, validity] =
            verdicts(run).map(|holds| if holds { "holds" } else { "fails" });
        let mut values = decisions(run);
        let count = values.len();
        values.dedup();
        let values =
            if count == 0 { "anything".to_owned() } else { format!("\"{}\" first", values.join("\" or \"")) };
        format!(
            "{count} of {} running replicas decided {values}; termination {termination}, agreement {agreement}, validity {validity}.",
            run.logs.len()
        )
    };
    Answer {
        is_yes: verdicts(&runs[0]) == [true; 3],
        findings: findings(setups, runs, describe),
        picture: logs(setups, runs),
    }
}

pub(super) fn count_messages(_seed: u64) -> Result<[PerDecision; 2]> {
    let count = |protocol| one_at_a_time(protocol, 3).with_context(|| format!("{protocol} did not commit"));
    Ok([count("multipaxos")?, count("paxos")?])
}

pub(super) fn paxos(runs: &[PerDecision; 2]) -> Answer {
    let setups = ["Multi-Paxos", "Basic Paxos"];
    let describe = |cost: &PerDecision| {
        format!("a decision took {:.0} messages and {:.0} disk syncs.", cost.messages, cost.syncs)
    };
    let cards = [
        pictures::bars("Messages per decision", setups, runs.map(|cost| cost.messages)),
        pictures::bars("Disk syncs per decision", setups, runs.map(|cost| cost.syncs)),
    ];
    Answer {
        is_yes: runs[0].messages < runs[1].messages,
        findings: findings(setups, runs, describe),
        picture: pictures::cards(cards, "", &[]),
    }
}

pub(super) fn elect_a_lagging_replica(seed: u64) -> Result<[Ending; 2]> {
    // n2 is paused while the election timeout passes, so that n3 is the first candidate.
    let script = format!(
        "cluster 3 seed={seed}; timeout n1; settle; partition n1 n2 / n3; submit n1 x; settle; crash n1; heal; \
         pause n2; tick 3s; resume n2; timeout n3; settle; run 10s"
    );
    Ok([Ending::of::<RaftFamily>(&script)?, Ending::of::<MultiPaxosFamily>(&script)?])
}

pub(super) fn raft(runs: &[Ending; 2]) -> Answer {
    let setups = ["Raft", "Multi-Paxos"];
    let describe = |run: &Ending| {
        let winner = run.leader.map_or("no replica".to_owned(), |leader| format!("{leader:?}"));
        let holders = run.logs.iter().filter(|(_, log)| *log == ["x"]).count();
        format!(
            "{winner} became the leader, and {holders} of {} running replicas ended with x.",
            run.logs.len()
        )
    };
    Answer {
        is_yes: runs[0].leader == Some(NodeId(3)),
        findings: findings(setups, runs, describe),
        picture: logs(setups, runs),
    }
}

pub(super) fn let_the_primary_lie(seed: u64) -> Result<[Ending; 2]> {
    let run = |faults| {
        Ending::of::<PbftFamily>(&format!(
            "cluster 4 seed={seed} view_timeout=400ms heartbeat=100ms; run 50ms; {faults}; submit n2 north; submit n3 south; run 5s"
        ))
    };
    Ok([run("liar n1")?, run("crash n1; crash n4")?])
}

pub(super) fn pbft(runs: &[Ending; 2]) -> Answer {
    let setups = ["The primary n1 lies", "Two replicas are silent, one more than f"];
    let describe = |run: &Ending| {
        let lies = if run.lies > 0 {
            format!("despite at least {}, ", counted(run.lies, "false message"))
        } else {
            String::new()
        };
        let applied = match run.common_log() {
            None => "ended with different logs".to_owned(),
            Some([]) => "decided nothing".to_owned(),
            Some(log) => format!("all applied \"{}\"", log.join("\", then \"")),
        };
        let primary =
            run.leader.map(|leader| format!(", with {leader:?} as their primary")).unwrap_or_default();
        format!("{lies}the {} {applied}{primary}.", counted(run.logs.len(), "other replica"))
    };
    Answer {
        is_yes: runs[0].lies > 0 && runs[0].common_log().is_some_and(|log| !log.is_empty()),
        findings: findings(setups, runs, describe),
        picture: logs(setups, runs),
    }
}
