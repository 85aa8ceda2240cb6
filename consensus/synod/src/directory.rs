//! The file `node.json` in a data directory: whose it is, and what the node remembers of its peers.
//!
//! Its first field is the CRC-32C of the text after that field, and `node.json.copy` stands in if
//! it is damaged or missing. A file without that field is read unchecked.

#![expect(clippy::disallowed_methods, reason = "it runs before the node is ready")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::io::{self, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use synod_core::repair::is_damage;
use synod_core::{Level, NodeId};
use synod_net::Address;
use synod_node::KnownPeers;

use crate::config::cluster_id;
use crate::running::import;
use crate::state::founding::Creator;
use crate::state::origin::Origin;
use crate::{Cause, Config, StartError, Stop};

const NAME: &str = "node.json";
const COPY: &str = "node.json.copy";
/// The text before the checksum, which has eight hexadecimal digits.
const SUM_PREFIX: &str = "{\n  \"checksum\": \"";
const FORMAT: u64 = 1;
/// How the name of a directory with the files of a replaced member begins.
const ASIDE_PREFIX: &str = "replaced-by-";

/// The content of the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeFile {
    format: u64,
    pub(crate) id: u64,
    /// The ID in the program's configuration, if this node has replaced that member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) configured_id: Option<u64>,
    /// The founders' IDs and original addresses, which `Config::join` does not give. Older files
    /// lack them.
    #[serde(default)]
    pub(crate) founders: Vec<(u64, String)>,
    cluster: u64,
    protocol: String,
    /// The number of the first command of the latest run, which is one process of this node. The
    /// next run chooses a higher number, so that command IDs are not reused.
    pub(crate) first_number: u64,
    /// The peer URLs of each member, by its ID.
    addresses: BTreeMap<u64, Vec<String>>,
    /// The [`Level`] that each peer has announced, by its ID.
    levels: BTreeMap<u64, u64>,
    /// Whether the cluster was founded from a backup.
    #[serde(default)]
    pub(crate) is_restored: bool,
    /// What the state machine's files held before they belonged to the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
    /// Whose value becomes the initial state of a state machine in memory.
    #[serde(default)]
    pub(crate) creator: Creator,
}

impl NodeFile {
    /// The file of the configured node, before it has run.
    pub(crate) fn new(config: &Config, protocol: &str) -> Result<NodeFile, StartError> {
        let (founders, _) = config.addresses()?;
        let mut members = config.launch.members.clone().unwrap_or(config.moved_founders()?);
        members.insert(config.id, config.own_address()?);
        let addresses = members.into_iter().map(|(id, url)| (id, vec![url.to_string()])).collect();
        Ok(NodeFile {
            format: FORMAT,
            id: config.id,
            configured_id: config.configured_id,
            founders: config.founders.clone(),
            cluster: cluster_id(&config.cluster_name, &founders),
            protocol: protocol.to_owned(),
            first_number: 0,
            addresses,
            levels: BTreeMap::new(),
            is_restored: false,
            origin: None,
            creator: config.launch.creator,
        })
    }

    /// Reads the file in `directory`, or its copy. Returns `None` if both are missing or damaged.
    pub(crate) fn load(directory: &Path) -> Result<Option<NodeFile>, StartError> {
        if let Some(file) = read(&directory.join(NAME))? {
            return Ok(Some(file));
        }
        let copy = read(&directory.join(COPY))?;
        if copy.is_some() {
            let file = directory.join(NAME);
            tracing::warn!(file = %file.display(), "the file is damaged or missing; using its copy");
        }
        Ok(copy)
    }

    /// Fails unless the file `found` in `directory` describes the same node as `self`: a node must
    /// never use the votes and the log of another.
    pub(crate) fn check_same(&self, found: &NodeFile, directory: &Path) -> Result<(), StartError> {
        let difference = if found.format != FORMAT {
            "was written by a later release".to_owned()
        } else if found.id != self.id {
            format!("belongs to node {}, not to node {}", found.id, self.id)
        } else if found.protocol != self.protocol {
            format!("uses {}, not {}", found.protocol, self.protocol)
        } else if found.cluster != self.cluster {
            "belongs to a cluster with another name or other founders".to_owned()
        } else {
            return Ok(());
        };
        Err(StartError::config(format_args!("{} {difference}", directory.display())))
    }

