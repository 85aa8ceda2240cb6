//! The decision as a table, and its safety rules for every combination of inputs.

use std::time::Duration;

use synod_core::NodeId;

use super::*;
use crate::{Decline, HolderWatch, LoneFounder};

const CLUSTER: u64 = 7;
const ME: NodeId = NodeId(1);
const ADDED: NodeId = NodeId(4);
const APPLICANT: NodeId = NodeId(99);

const DIRECTORIES: [&str; 10] = [
    "empty",
    "remains",
    "damaged",
    "own-log",
    "joined-log",
    "lost",
    "no-state",
    "member",
    "restored",
    "forced",
];
const OPTIONS: [&str; 8] =
    ["replace", "force", "force-any", "file", "url", "backup", "harmless", "cannot-force"];
const ENTRIES: [&str; 5] = ["found", "first", "later", "join", "apply"];
const ANSWERS: [&str; 14] = [
    "silent",
    "gone",
    "absent",
    "empty",
    "etcd",
    "awaits",
    "added",
    "has-run",
    "leader",
    "unlisted",
    "replaying",
    "restored",
    "old-token",
    "stranger",
];

fn contents(name: &str) -> Contents {
    let log_of = |node| Some(synod_wal::Identity { cluster: CLUSTER, node });
    match name {
        "empty" => Contents::Empty,
        "remains" => Contents::NoIdentity { is_damaged: false, owner: None },
        "damaged" => Contents::NoIdentity { is_damaged: true, owner: None },
        "own-log" => Contents::NoIdentity { is_damaged: true, owner: log_of(ME) },
        "joined-log" => Contents::NoIdentity { is_damaged: true, owner: log_of(ADDED) },
        "lost" => Contents::Lost,
        "no-state" => Contents::LostState,
        "member" => Contents::Member { is_restored: false, was_forced: false },
        "restored" => Contents::Member { is_restored: true, was_forced: false },
        "forced" => Contents::Member { is_restored: false, was_forced: true },
        other => panic!("no directory is called {other}"),
    }
}

fn request<'a>(words: impl IntoIterator<Item = &'a str>) -> Request {
    let identity = LoneFounder { id: ME, cluster: CLUSTER, founders_digest: 0, name: 0 };
    let mut request = Request::new(identity, APPLICANT, Entry::Found);
    for word in words {
        match word {
            "found" => {}
            "first" => request.entry = Entry::FoundFirst,
            "later" => request.entry = Entry::FoundLater,
            "create" => request.entry = Entry::Create,
            "await" => request.entry = Entry::AwaitCreator,
            "join" => request.entry = Entry::Join,
            "apply" => request.entry = Entry::Apply,
            "replace" => request.replaces_itself = true,
            "scale" => request.awaits_scaling = true,
            "force" => request.force = Force::Member,
            "force-any" => request.force = Force::IfMember,
            "file" => request.restore = Restore::File,
            "url" => request.restore = Restore::Continuous { digest: 0, chooses: true },
            "backup" => request.has_backup = true,
            "recorded" => request.record = Some(MachineRecord::default()),
            "unmounted" => request.record.get_or_insert_default().is_volume_absent = true,
            "grown" => request.record.get_or_insert_default().has_unlisted_peers = true,
            "grown-restored" => {
                let record = request.record.get_or_insert_default();
                record.has_unlisted_peers = true;
                record.had_same_restore = true;
            }
            "nearby" => request.nearby = Some(NearbyMember { is_restored: false }),
            "restored-near" => request.nearby = Some(NearbyMember { is_restored: true }),
            "harmless" => request.may_lose_disk = true,
            "cannot-force" => request.can_continue_alone = false,
            other => panic!("no option is called {other}"),
        }
    }
    request
}

/// A member whose cluster has the member `id` at this process's address.
fn listing(id: NodeId, has_run: bool) -> ClusterView {
    let at_address = Some(Listing { id, has_run, is_founder: id == ME });
    let with_id = at_address.filter(|member| member.id == ME);
    ClusterView { cluster: CLUSTER, at_address, with_id, has_data: true, ..ClusterView::default() }
}

