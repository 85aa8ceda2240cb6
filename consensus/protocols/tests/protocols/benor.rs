//! Ben-Or's consensus in a network that loses, doubles and reorders, among replicas that stop and
//! come back: all decide, they decide the same, and what somebody wished for; and each rule that is
//! left out is noticed.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{
    Batch, Command, CommandId, Config, Delivery, Index, Input, Lsn, Members, NodeId, Output,
    Protocol, Recovered, Rng, SendCondition, Time, Wire,
};
use synod_protocols::benor::{BenOr, Message, Options, Record};

struct Replica {
    id: NodeId,
    protocol: BenOr,
    out: Output<BenOr>,
    /// What the disk holds, and what it was given since.
    disk: Vec<Record>,
    unsynced: Vec<Record>,
    /// Messages that wait for the disk.
    held: Vec<(Lsn, NodeId, Message)>,
    delivered: Option<u8>,
}

struct Network {
    rng: Rng,
    now: Time,
    options: Options,
    members: Members,
    replicas: Vec<Replica>,
    flying: Vec<(NodeId, NodeId, Message)>,
}

/// The network holds no more than this; the rest is lost.
const FLYING_MAX: usize = 200;

fn wish(value: bool, id: NodeId) -> Batch {
    let payload = Bytes::from_static(if value { b"1" } else { b"0" });
    Batch::from([Command { id: CommandId { origin: id, number: 1 }, payload }])
}

impl Network {
    fn new(nodes: u64, seed: u64, options: &Options) -> Network {
        let members = Members::of((1..=nodes).map(NodeId));
        let (rng, now, options) = (Rng::new(seed), Time(1), options.clone());
        let mut network =
            Network { rng, now, options, members, replicas: Vec::new(), flying: Vec::new() };
        for id in (1..=nodes).map(NodeId) {
            let replica = network.open(id, Vec::new());
            network.replicas.push(replica);
        }
        network
    }

    fn open(&mut self, id: NodeId, disk: Vec<Record>) -> Replica {
        let seed = self.rng.next_u64();
        let config =
            Config { id, members: self.members.clone(), seed, options: self.options.clone() };
        let mut out = Output::default();
        let found = Recovered { records: disk.clone(), ..Recovered::default() };
        let protocol = BenOr::open(&config, found, self.now, &mut out);
        Replica { id, protocol, out, disk, unsynced: Vec::new(), held: Vec::new(), delivered: None }
    }

    fn with(&mut self, place: usize, input: Option<Input<Message>>) {
        let now = self.now;
        let replica = &mut self.replicas[place];
        if let Some(input) = input {
            replica.protocol.step(now, input, &mut replica.out);
        }
        replica.protocol.flush(now, &mut replica.out);
        replica.unsynced.append(&mut replica.out.records);
        for delivery in replica.out.deliveries.drain(..) {
            let Delivery::Batch { at: Index(1), batch } = delivery else { panic!("{delivery:?}") };
            replica.delivered = Some(batch[0].payload[0]);
        }
        replica.out.answers.clear();
        for sent in replica.out.messages.drain(..) {
            // Through the codec, as on a real wire.
            let message = Message::decode_all(sent.message.to_bytes()).expect("a message");
            match sent.condition {
                SendCondition::Durable(mark) => replica.held.push((mark, sent.to, message)),
                _ => self.flying.push((replica.id, sent.to, message)),
            }
        }
    }

    fn sync(&mut self, place: usize) {
        let replica = &mut self.replicas[place];
        replica.disk.append(&mut replica.unsynced);
        let (id, written) = (replica.id, replica.out.written());
        self.flying.extend(replica.held.drain(..).map(|(_, to, message)| (id, to, message)));
        self.with(place, Some(Input::Durable(written)));
    }

    /// One thing happens, drawn from everything that can.
    fn step(&mut self, crashes: f64) {
        let place = self.rng.below(self.replicas.len() as u64) as usize;
        if self.rng.chance(crashes) {
            // What was not synced is gone, and with it all that waited for it.
            let disk = std::mem::take(&mut self.replicas[place].disk);
            let id = self.replicas[place].id;
            self.replicas[place] = self.open(id, disk);
            return self.with(place, None);
        }
        while self.flying.len() > FLYING_MAX {
            let lost = self.rng.below(self.flying.len() as u64) as usize;
            self.flying.swap_remove(lost);
        }
        match self.rng.below(10) {
            0..=1 => self.sync(place),
            2 => {
                self.now = self.now + Duration::from_millis(20);
                self.with(place, Some(Input::Timeout));
            }
            _ if self.flying.is_empty() => {}
            fate => {
                let chosen = self.rng.below(self.flying.len() as u64) as usize;
                let (from, to, message) = match fate {
                    3 => self.flying[chosen].clone(),
                    _ => self.flying.swap_remove(chosen),
                };
                if fate != 4 {
                    self.with(to.0 as usize - 1, Some(Input::Message { from, message }));
                }
            }
        }
    }
}