    pub(crate) fn peers(&self) -> KnownPeers {
        // A lower level is out of date, because the peer can connect only after its upgrade. It
        // must not hold up the commands while that peer is down.
        let at_least_floor = |level: u64| Level(level).max(Level::FLOOR);
        KnownPeers {
            addresses: self
                .addresses
                .iter()
                .map(|(id, urls)| (NodeId(*id), urls.clone()))
                .collect(),
            levels: self
                .levels
                .iter()
                .map(|(id, level)| (NodeId(*id), at_least_floor(*level)))
                .collect(),
        }
    }

    /// The last known address of each member, by its ID.
    pub(crate) fn known_addresses(&self) -> BTreeMap<u64, Address> {
        let members = self.addresses.iter();
        members.filter_map(|(id, urls)| Some((*id, urls.first()?.parse().ok()?))).collect()
    }

    pub(crate) fn set_peers(&mut self, peers: &KnownPeers) {
        self.addresses = peers.addresses.iter().map(|(id, urls)| (id.0, urls.clone())).collect();
        self.levels = peers.levels.iter().map(|(id, level)| (id.0, level.0)).collect();
    }

    /// Replaces the file and then its copy, each in one durable step.
    pub(crate) fn save(&self, directory: &Path) -> io::Result<()> {
        let json = serde_json::to_string_pretty(self)?;
        let rest = json.replacen('{', "\",", 1);
        let text = format!("{SUM_PREFIX}{:08x}{rest}", crc32c::crc32c(rest.as_bytes()));
        let new = directory.join(format!("{NAME}.new"));
        for name in [NAME, COPY] {
            let mut file = File::create(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&new, directory.join(name))?;
        }
        File::open(directory)?.sync_all()
    }
}

/// Reads one of the two files. Returns `None` if it is missing or damaged.
fn read(path: &Path) -> Result<Option<NodeFile>, StartError> {
    let unreadable = |error: io::Error| {
        let cause = Cause::new(format_args!("cannot read {}", path.display()), error);
        StartError::from(Stop::Disk { cause })
    };
    let text = match fs::read(path) {
        Ok(text) => text,
        // Opening the directory reports a path that is not one.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(None),
        Err(error) if is_damage(&error) => return Ok(None),
        Err(error) => return Err(unreadable(error)),
    };
    let parsed = serde_json::from_slice(&text);
    let summed = text.strip_prefix(SUM_PREFIX.as_bytes()).and_then(|text| text.split_at_checked(8));
    let Some((sum, rest)) = summed else { return Ok(parsed.ok()) };
    if sum != format!("{:08x}", crc32c::crc32c(rest)).as_bytes() {
        return Ok(None);
    }
    // An intact file that is not understood is of a later release, and must not be repaired.
    parsed.map(Some).map_err(|error| unreadable(io::Error::from(error)))
}

/// Whether the file or its copy exists, even if it is damaged.
pub(crate) fn has_node_file(directory: &Path) -> bool {
    [NAME, COPY].iter().any(|name| directory.join(name).exists())
}

/// Whether a member has run in this directory. A log alone does not show that: a first start
/// creates the log before `node.json`, and may have been interrupted.
pub(crate) fn has_traces(directory: &Path) -> bool {
    has_node_file(directory) || directory.join("peers").exists() || has_files_aside(directory)
}

/// Moves what is left of a replaced member into a subdirectory that is named after its successor.
/// Other files stay, because they may be the application's.
pub(crate) fn set_aside(directory: &Path, successor: NodeId) -> io::Result<()> {
    let aside = directory.join(format!("{ASIDE_PREFIX}{}", successor.0));
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if name.to_str().is_some_and(is_file_of_node) {
            fs::create_dir_all(&aside)?;
            fs::rename(directory.join(&name), aside.join(&name))?;
        }
    }
    File::open(directory)?.sync_all()
}

/// Whether [`set_aside`] has moved files in this directory.
fn has_files_aside(directory: &Path) -> bool {
    let Ok(entries) = fs::read_dir(directory) else { return false };
    entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(ASIDE_PREFIX))
}

/// The cluster and member IDs in the first intact header of the log's segments.
pub(crate) fn log_owner(directory: &Path) -> Option<synod_wal::Identity> {
    let files = fs::read_dir(directory).ok()?.flatten();
    let segments = files.filter(|file| file.file_name().to_string_lossy().starts_with("log-"));
    synod_engine::joining::log_owner::find(segments.map(|file| file.path()))
}

fn is_file_of_node(name: &str) -> bool {
    match name.split_once('-') {
        Some(("log" | "snapshot", number)) => {
            number.len() == 16 && u64::from_str_radix(number, 16).is_ok()
        }
        _ => [NAME, COPY, import::NAME, "applied", "outline", "runs", "peers", "forced", "witness"]
            .contains(&name),
    }
}