fn answer(name: &str, position: usize) -> Answer {
    let other = ClusterView { cluster: 8, has_data: true, ..ClusterView::default() };
    Answer::Member(match name {
        "silent" | "gone" => return Answer::Silent,
        "absent" => return Answer::Absent,
        "empty" => return Answer::Empty { id: NodeId(position as u64), creates: Some(CLUSTER) },
        "itself" => return Answer::Empty { id: APPLICANT, creates: Some(CLUSTER) },
        "etcd" => return Answer::Etcd,
        "awaits" => listing(ME, false),
        "added" => listing(ADDED, false),
        "added-ran" => listing(ADDED, true),
        "has-run" => listing(ME, true),
        "leader" => ClusterView { is_leader: true, ..listing(ME, true) },
        "admits" => ClusterView { is_leader: true, ..listing(APPLICANT, true) },
        "from-file" => ClusterView { is_restored: true, ..listing(ME, false) },
        "unlisted" => ClusterView { cluster: CLUSTER, ..other },
        "replaying" => ClusterView { is_replaying: true, ..listing(ME, false) },
        "restored" => ClusterView { is_restored: true, has_other_token: true, ..other },
        "grown" => ClusterView { cluster: 8, ..listing(ADDED, true) },
        "old-token" => ClusterView { cluster: 8, has_other_token: true, ..listing(ADDED, true) },
        "alias" => ClusterView { has_only_foreign_urls: true, ..listing(ADDED, true) },
        "paxos" => ClusterView { is_incompatible: true, ..listing(ADDED, false) },
        "stranger" => ClusterView { has_only_foreign_urls: true, is_leader: true, ..other },
        other => panic!("no answer is called {other}"),
    })
}

/// The answers of the listed peers. A name that ends in `!` is a caller's answer. They are those
/// after a minute, unless a peer is `silent`; a peer that is still silent then is called `gone`.
fn evidence<'a>(names: impl IntoIterator<Item = &'a str>) -> Evidence {
    let mut peers = Vec::new();
    let mut waited = Duration::from_secs(60);
    for (position, name) in names.into_iter().enumerate() {
        let (name, source) = match name.strip_suffix('!') {
            Some(name) => (name, Source::Caller),
            None if position == 0 => (name, Source::FirstFounder),
            None => (name, Source::Listed),
        };
        if name == "silent" {
            waited = BRIEF_SILENCE_MAX / 2;
        }
        peers.push(Peer { source, urls: Vec::new(), answer: answer(name, position) });
    }
    Evidence { waited, peers, reach: Some(Reach::Machine), ..Evidence::default() }
}

