//! Synod against etcd's recorded answers, for every chain of `tests/data/etcd/certificates/generate`:
//! presented at the client port, presented at the peer port, and presented by a peer that the
//! member dials. `just record-certificates` records them.

use std::fs;

use synod_rig::Program;

use super::chains::{Case, directory};
use crate::common::{SYNOD, etcd_directory, sample};

/// The chains that etcd admits and Synod refuses. docs/reference/etcd-differences.md has the
/// reasons.
const STRICTER: &[&str] = &[
    "leaf: CA:FALSE with pathlen",
    "leaf: critical CRL distribution point",
    "trusted intermediate: version 1",
    "root: P-224",
    "root: RSA-1024",
    "path: 17 certificates",
    "CRL: lists a trusted intermediate that is not sent",
];

/// The verdicts on a chain as a client, as a peer, and when dialled.
fn verdicts(program: &Program, case: Case) -> [bool; 3] {
    let [client, peer] = match case.serve(program) {
        Some(cluster) => {
            [cluster.members[0].client, cluster.members[0].peer].map(|port| case.is_admitted(port))
        }
        None => [false; 2],
    };
    [client, peer, case.is_dialled(program)]
}

/// The verdicts on these chains, in order.
fn all_verdicts(program: &Program, cases: &[Case]) -> Vec<(Case, [bool; 3])> {
    std::thread::scope(|scope| {
        let work = |part: &[Case]| {
            part.iter().map(|case| (*case, verdicts(program, *case))).collect::<Vec<_>>()
        };
        let parts: Vec<_> = cases
            .chunks(cases.len().div_ceil(4))
            .map(|part| scope.spawn(move || work(part)))
            .collect();
        parts.into_iter().flat_map(|part| part.join().expect("no panic")).collect()
    })
}

fn row(case: Case, verdicts: [bool; 3]) -> String {
    let words = verdicts.map(|is_admitted| if is_admitted { "admitted" } else { "refused" });
    format!("{}\t{}", case.name(), words.join("\t"))
}

/// The rows of `answers.tsv`.
fn recorded() -> Vec<String> {
    let text = fs::read_to_string(directory().join("answers.tsv")).expect("answers.tsv");
    text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Synod admits no chain that etcd refuses, and refuses only the listed ones that etcd admits. A
/// quick run takes a sample, because each chain starts two members. `.ci/run` takes all.
#[test]
fn chains_are_judged_as_by_etcd() {
    let cases = Case::all();
    let recorded = recorded();
    assert!(cases.len() >= 100 && cases.len() == recorded.len(), "record the answers again");
    let cases: Vec<Case> = sample(cases).collect();
    let ours = all_verdicts(&Program::synod(SYNOD), &cases);
    let mut wrong = Vec::new();
    for ((case, ours), line) in ours.into_iter().zip(sample(recorded)) {
        let (name, words) = line.split_once('\t').expect("a row");
        assert_eq!(name, case.name(), "record the answers again");
        let words: Vec<&str> = words.split('\t').collect();
        let etcd = [0, 1, 2].map(|role| words[role] == "admitted");
        let mut expected = if STRICTER.contains(&name) { [false; 3] } else { etcd };
        assert!(expected != etcd || !STRICTER.contains(&name), "etcd refuses '{name}' too");
        // etcd does not look at its revocation list when it dials.
        expected[2] &= case.pem("crl").is_empty() || expected[1];
        if ours != expected {
            wrong.push(format!("etcd:  {line}\nSynod: {}", row(case, ours)));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The record has the answers of a real etcd. `just record-certificates` writes it.
#[test]
#[ignore = "long run: just prove"]
fn the_record_is_etcds() {
    let path = etcd_directory().join("etcd");
    let etcd = Program::etcd(&path).expect("etcd");
    let version =
        std::process::Command::new(&path).arg("--version").output().expect("etcd runs").stdout;
    let version = String::from_utf8_lossy(&version);
    let version: Vec<&str> = version.lines().filter(|line| line.contains("Version")).collect();
    let rows: String = all_verdicts(&etcd, &Case::all())
        .into_iter()
        .map(|(case, verdicts)| row(case, verdicts) + "\n")
        .collect();
    let file = directory().join("answers.tsv");
    if std::env::var_os("SYNOD_UPDATE").is_some() {
        let text = format!("# {}\n# chain\tclient\tpeer\tdialled\n{rows}", version.join(", "));
        fs::write(&file, text).expect("written");
    }
    // The head names the build that was recorded; any other must give the same answers.
    let recorded = recorded();
    assert_eq!(recorded.len(), rows.lines().count());
    for (recorded, found) in recorded.iter().zip(rows.lines()) {
        assert_eq!(recorded, found);
    }
}
