//! Synod against etcd's recorded answers, for every chain of `bench/certificate-chains`: presented at the client port,
//! presented at the peer port, and presented by a peer that the member dials. `just record-certificates` records them.

use std::fs;

use super::chains::{Case, directory};
use super::common::SYNOD;

/// The chains that etcd admits and Synod refuses. docs/etcd-differences.md has the reasons.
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
fn verdicts(program: &str, case: Case) -> [bool; 3] {
    let [alone, joining] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let [client, peer] = match case.serve(program, alone.path()) {
        Some((member, peer)) => [member.port, peer].map(|port| case.is_admitted(port)),
        None => [false; 2],
    };
    [client, peer, case.is_dialled(program, joining.path())]
}

/// The verdicts on all chains, in order.
fn all_verdicts(program: &str) -> Vec<(Case, [bool; 3])> {
    let cases = Case::all();
    std::thread::scope(|scope| {
        let work =
            |part: &[Case]| part.iter().map(|case| (*case, verdicts(program, *case))).collect::<Vec<_>>();
        let parts: Vec<_> =
            cases.chunks(cases.len().div_ceil(4)).map(|part| scope.spawn(move || work(part))).collect();
        parts.into_iter().flat_map(|part| part.join().expect("no panic")).collect()
    })
}

fn row(case: Case, verdicts: [bool; 3]) -> String {
    let words = verdicts.map(|is_admitted| if is_admitted { "admitted" } else { "refused" });
    format!("{}\t{}", case.name(), words.join("\t"))
}

/// Synod admits no chain that etcd refuses, and refuses only the listed ones that etcd admits.
#[test]
fn chains_are_judged_as_by_etcd() {
    let recorded = fs::read_to_string(directory().join("answers.tsv")).expect("answers.tsv");
    let recorded: Vec<&str> = recorded.lines().filter(|line| !line.starts_with('#')).collect();
    let ours = all_verdicts(SYNOD);
    assert!(ours.len() >= 100 && ours.len() == recorded.len(), "record the answers again");
    let mut wrong = Vec::new();
    for ((case, ours), line) in ours.into_iter().zip(recorded) {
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

/// Records the answers of the etcd that the variable ETCD names.
#[test]
#[ignore = "needs etcd: just record-certificates"]
fn record() {
    let etcd = std::env::var("ETCD").expect("ETCD names the program");
    let version = std::process::Command::new(&etcd).arg("--version").output().expect("etcd runs").stdout;
    let version = String::from_utf8_lossy(&version);
    let version: Vec<&str> = version.lines().filter(|line| line.contains("Version")).collect();
    let rows: Vec<String> =
        all_verdicts(&etcd).into_iter().map(|(case, verdicts)| row(case, verdicts)).collect();
    let text = format!("# {}\n# chain\tclient\tpeer\tdialled\n{}\n", version.join(", "), rows.join("\n"));
    fs::write(directory().join("answers.tsv"), text).expect("written");
}
