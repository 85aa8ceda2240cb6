//! What a user can do to a running demo, and what the demo says about it.
//!
//! An action returns only when the cluster has reacted, or has had time to. So a script can run one
//! command after the other, and the reply describes what the members say, not what they should say.

use std::time::Duration;

use anyhow::{Result, bail};
use synod_ctl::demo_link::PROXY_NAME;
use tokio::sync::{Mutex, MutexGuard};

use super::catch_up::{self, Goal};
use super::chains::{self, BlockTree};
use super::cluster::Cluster;
use super::experiment::Experiment;
use super::faults::{Condition, WITNESS, name, names};
use super::history::shown;
use super::lies::FORGED;
use super::messages::{Action, Reply};
use super::pair;
use super::report::{self, Checker};

/// How long an action of the demo waits for an election, or for a member to catch up.
const REACTION_MAX: Duration = Duration::from_secs(8);
/// How long a fault of the demo waits for its members to apply what is already committed.
const QUIESCENCE_MAX: Duration = Duration::from_secs(3);
/// How long `synod demo heal` waits for the members to have all writes; then the command fails.
const HEAL_MAX: Duration = Duration::from_secs(120);
/// The longest delay in a demo. Members close a new connection that is silent for 15 seconds.
const DELAY_MAX: Duration = Duration::from_secs(5);

const NEEDS_LOGIN: &str =
    "Authentication is enabled, so the demo cannot see how the members react.";

/// A running demo.
pub(super) struct Demo {
    pub(super) cluster: Cluster,
    pub(super) experiment: Experiment,
    /// Under proof of work: the blocks that the members have had.
    pub(super) blocks: Mutex<BlockTree>,
    /// `None` in a build without the consistency checker.
    pub(super) checker: Option<Checker>,
    /// Held during an action, so that actions from several terminals do not interleave.
    acting: Mutex<()>,
}

/// Chooses the singular or plural form of a word, by the number of members.
fn agree<'a>(members: &[usize], singular: &'a str, plural: &'a str) -> &'a str {
    if members.len() == 1 { singular } else { plural }
}

fn parse_delay(typed: &str) -> Result<Duration> {
    match synod_front::flag_values::duration("", typed) {
        Ok(delay) if delay <= DELAY_MAX => Ok(delay),
        _ => bail!(
            "'{}' is no delay; expected a duration up to {DELAY_MAX:?} with its unit, such as 300ms or 2s",
            shown(typed.as_bytes())
        ),
    }
}

impl Demo {
    pub(super) fn new(cluster: Cluster, experiment: Experiment, checker: Option<Checker>) -> Demo {
        Demo { cluster, experiment, blocks: Mutex::default(), checker, acting: Mutex::new(()) }
    }

