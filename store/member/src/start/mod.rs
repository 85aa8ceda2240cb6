//! Runs the [start's decision](synod_node::start) for a member, and carries out its steps.
//!
//! | module | what |
//! |---|---|
//! | `inputs` | the data directory and the flags, as the decision sees them |
//! | `messages` | the words for its waits and refusals |
//! | `from_backup` | the download of `--restore-url` |
//! | `from_snapshot` | the same, if that URL names a snapshot file |

mod from_backup;
mod from_snapshot;
mod inputs;
mod messages;

use std::sync::{Arc, OnceLock};

use synod_engine::joining::inquiry::{Inquiry, Process, Topic};
use synod_engine::joining::page::CLUSTER_PAGE;
use synod_engine::joining::remote;
use synod_engine::{ArrivalPort, DirectoryState, Pages};
use synod_net::{Identity, PageFuture, PeerListener, PeerSecurity};
use synod_node::start::{Contents, Refusal, Start, StateFiles, Step};

use self::inputs::Traces;
use crate::config::{ClusterState, Settings};
use crate::error::MemberError;
use crate::identity_file::Membership;
use crate::layout::{LayoutLock, leftovers};
use crate::node::cluster_page::{self, Page, RESTORE_PAGE};
use crate::restore;
use crate::second_cluster::earlier_backup::{self, BackupCheck};

/// The member that is to run.
pub(crate) struct Launch {
    pub(crate) membership: Membership,
    /// Whether it continues as a cluster of one.
    pub(crate) forces: bool,
}

impl Launch {
    pub(crate) fn directory_state(&self) -> DirectoryState {
        if !self.membership.was_known {
            DirectoryState::New
        } else if self.membership.restored_records.is_some() {
            DirectoryState::Restored
        } else if self.forces {
            DirectoryState::Forced
        } else {
            DirectoryState::Used
        }
    }
}

/// What a start works with.
#[derive(Clone, Copy)]
pub(crate) struct Starter<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) security: &'a Arc<PeerSecurity>,
    pub(crate) listeners: &'a [PeerListener],
    pub(crate) lock: &'a LayoutLock,
}

/// How one decision has ended.
enum Conclusion {
    Launch(Launch),
    /// The directory has got an identity, so the start begins again.
    DirectoryChanged,
    /// The start begins again as a join, without `--restore-url`.
    ClusterExists,
}