/// Runs one seed; says what broke.
fn run(seed: u64, options: &Options) -> Result<u64, String> {
    let mut rng = Rng::new(seed ^ 0xbe02);
    let nodes = [1, 2, 3, 3, 4, 5, 5, 7][rng.below(8) as usize];
    let crashes = [0.0, 0.002, 0.01][rng.below(3) as usize];
    let mut network = Network::new(nodes, seed, options);
    let wishes: Vec<bool> = (0..nodes).map(|_| rng.chance(0.5)).collect();
    for (place, value) in wishes.iter().enumerate() {
        let id = network.replicas[place].id;
        // Some have no client.
        if place == 0 || rng.chance(0.8) {
            network.with(place, Some(Input::Propose(wish(*value, id))));
        }
    }
    let mut decided: Option<bool> = None;
    for step in 0..60_000 {
        // In the end everything calms down.
        network.step(if step < 4_000 { crashes } else { 0.0 });
        for replica in &network.replicas {
            let Some(value) = replica.protocol.decision() else { continue };
            if *decided.get_or_insert(value) != value {
                return Err(format!(
                    "seed {seed}: {:?} decides {value}, and others did not",
                    replica.id
                ));
            }
            if !wishes.contains(&value) {
                return Err(format!("seed {seed}: nobody wished for {value}"));
            }
        }
        if network.replicas.iter().all(|replica| replica.delivered.is_some()) {
            return Ok(network
                .replicas
                .iter()
                .map(|replica| replica.protocol.round())
                .max()
                .unwrap_or(0));
        }
    }
    // A single replica whose wish was lost with its disk has no peer to ask.
    if decided.is_none() && network.replicas.iter().all(|replica| replica.protocol.round() == 0) {
        return Ok(0);
    }
    Err(format!("seed {seed}: not all of {nodes} have decided"))
}

/// Agreement, validity and termination, under all faults of the network and any number of restarts.
#[test]
fn all_decide_the_same() {
    for seed in 0..600 {
        run(seed, &Options::default()).expect("a sound protocol");
    }
}

/// If all wish for one value it is decided in the first round: the coin is never asked.
#[test]
fn unanimity_decides_at_once() {
    for seed in 0..50 {
        let mut network = Network::new(5, seed, &Options::default());
        for place in 0..5 {
            let id = network.replicas[place].id;
            network.with(place, Some(Input::Propose(wish(true, id))));
        }
        while !network.replicas.iter().all(|replica| replica.delivered == Some(b'1')) {
            network.step(0.0);
        }
        assert!(network.replicas.iter().all(|replica| replica.protocol.round() <= 1));
    }
}

/// n1 and n2 end round 1 unheard by n3, which has no client. Then n2 stops: n1 and n3 still decide.
#[test]
fn a_replica_that_missed_the_first_round_joins() {
    let mut network = Network::new(3, 1, &Options::default());
    let disk = vec![
        Record::Reported { round: 1, value: true },
        Record::Proposed { round: 1, value: None },
        Record::Reported { round: 2, value: true },
    ];
    network.replicas[0] = network.open(NodeId(1), disk);
    for _ in 0..20_000 {
        network.step(0.0);
        network.flying.retain(|(_, to, _)| *to != NodeId(2));
    }
    assert!(network.replicas[0].delivered.is_some());
    assert_eq!(network.replicas[0].delivered, network.replicas[2].delivered);
}

/// Messages that no correct replica would send cause no panic, and take back no decision.
#[test]
fn hostile_messages_never_panic() {
    for seed in 0..300 {
        let mut network = Network::new(3, seed, &Options::default());
        network.with(0, Some(Input::Propose(wish(true, NodeId(1)))));
        let mut decided = None;
        for _ in 0..300 {
            let rng = &mut network.rng;
            let round = [0, 1, 2, 3, u64::MAX, 1 << 59][rng.below(6) as usize];
            let (value, some) = (rng.chance(0.5), rng.chance(0.5));
            let message = match rng.below(9) {
                0 => Message::Decided { value },
                1..=3 => Message::Propose { round, value: some.then_some(value) },
                4 => Message::Missing { round },
                _ => Message::Report { round, value },
            };
            let from = NodeId(rng.below(5));
            network.with(0, Some(Input::Message { from, message }));
            network.sync(0);
            let now = network.replicas[0].protocol.decision();
            assert!(decided.is_none() || decided == now, "seed {seed}: a decision was taken back");
            decided = now;
        }
    }
}

/// A rule that is left out is noticed.
#[cfg(feature = "mutants")]
#[test]
fn every_mutant_is_found() {
    use synod_protocols::benor::Mutant;
    for mutant in Mutant::ALL {
        let options = Options { mutant: Some(*mutant), ..Options::default() };
        let found = (0..20_000).find_map(|seed| run(seed, &options).err());
        assert!(found.is_some(), "{} is not found", mutant.name());
    }
}