    /// Makes actions wait until the guard is dropped.
    pub(super) async fn hold_actions(&self) -> MutexGuard<'_, ()> {
        self.acting.lock().await
    }

    /// Starts all members, and lets them exchange the writes of an earlier run.
    pub(super) async fn start_cluster(&self) -> Result<()> {
        self.cluster.start_all().await?;
        // Without one order of revisions, only this tells earlier values from recorded writes.
        if !self.cluster.has_one_order() {
            catch_up::everybody(&self.cluster, &Goal::default(), QUIESCENCE_MAX).await;
        }
        Ok(())
    }

    /// Carries out an action. A fault is also announced in the demo's own terminal.
    pub(super) async fn perform(&self, mut action: Action) -> Result<Reply> {
        let _acting = self.hold_actions().await;
        let mut faults = self.cluster.current_faults();
        let pair_lines = pair::take_targets(&mut action, &mut faults);
        let mut names_members = true;
        if let Action::Cut { members }
        | Action::Stop { members }
        | Action::Start { members }
        | Action::Heal { members } = &action
            && !pair_lines.is_empty()
        {
            // An action with a wrong name must have no effect.
            names_members = !self.resolve(members).await?.is_empty();
        }
        self.cluster.faults.send_replace(faults);
        let mut reply = match action {
            _ if !names_members => self.report_on_pair().await,
            Action::Delay { member, duration }
                if self.cluster.has_witness() && member.trim().eq_ignore_ascii_case(WITNESS) =>
            {
                self.delay_witness(parse_delay(&duration)?)
            }
            Action::Cut { members } => self.cut(&self.resolve(&members).await?).await?,
            Action::Stop { members } => self.stop(&self.resolve(&members).await?).await,
            Action::Start { members } => self.start(&self.resolve_or_all(&members).await?).await,
            Action::Delay { member, duration } => {
                self.delay(self.resolve_one(&member).await?, &duration).await?
            }
            Action::Lie { members } => self.lie(&self.resolve(&members).await?)?,
            Action::Heal { members } => self.heal(&self.resolve_or_all(&members).await?).await?,
            Action::Reset => self.reset().await?,
            Action::Status => return Ok(report::status(&self.cluster).await),
            Action::Check => return report::check(&self.cluster, self.checker).await,
            Action::History => return Ok(report::history(&self.cluster)),
            Action::Forget => return Ok(report::forget(&self.cluster)),
        };
        reply.lines.splice(..0, pair_lines);
        println!("\n{}", reply.lines.join("\n"));
        Ok(reply)
    }

    /// The reply to an action that names only the witness or the link.
    async fn report_on_pair(&self) -> Reply {
        let mut reply = Reply::default();
        reply.say(self.describe_progress(None).await);
        if self.cluster.current_faults().has_quorum() {
            reply.suggest("put seat sold");
        }
        reply.suggest("demo heal");
        reply
    }

    fn delay_witness(&self, delay: Duration) -> Reply {
        self.cluster
            .faults
            .send_modify(|faults| faults.witness.get_or_insert_default().delay = delay);
        let mut reply = Reply::default();
        reply.say(format!(
            "Messages to and from the witness now take {delay:?}. Only a failover waits for them."
        ));
        reply.suggest("demo stop leader");
        reply
    }

    async fn resolve_or_all(&self, words: &[String]) -> Result<Vec<usize>> {
        if words.is_empty() {
            return Ok((0..self.cluster.size()).collect());
        }
        self.resolve(words).await
    }

    async fn resolve(&self, words: &[String]) -> Result<Vec<usize>> {
        let mut members = Vec::new();
        for word in words {
            members.push(self.resolve_one(word).await?);
        }
        members.sort_unstable();
        members.dedup();
        Ok(members)
    }

    /// Returns the index of the member that the user has named, as `m1`, `leader` or `primary`.
    async fn resolve_one(&self, word: &str) -> Result<usize> {
        let word = word.trim().to_lowercase();
        if let Some(member) = (0..self.cluster.size()).find(|member| name(*member) == word) {
            return Ok(member);
        }
        if word != "leader" && word != "primary" {
            let everybody: Vec<usize> = (0..self.cluster.size()).collect();
            bail!(
                "no member is called '{}'; this demo has {}",
                shown(word.as_bytes()),
                names(&everybody)
            );
        }
        if !self.cluster.has_leaders() {
            bail!("{} has no leader; name a member, such as m1", self.cluster.protocol.row.name);
        }
        if self.cluster.needs_login().await {
            bail!(
                "authentication is enabled, so the demo cannot ask who leads; name a member, such as m1"
            );
        }
        match self.await_leader().await {
            Some(leader) => Ok(leader),
            None => bail!("no member is the leader now; name a member, or run `synod demo heal`"),
        }
    }

    /// Partitions these members from the others. First lets them catch up, so that they have the
    /// writes that the user made before the cut.
    async fn cut(&self, members: &[usize]) -> Result<Reply> {
        if self.cluster.size() == 1 {
            bail!("m1 has no peer to be cut off from; start a demo with more --members");
        }
        if members.len() == self.cluster.size() {
            bail!(
                "members that are cut off together still reach each other; leave at least one member out"
            );
        }
        catch_up::with_side(&self.cluster, members, QUIESCENCE_MAX).await;
        let leader_before = self.cluster.leader().await;
        self.cluster.faults.send_modify(|faults| faults.cut(members));

        let mut reply = Reply::default();
        let (is, peers, it) = if members.len() == 1 {
            ("is", "its peers", "it")
        } else {
            ("are", "the other members", "them")
        };
        let peers = if self.cluster.has_witness() { "its peer and the witness" } else { peers };
        let progress = self.describe_progress(leader_before).await;
        reply.say(format!(
            "{} {is} cut off from {peers}, but clients still reach {it}.",
            names(members)
        ));
        reply.say(progress);

        let faults = self.cluster.current_faults();
        let outsider = name(faults.select(|member| member.side != faults.main_side())[0]);
        // Suggest what shows the partition best: a write at the isolated member if it needs no
        // quorum, a read there after a write elsewhere, or a local read if no side has a quorum.
        if faults.quorum == 1 {
            reply.suggest(format!(
                "put seat taken --member {outsider}{}",
                report::write_flags(&self.cluster)
            ));
        } else if faults.has_quorum() {
            reply.suggest("put seat sold");
            reply.suggest(format!("get seat --member {outsider}"));
        } else {
            reply.suggest("get seat --consistency eventual");
        }
        reply.suggest("demo heal");
        Ok(reply)
    }

    async fn stop(&self, members: &[usize]) -> Reply {
        catch_up::with_side(&self.cluster, members, QUIESCENCE_MAX).await;
        let leader_before = self.cluster.leader().await;
        for member in members {
            self.cluster.stop(*member).await;
        }
        let mut reply = Reply::default();
        reply.say(format!("{} {} stopped.", names(members), agree(members, "has", "have")));
        reply.say(self.describe_progress(leader_before).await);
        let faults = self.cluster.current_faults();
        if faults.has_quorum() {
            reply.suggest(format!("put seat sold{}", report::write_flags(&self.cluster)));
        }
        reply.suggest("demo start");
        reply
    }

    async fn start(&self, members: &[usize]) -> Reply {
        let mut reply = Reply::default();
        let started = self.start_stopped(members).await;
        if started.is_empty() {
            reply.say(format!(
                "{} {} running already.",
                names(members),
                agree(members, "is", "are")
            ));
            if self.cluster.has_witness() {
                reply.say(self.describe_progress(None).await);
            }
            reply.suggest("demo status");
            return reply;
        }
        let progress = self.describe_progress(None).await;
        let faults = self.cluster.current_faults();
        let is_connected =
            started.iter().all(|member| !faults.is_cut(*member) && !faults.lacks_quorum(*member));
        let has_caught_up =
            is_connected && catch_up::with_side(&self.cluster, &started, REACTION_MAX).await;
        let state = if has_caught_up { "and up to date" } else { "but may lack the latest writes" };
        reply.say(format!(
            "{} {} running again, {state}.",
            names(&started),
            agree(&started, "is", "are")
        ));
        reply.say(progress);
        reply.suggest(format!("get seat --member {} --consistency eventual", name(started[0])));
        reply
    }

    /// Starts those of the members that are stopped, waits until they answer, and returns them.
    async fn start_stopped(&self, members: &[usize]) -> Vec<usize> {
        let faults = self.cluster.current_faults();
        let stopped: Vec<usize> =
            members.iter().copied().filter(|member| faults.members[*member].is_stopped).collect();
        for member in &stopped {
            // Do not wait for the member's report that it has joined: without a quorum it answers
            // clients, but never reports that.
            drop(self.cluster.start(*member).await);
        }
        self.cluster
            .wait_until(REACTION_MAX, async || {
                let observations = self.cluster.observe_all().await;
                stopped.iter().all(|member| observations[*member].is_some())
            })
            .await;
        stopped
    }

    async fn delay(&self, member: usize, typed: &str) -> Result<Reply> {
        let delay = parse_delay(typed)?;
        let leader_before = self.cluster.leader().await;
        self.cluster.faults.send_modify(|faults| faults.members[member].delay = delay);
        let member = name(member);
        let mut reply = Reply::default();
        if delay.is_zero() {
            reply.say(format!("The messages of {member} are no longer delayed."));
            reply.suggest("demo status");
            return Ok(reply);
        }
        // Until the first delayed message has been answered, the member is silent, and its peers
        // may replace it as the leader.
        tokio::time::sleep(2 * delay).await;
        reply.say(format!(
            "Messages between {member} and its peers now take {delay:?} in each direction."
        ));
        reply.say(self.describe_progress(leader_before).await);
        reply.suggest(format!("put seat late{}", report::write_flags(&self.cluster)));
        reply.suggest(format!("get seat --member {member} --consistency eventual"));
        Ok(reply)
    }

    fn lie(&self, members: &[usize]) -> Result<Reply> {
        if !self.cluster.has_proxy() {
            bail!(
                "{} trusts its members, and has no defence against a liar; start `synod demo --protocol pbft` for this fault",
                self.cluster.protocol.row.name
            );
        }
        self.cluster.faults.send_modify(|faults| {
            members.iter().for_each(|member| faults.members[*member].is_lying = true)
        });
        let liars = self.cluster.current_faults().select(|member| member.is_lying);
        let tolerated = (self.cluster.protocol.row.losses_max)(self.cluster.size());

        let mut reply = Reply::default();
        reply.say(format!(
            "{} now {} every read with \"{FORGED}\".",
            names(&liars),
            agree(&liars, "answers", "answer")
        ));
        let rule =
            format!("The proxy accepts an answer that {} members have signed", tolerated + 1);
        if liars.len() <= tolerated {
            reply.say(format!("{rule}, so it outvotes the {}.", agree(&liars, "liar", "liars")));
        } else {
            reply.say(format!("{rule}, so {} liars can fool it.", liars.len()));
        }
        reply.suggest(format!("get seat --member {}", name(liars[0])));
        reply.suggest(format!("get seat --member {PROXY_NAME}"));
        Ok(reply)
    }

    /// Removes all faults of these members, and waits for them to catch up. `members` must not be
    /// empty.
    async fn heal(&self, members: &[usize]) -> Result<Reply> {
        // A stopped miner may have writes on a branch of its own. It starts while it is still cut
        // off, because it would abandon that branch before the demo has seen those writes.
        if self.cluster.has_chain() {
            self.start_stopped(members).await;
            // The dashboard may be opened only after one branch has been abandoned.
            chains::observe(&self.cluster, &self.blocks).await;
        }
        let running = self.cluster.current_faults().select(|member| !member.is_stopped);
        let before = Goal::of(&self.cluster, &running).await;
        self.cluster.faults.send_modify(|faults| {
            let side = faults.main_side();
            for member in members {
                let is_stopped = faults.members[*member].is_stopped;
                faults.members[*member] = Condition { side, is_stopped, ..Condition::default() };
            }
        });
        self.start_stopped(members).await;
        let progress = self.describe_progress(None).await;
        let faults = self.cluster.current_faults();
        let is_healthy =
            faults.can_converge() && faults.select(|it| !it.delay.is_zero()).is_empty();
        let has_caught_up = if is_healthy {
            catch_up::everybody(&self.cluster, &before, HEAL_MAX).await
        } else {
            !faults.lacks_quorum(members[0])
                && catch_up::with_side(&self.cluster, members, REACTION_MAX).await
        };

        let mut reply = Reply::default();
        let faults = if members.len() == self.cluster.size() {
            "All faults".to_owned()
        } else {
            format!("The faults of {}", names(members))
        };
        if has_caught_up {
            reply.say(format!(
                "{faults} have ended, and the {} caught up.",
                agree(members, "member has", "members have")
            ));
        } else if is_healthy && !self.cluster.needs_login().await {
            // A script must not continue as if every member had every write.
            bail!(
                "all faults have ended, but a member still lacks writes after {HEAL_MAX:?}. Run `synod demo heal` to wait \
                 longer, or `synod demo reset` to delete the data"
            );
        } else {
            reply.say(format!("{faults} have ended, but some members may still be catching up."));
            reply.say(progress);
        }
        reply.suggest("demo check");
        Ok(reply)
    }

    async fn reset(&self) -> Result<Reply> {
        self.cluster.erase().await?;
        *self.blocks.lock().await = BlockTree::default();
        self.start_cluster().await?;
        let mut reply = Reply::default();
        reply.say("The cluster is new: it has no data, no faults and no recorded calls.");
        reply.suggest(format!("put seat free{}", report::write_flags(&self.cluster)));
        Ok(reply)
    }

    /// The leader, after an election if one is in progress.
    async fn await_leader(&self) -> Option<usize> {
        let faults = self.cluster.current_faults();
        if faults.has_quorum() {
            self.cluster
                .wait_until(REACTION_MAX, async || self.cluster.leader().await.is_some())
                .await;
        }
        self.cluster.leader().await
    }

    /// Waits for the members to react to a change, and says in a sentence which of them can serve
    /// clients.
    async fn describe_progress(&self, leader_before: Option<usize>) -> String {
        let faults = self.cluster.current_faults();
        let side = faults.running_on(faults.main_side());
        if side.is_empty() {
            return "No member is running.".to_owned();
        }
        if faults.quorum == 1 && !self.cluster.has_leaders() {
            return "This protocol needs no quorum: every running member accepts writes."
                .to_owned();
        }
        if self.cluster.needs_login().await {
            return NEEDS_LOGIN.to_owned();
        }
        if self.cluster.has_witness() {
            let progress = pair::describe_progress(&self.cluster, REACTION_MAX).await;
            self.await_noticing().await;
            return progress;
        }
        self.await_noticing().await;
        if side.len() < faults.quorum {
            return format!(
                "No {} members reach each other, so there is no quorum for writes or linearizable reads.",
                faults.quorum
            );
        }
        let quorum = format!("{} {} a quorum", names(&side), agree(&side, "is", "are"));
        if !self.cluster.has_leaders() {
            return format!("{quorum}.");
        }
        match self.await_leader().await {
            Some(leader) if leader_before.is_none_or(|before| before == leader) => {
                format!("{quorum}, and {} is the leader.", name(leader))
            }
            Some(leader) => format!("{quorum}, and {} is the new leader.", name(leader)),
            None => format!("{quorum}, but no new leader has been chosen yet."),
        }
    }

    /// Waits until each running member knows whether it has a quorum, so that the next command gets
    /// a clear answer.
    async fn await_noticing(&self) {
        // Without a leader there is no failure detector either; such a member finds out when a
        // request gets no answer.
        if !self.cluster.has_leaders() {
            return;
        }
        let faults = self.cluster.current_faults();
        let running = faults.select(|member| !member.is_stopped && member.delay.is_zero());
        self.cluster
            .wait_until(REACTION_MAX, async || {
                let observations = self.cluster.observe_all().await;
                let has_noticed = |member: &usize| {
                    observations[*member]
                        .is_none_or(|seen| seen.has_quorum != faults.lacks_quorum(*member))
                };
                running.iter().all(has_noticed)
            })
            .await;
    }
}