/// The directory, the request, the peers' answers, and how the decision's text begins.
const TABLE: &str = "
    member     | join replace url   | silent has-run    | Ok(Resume
    member     | file               |                   | Err(RestoreOverData
    restored   | file               |                   | Ok(Resume
    member     | force              | absent gone       | Ok(Force
    member     | force              | empty stranger    | Ok(Force
    member     | force              | absent silent     | Ok(Wait(SilentPeers
    member     | force              | silent has-run    | Err(ForceBesidePeer(1)
    member     | force cannot-force | absent absent     | Err(ForceUnsupported
    forced     | force              | absent absent     | Ok(Resume
    empty      | force              | absent absent     | Err(ForceWithoutData
    empty      | force-any backup   | absent absent     | Ok(CheckBackup
    no-state   | found              | absent has-run    | Ok(Resume
    no-state   | found              | absent silent     | Ok(Wait(SilentPeers
    no-state   | found              | absent empty      | Err(StateLost
    own-log    | found              | absent absent     | Ok(RebuildIdentity(None
    joined-log | replace            | silent leader     | Ok(RebuildIdentity(Some(1
    joined-log | found              | absent absent     | Err(IdentityDamaged
    damaged    | replace            | absent leader     | Ok(Apply(1
    lost       | found              | absent leader     | Err(DataLost
    lost       | replace            | silent leader     | Ok(Apply(1
    lost       | replace            | empty empty       | Ok(Wait(NoMemberAnswers
    lost       | replace            |                   | Err(NobodyToAsk
    remains    | url backup         | absent absent     | Ok(CheckBackup
    empty      | found              |                   | Ok(Create
    empty      | found              | absent gone       | Ok(Create
    empty      | found              | awaits stranger   | Ok(Create
    empty      | found              | old-token etcd    | Ok(Create
    empty      | found              | empty silent      | Ok(Wait(SilentPeers
    empty      | found              | silent has-run    | Err(DataLost
    empty      | found              | grown empty       | Err(DataLost
    empty      | found              | unlisted empty    | Err(Removed
    empty      | found              | empty restored    | Err(SecondCluster
    empty      | harmless           | silent has-run    | Ok(Create
    empty      | backup             | empty empty       | Ok(CheckBackup
    empty      | backup             | awaits gone       | Ok(Create
    empty      | url backup         | empty empty       | Ok(CheckBackup
    empty      | url backup         | empty awaits      | Ok(Restore(EarlierChoice
    empty      | file backup        |                   | Ok(CheckBackup
    empty      | recorded           |                   | Ok(Create
    empty      | unmounted          |                   | Err(VolumeAbsent
    empty      | unmounted          | empty absent      | Err(VolumeAbsent
    empty      | unmounted url      |                   | Err(VolumeAbsent
    empty      | unmounted replace  | absent leader     | Ok(Apply(1
    empty      | grown              |                   | Err(UnlistedPeers
    empty      | grown force-any    |                   | Err(UnlistedPeers
    empty      | grown replace      |                   | Err(UnlistedPeers
    empty      | grown replace      | leader!           | Ok(Apply
    empty      | grown url          |                   | Ok(Restore
    empty      | grown-restored url |                   | Err(UnlistedPeers
    empty      | nearby             |                   | Err(DataNearby
    empty      | nearby url         |                   | Ok(Restore
    empty      | restored-near url  |                   | Err(DataNearby
    member     | unmounted nearby   |                   | Ok(Resume
    empty      | file               | empty absent      | Ok(Restore(OwnChoice
    empty      | create             |                   | Ok(Create
    empty      | create replace     | absent absent     | Ok(Create
    empty      | create             | absent has-run    | Err(DataLost
    empty      | create             | awaits absent     | Ok(Enter
    empty      | create file        | absent absent     | Ok(Restore(OwnChoice
    member     | create             |                   | Err(CreateOverData
    lost       | create replace     | absent leader     | Err(CreateOverData
    empty      | await              |                   | Err(NobodyToAsk
    empty      | await replace      |                   | Err(NobodyToAsk
    empty      | await replace      | leader!           | Ok(Apply
    empty      | await              | absent gone       | Ok(Wait(FirstFounderMissing
    empty      | await replace      | empty empty       | Ok(Wait(FirstFounderMissing
    empty      | await              | awaits silent     | Ok(Wait(SilentPeers
    empty      | await              | awaits gone       | Ok(Enter
    empty      | await replace      | awaits empty      | Ok(Enter
    empty      | await              | awaits has-run    | Err(DataLost
    empty      | await file         | absent absent     | Ok(Wait(FirstFounderMissing
    empty      | await file         | from-file absent  | Ok(Restore(OwnChoice
    empty      | await file         | awaits absent     | Err(OtherBeginning
    empty      | await              | from-file absent  | Err(OtherBeginning
    empty      | later              | empty awaits      | Ok(Wait(FirstFounderMissing
    empty      | later              | awaits absent     | Ok(Create
    empty      | later              | added absent      | Ok(Enter
    empty      | first              | absent added      | Ok(Enter
    empty      | join               | unlisted added    | Ok(Enter { peer: 1
    empty      | join               | stranger added    | Ok(Enter { peer: 1
    empty      | join               | added silent      | Ok(Wait(SilentPeers
    empty      | join               | added added-ran   | Err(DataLost
    empty      | join               | unlisted absent   | Err(NotAdded
    empty      | join               | paxos absent      | Err(Incompatible
    empty      | join               | absent etcd       | Err(Etcd(1
    empty      | join               | absent empty      | Err(TimedOut
    empty      | join               |                   | Err(NobodyToAsk
    empty      | replace            | empty empty       | Ok(Create
    empty      | replace            | empty awaits      | Ok(Create
    empty      | replace            | stranger!         | Ok(Create
    empty      | replace            | leader!           | Ok(Apply
    empty      | replace            | empty gone        | Ok(Wait(FoundersMissing
    empty      | replace            | empty itself      | Ok(Wait(FoundersMissing
    empty      | replace            | empty replaying   | Ok(Wait(NoLeader
    empty      | replace            | awaits stranger   | Ok(Wait(NoLeader
    empty      | replace            | stranger leader   | Ok(Apply(1
    empty      | replace            | alias absent      | Err(MaybeStranger
    empty      | join               | alias absent      | Err(MaybeStranger
    empty      | join replace       | added absent      | Ok(Enter
    empty      | join replace       | awaits awaits     | Ok(Enter
    empty      | join replace       | empty empty       | Ok(Wait(NoMemberAnswers
    empty      | apply              | awaits            | Err(FounderAddress
    empty      | apply              | leader            | Err(DataLost
    empty      | apply              | stranger          | Ok(Apply
    empty      | url                | empty empty       | Ok(Restore(OwnChoice
    empty      | url                | empty awaits      | Ok(Restore(EarlierChoice
    empty      | url                | stranger!         | Ok(Restore(OwnChoice
    empty      | url                | empty gone        | Ok(Wait(FoundersMissing
    empty      | url                | silent has-run    | Ok(SkipRestore";

/// A forced start waits for a witness that does not answer, but not for ever.
#[test]
fn a_lost_witness_only_delays_a_forced_start() {
    let mut start = Start::new(contents("member"), StateFiles::New, request(["force"]));
    let mut evidence = Evidence { holder: Some(HolderWatch::new(ME, 1)), ..evidence(["absent"]) };
    assert_eq!(start.decide(&evidence), Ok(Step::Force));
    evidence.waited = LONG_SILENCE_MAX * 2;
    assert_eq!(start.decide(&evidence), Ok(Step::Wait(Obstacle::Holder)));
}

/// Each kind of start stops waiting on silence in time, also while a caller says nothing. The
/// limits are those of the manual.
#[test]
fn silence_delays_each_start_only_briefly() {
    const ROWS: &str = "
        empty   | found          |              | 5  | Create
        empty   | replace        |              | 5  | Create
        empty   | backup         |              | 5  | Create
        empty   | join           | added gone   | 5  | Enter
        empty   | join replace   | added gone   | 5  | Enter
        empty   | apply          | added gone   | 5  | Enter
        own-log | found          | gone gone    | 5  | RebuildIdentity
        empty   | found          | empty gone   | 15 | Create
        empty   | backup         | awaits gone  | 15 | Create
        empty   | file           | empty gone   | 15 | Restore
        member  | force          | gone gone    | 15 | Force";
    for row in ROWS.trim().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let request = request(cells[1].split(' '));
        let mut start = Start::new(contents(cells[0]), StateFiles::New, request);
        let mut evidence = Evidence {
            waited: Duration::ZERO,
            reach: Some(Reach::Network),
            has_unknown_caller: true,
            ..evidence(cells[2].split_whitespace())
        };
        let step = loop {
            assert!(evidence.waited.as_secs() < cells[3].parse().unwrap(), "{row}");
            match start.decide(&evidence).unwrap() {
                Step::Wait(_) => evidence.waited += Duration::from_millis(50),
                Step::CheckBackup => evidence.has_earlier_backup = Some(false),
                step => break step,
            }
        };
        assert!(format!("{step:?}").starts_with(cells[4]), "{row}: {step:?}");
        assert!(evidence.waited >= BRIEF_SILENCE_MAX, "{row}: it has not waited");
    }
}

/// Each rule has a row.
#[test]
fn the_table_of_starts() {
    for row in TABLE.trim().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let request = request(cells[1].split(' '));
        let mut start = Start::new(contents(cells[0]), StateFiles::New, request);
        let decision = format!("{:?}", start.decide(&evidence(cells[2].split_whitespace())));
        assert!(decision.starts_with(cells[3]), "{row}: {decision}");
    }
}

/// Whether a step is safe, in terms that do not depend on the order of the rules.
fn is_safe(step: &Step, directory: &str, request: &Request, answers: [&str; 2]) -> bool {
    let hears = |names: &[&str]| answers.iter().any(|answer| names.contains(answer));
    let has_run = hears(&["has-run", "leader"]);
    let cluster_runs = has_run || hears(&["awaits", "added", "unlisted", "replaying"]);
    let all_agree = answers.iter().all(|answer| matches!(*answer, "empty" | "awaits"));
    match step {
        Step::Resume if directory == "no-state" => cluster_runs,
        Step::Resume => matches!(directory, "member" | "restored" | "forced"),
        Step::Force => {
            let is_new_request = request.force != Force::No && directory != "forced";
            is_new_request && request.can_continue_alone && !cluster_runs && !hears(&["silent"])
        }
        Step::Restore(_) if request.restore != Restore::File => directory == "empty" && all_agree,
        // The backup is checked only as the last step before a cluster is created or restored.
        Step::CheckBackup => [Step::Create, Step::Restore(RestoredState::OwnChoice)]
            .iter()
            .filter(|step| **step == Step::Create || request.restore != Restore::No)
            .any(|step| is_safe(step, directory, request, answers)),
        Step::Create | Step::Restore(_) => {
            let is_founder = !matches!(request.entry, Entry::Join | Entry::Apply);
            if request.replaces_itself {
                return is_founder && directory == "empty" && all_agree;
            }
            let has_doubt = has_run || hears(&["silent", "unlisted", "added", "restored"]);
            let is_blank = matches!(directory, "empty" | "remains");
            is_founder && is_blank && (request.may_lose_disk || !has_doubt)
        }
        Step::Enter { id, .. } => {
            let may_have_voted = hears(&["silent"]) || (*id == ME && has_run);
            matches!(directory, "empty" | "remains") && !may_have_voted
        }
        Step::Apply(leader) => {
            let is_misled = answers[*leader] == "stranger" && (cluster_runs || hears(&["silent"]));
            !is_misled && (request.replaces_itself || (request.entry == Entry::Apply && !has_run))
        }
        Step::RebuildIdentity(_) => matches!(directory, "own-log" | "joined-log"),
        // The wait for silent peers has an end.
        Step::Wait(Obstacle::SilentPeers(_)) => hears(&["silent"]),
        Step::Wait(_) | Step::SkipRestore => true,
    }
}

/// No combination of a directory, a request and two answers leads to an unsafe step, or to a panic.
#[test]
fn every_combination_is_safe() {
    let mut requests = Vec::new();
    for entry in ENTRIES {
        for bits in 0..1 << OPTIONS.len() {
            let chosen = (0..OPTIONS.len()).filter(|bit| bits & 1 << bit != 0);
            requests.push(request(chosen.map(|bit| OPTIONS[bit]).chain([entry])));
        }
    }
    for answers in ANSWERS.into_iter().flat_map(|one| ANSWERS.map(|other| [one, other])) {
        let evidence = evidence(answers);
        for directory in DIRECTORIES {
            for request in &requests {
                let mut start = Start::new(contents(directory), StateFiles::New, *request);
                let Ok(step) = start.decide(&evidence) else { continue };
                let is_safe = is_safe(&step, directory, request, answers);
                assert!(is_safe, "{directory} {request:?} {answers:?}: {step:?}");
            }
        }
    }
}

/// An applicant enters only when the leader both admits and lists it. It remembers that it replaces
/// a member, so it may keep that member's state.
#[test]
fn an_applicant_follows_the_replies() {
    let mut start =
        Start::new(Contents::Lost, StateFiles::Replicated, request(["replace", "scale"]));
    let mut decide = |name, reply| start.decide(&Evidence { reply, ..evidence([name]) });
    assert_eq!(decide("leader", None), Ok(Step::Apply(0)));
    assert_eq!(decide("leader", Some(Reply::WrongToken)), Err(Refusal::WrongToken));
    let unwanted = Some(Reply::Declined(Decline::NoMember));
    assert_eq!(decide("leader", unwanted), Ok(Step::Wait(Obstacle::NotWanted)));
    assert_eq!(decide("leader", Some(Reply::Admitted)), Ok(Step::Wait(Obstacle::InProgress)));
    assert_eq!(decide("admits", Some(Reply::Admitted)), Ok(Step::Enter { peer: 0, id: APPLICANT }));
}

/// Files that the cluster does not know are refused before the leader is asked.
#[test]
fn foreign_files_do_not_apply() {
    for (files, refusal) in [
        (StateFiles::OwnData, Refusal::ForeignFiles),
        (StateFiles::Replicated, Refusal::FilesWithoutDirectory),
    ] {
        let mut start = Start::new(Contents::Empty, files, request(["replace"]));
        assert_eq!(start.decide(&evidence(["leader"])), Err(refusal));
    }
}

/// A founder's data either becomes the initial state, or keeps that founder from starting.
#[test]
fn only_the_first_creator_imports() {
    for (entry, peer, expected) in [
        ("create", "absent", Ok(Step::Create)),
        ("create", "awaits", Err(Refusal::ForeignFiles)),
        ("await", "absent", Err(Refusal::ForeignFiles)),
    ] {
        let mut start = Start::new(Contents::Empty, StateFiles::OwnData, request([entry]));
        assert_eq!(start.decide(&evidence([peer])), expected);
    }
}

/// Beside an earlier backup, only a founder starts whose peers have the data.
#[test]
fn a_backup_stops_empty_founders() {
    for (peer, expected) in [("awaits", Ok(Step::Create)), ("empty", Err(Refusal::EarlierBackup))] {
        let mut start = Start::new(Contents::Empty, StateFiles::New, request(["backup"]));
        let found = |peer| Evidence { has_earlier_backup: Some(true), ..evidence([peer]) };
        let at_first = Evidence { waited: Duration::ZERO, ..found("empty") };
        assert!(matches!(start.decide(&at_first), Ok(Step::Wait(_))));
        assert_eq!(start.decide(&found(peer)), expected);
    }
}