impl Starter<'_> {
    /// Waits until this process has an identity. `loss` says why the directory's member cannot run.
    ///
    /// # Errors
    /// If the start is refused, or the disk or the bucket fails.
    pub(crate) async fn run(self, loss: Option<MemberError>) -> Result<Launch, MemberError> {
        let mut settings = self.settings.clone();
        loop {
            match (Starter { settings: &settings, ..self }).decide(loss.as_ref()).await {
                Ok(Conclusion::Launch(launch)) => return Ok(launch),
                Ok(Conclusion::DirectoryChanged) => {}
                Ok(Conclusion::ClusterExists) => {
                    settings.restore = None;
                    settings.founding.state = ClusterState::Existing;
                }
                Err(refusal) => {
                    let Some(loss) = loss else { return Err(refusal) };
                    tracing::error!(reason = %refusal, "this member cannot be replaced");
                    return Err(loss);
                }
            }
        }
    }

    async fn decide(self, loss: Option<&MemberError>) -> Result<Conclusion, MemberError> {
        let settings = self.settings;
        let (mut contents, stored) = inputs::examine(settings)?;
        if let Some(reason) = loss {
            contents = Contents::Lost;
            tracing::warn!(%reason, "this member's data cannot be used; asking the cluster to replace it");
        }
        let identity = stored.clone().unwrap_or_else(|| Membership::from_flags(settings));
        let traces = if stored.is_none() { Traces::find(settings) } else { Traces::default() };
        let request = inputs::request(settings, &identity, &traces);
        let start = Start::new(contents, StateFiles::New, request);
        if let Some(wrong) = &settings.founding.trouble
            && start.is_applicant()
        {
            return Err(MemberError::Options(wrong.to_string()));
        }
        if settings.restore.is_some() && contents == Contents::Empty {
            restore::can_begin(settings)?;
        }

        let restored_state = Arc::default();
        let port = self.open_port(&start, Arc::clone(&restored_state))?;
        let process = Process {
            name: &settings.name,
            urls: inputs::own_urls(settings),
            token: &settings.founding.cluster.token,
            listed: inputs::listed_peers(settings, &start, stored.as_ref()),
            security: self.security,
            port: port.as_ref(),
            topic: Topic::Cluster,
            compare: &|page| inputs::compare(settings, page),
        };
        let mut inquiry = Inquiry::new(start.clone(), process);
        if start.forces() && start.has_member() && !settings.witness.ignores_holder {
            let directory = synod_wal::RealDisk::read_only(&identity.paths.state)?;
            inquiry.watch_holder(&directory, settings.witness.stores.clone());
        }
        let conclusion =
            self.take_steps(inquiry, &start, contents, &traces, &restored_state).await?;
        if let Some(port) = port {
            port.close().await;
        }
        Ok(conclusion)
    }

    async fn take_steps(
        self,
        mut inquiry: Inquiry<'_>,
        start: &Start,
        contents: Contents,
        traces: &Traces,
        restored_state: &OnceLock<String>,
    ) -> Result<Conclusion, MemberError> {
        let Starter { settings, security, lock, .. } = self;
        let mut backup_check = BackupCheck::default();
        let (membership, forces) = loop {
            let step = inquiry.next_step().await.map_err(|refusal| match refusal {
                Refusal::EarlierBackup => backup_check.refusal(settings),
                refusal => messages::describe_refusal(settings, start, traces, refusal, &inquiry),
            })?;
            match step {
                Step::Wait(obstacle) => {
                    messages::log_wait(settings, start, obstacle, inquiry.survey())
                }
                Step::CheckBackup => tokio::select! {
                    has_found = backup_check.has_found(settings) => inquiry.note_backup(has_found?),
                    () = inquiry.pause() => {
                        if inquiry.is_report_due() {
                            earlier_backup::log_wait(settings);
                        }
                    }
                },
                Step::Restore(state) => {
                    let choice = from_backup::find(settings, state, inquiry.survey(), security);
                    if let Some(choice) = choice.await? {
                        from_backup::restore(settings, choice, restored_state, lock).await?;
                        return Ok(Conclusion::DirectoryChanged);
                    }
                    if inquiry.is_report_due() {
                        messages::log_missing_choice(state, inquiry.survey());
                    }
                    inquiry.pause().await;
                }
                Step::SkipRestore => {
                    messages::log_skipped_restore(inquiry.survey());
                    return Ok(Conclusion::ClusterExists);
                }
                Step::RebuildIdentity(peer) => {
                    rebuild_identity(settings, contents, peer.map(|peer| inquiry.page(peer)))?;
                    return Ok(Conclusion::DirectoryChanged);
                }
                Step::Resume | Step::Force | Step::Create => {
                    messages::log_etcd_peers(inquiry.survey());
                    break (Membership::find(settings)?, step == Step::Force);
                }
                Step::Enter { peer, id } => {
                    // The old files move only after the admission: without a working cluster, they
                    // may be all that there is to recover from.
                    if contents != Contents::Empty && start.is_applicant() {
                        leftovers::set_aside(settings, lock)?;
                    }
                    break (cluster_page::membership(inquiry.page(peer), settings, id), false);
                }
                Step::Apply(_) => unreachable!("the inquiry applies by itself"),
            }
        };
        messages::log_differing_flags(settings, &membership);
        if settings.force_new_cluster && !forces {
            messages::log_ignored_force(settings, &membership);
        }
        Ok(Conclusion::Launch(Launch { membership, forces }))
    }

    /// Answers on the peer ports that this process has no data, if that is so. Once
    /// `restored_state` is set, they also say which state of a backup is being restored.
    fn open_port(
        self,
        start: &Start,
        restored_state: Arc<OnceLock<String>>,
    ) -> Result<Option<ArrivalPort>, MemberError> {
        let settings = self.settings;
        if start.has_member() || settings.ports.are_peer_ports_unknown() {
            return Ok(None);
        }
        let identity = Identity {
            me: start.request().applicant,
            // The process belongs to no cluster yet.
            cluster: 0,
            protocol: settings.protocol.row.name,
            addresses: Membership::from_flags(settings)
                .own_addresses(&settings.founding.advertised),
            security: self.security.clone(),
        };
        let page = remote::waiting_page(identity.me, start.creates());
        let pages: Pages = Box::new(move |path, _| {
            let body = match path {
                CLUSTER_PAGE => &page,
                RESTORE_PAGE => restored_state.get()?,
                _ => return None,
            };
            Some(Box::pin(std::future::ready(body.clone())) as PageFuture)
        });
        let listed = settings.founding.cluster.members.values().flatten();
        let hosts = listed.map(|url| url.host.clone()).collect();
        let listeners: Result<_, _> = self.listeners.iter().map(PeerListener::try_clone).collect();
        Ok(Some(ArrivalPort::open(identity, listeners.map_err(MemberError::Start)?, pages, hosts)))
    }
}

/// Writes the identity file of the log's owner, from a peer's description or else from the flags.
fn rebuild_identity(
    settings: &Settings,
    contents: Contents,
    page: Option<&Page>,
) -> Result<(), MemberError> {
    let rebuilt = match (page, contents) {
        (Some(page), Contents::NoIdentity { owner: Some(owner), .. }) => Membership {
            protocol: page.protocol.clone(),
            ..cluster_page::membership(page, settings, owner.node)
        },
        _ => Membership::from_flags(settings),
    };
    let rebuilt = rebuilt.after_unknown_runs();
    let _locked = synod_wal::RealDisk::open(&rebuilt.paths.state)?;
    rebuilt.save()?;
    tracing::warn!(
        file = %rebuilt.paths.identity.display(),
        "the identity file and its copy are damaged or missing; rebuilt them from the log"
    );
    Ok(())
}
