//! The phrases for messages between members. The sender is the subject of each phrase.
//!
//! A phrase is a pattern of a message's debug text, and the words that replace it. In a pattern,
//! `<name>` captures text and `<_>` skips it. In the words, `<name:style>` formats the captured
//! text (see `styles`). The first match is used, so a specific pattern must precede a general one.

use super::Phrase;

/// All tables. The patterns of different protocols differ in their fields, so a page can use all of
/// them.
pub(super) const TABLES: [&[Phrase]; 8] =
    [RAFT, MULTI_PAXOS, PAXOS, PRIMARY_BACKUP, PBFT, PROOF_OF_WORK, CAUSAL, SHARED];

/// The messages of Raft.
const RAFT: &[Phrase] = &[
    (
        "RequestVote { term: t<term>, last: @<last>, purpose: Probe }",
        "asks whether it could win term <term> (a pre-vote); its log ends at <last:position>",
    ),
    (
        "RequestVote { term: t<term>, last: @<last>, <_> }",
        "asks for a vote in term <term>; its log ends at <last:position>",
    ),
    (
        "Vote { term: t<term>, purpose: Probe, granted: true }",
        "would vote for the candidate in term <term>",
    ),
    (
        "Vote { term: t<term>, purpose: Probe, granted: false }",
        "would not vote for the candidate; its own term is <term>",
    ),
    ("Vote { term: t<term>, <_>, granted: true }", "grants its vote in term <term>"),
    ("Vote { term: t<term>, <_>, granted: false }", "refuses its vote in term <term>"),
    (
        "Append { term: t<term>, previous: @<previous>, entries: [], <_> }",
        "the leader of term <term> checks that the log has <previous:position>",
    ),
    (
        "Append { term: t<term>, previous: @<previous>, entries: [<entries>], commit: @<commit> }",
        "sends <entries:entry/entries> (<entries:commands>) after <previous:position>; the leader of term <term> has committed up to <commit>",
    ),
    ("Appended { <_>, matched: @<index> }", "its log matches the leader's up to index <index>"),
    (
        "Rejected { <_>, probe: @<index>, hint: @<hint>, <_> }",
        "its log differs at index <index>, and may match at <hint:position>",
    ),
    (
        "Rejected { <_>, probe: @<index>, hint: @<hint> }",
        "its log differs at index <index>, and may match at <hint:position>",
    ),
    (
        "Heartbeat { term: t<term>, commit: @<commit>, <_> }",
        "the leader of term <term> is alive, and has committed up to index <commit>",
    ),
    ("Committed { <_>, commit: @<commit> }", "the leader has committed up to index <commit>"),
    ("TimeoutNow { term: t<term> }", "the leader of term <term> hands over: start an election now"),
];

/// The messages of Multi-Paxos.
const MULTI_PAXOS: &[Phrase] = &[
    ("Probe { ballot: b<ballot>, <_> }", "asks whether ballot <ballot> would be promised"),
    ("Probed { ballot: b<ballot>, granted: true, <_> }", "would promise ballot <ballot>"),
    ("Probed { ballot: b<ballot>, granted: false, <_> }", "would not promise ballot <ballot>"),
    (
        "Prepare { ballot: b<ballot>, from: @<from>, <_> }",
        "asks for a promise to ballot <ballot>, for all slots from <from> on",
    ),
    (
        "Promise { ballot: b<ballot>, <_>, accepted: [<values>], <_> }",
        "promises ballot <ballot>, and reports <values:accepted value/accepted values>",
    ),
    (
        "Refused { asked: b<asked>, promised: b<promised> }",
        "refuses ballot <asked>; it has promised ballot <promised>",
    ),
    (
        "Accept { ballot: b<ballot>, first: @<first>, values: [<values>], <_> }",
        "proposes <values:value/values> (<values:commands>) from slot <first> on, in ballot <ballot>",
    ),
    (
        "Accepted { ballot: b<ballot>, through: @<slot>, beyond: [] }",
        "has accepted all slots up to <slot> in ballot <ballot>",
    ),
    (
        "Accepted { ballot: b<ballot>, through: @<slot>, <_> }",
        "has accepted all slots up to <slot> in ballot <ballot>, and more after a gap",
    ),
    (
        "Heartbeat { ballot: b<ballot>, decided: @<slot>, <_> }",
        "the leader of ballot <ballot> is alive; all slots up to <slot> are decided",
    ),
    ("Decided { ballot: <_>, upto: @<slot> }", "all slots up to <slot> are decided"),
    ("Install { <_>, at: @<slot>, <_> }", "sends a snapshot up to slot <slot>"),
    ("Invite { ballot: b<ballot> }", "the leader of ballot <ballot> hands over: take the lead now"),
    ("Seal { <_> }", "asks the leader to settle the proposals of earlier ballots"),
    (
        "Sealed { <_>, through: @<slot> }",
        "no proposal of an earlier ballot can be decided after slot <slot>",
    ),
];

/// The messages of Basic Paxos. Their ballots are written as those of Multi-Paxos: round, dot,
/// proposer.
const PAXOS: &[Phrase] = &[
    (
        "Prepare { slot: @<slot>, ballot: b<round>n<by> }",
        "asks for a promise to ballot <round>.n<by> in slot <slot>",
    ),
    (
        "Promise { slot: @<slot>, ballot: b<round>n<by>, accepted: None }",
        "promises ballot <round>.n<by> in slot <slot>; it has accepted nothing there",
    ),
    (
        "Promise { slot: @<slot>, ballot: b<round>n<by>, accepted: <value> }",
        "promises ballot <round>.n<by> in slot <slot>; it has already accepted a value with <value:commands>",
    ),
    (
        "Accept { slot: @<slot>, ballot: b<round>n<by>, value: <value> }",
        "proposes a value with <value:commands> for slot <slot>, in ballot <round>.n<by>",
    ),
    (
        "Accepted { slot: @<slot>, ballot: b<round>n<by> }",
        "has accepted the value of ballot <round>.n<by> in slot <slot>",
    ),
    (
        "Refused { slot: @<slot>, ballot: b<round>n<by>, promised: b<higher>n<rival> }",
        "refuses ballot <round>.n<by> in slot <slot>; it has promised ballot <higher>.n<rival>",
    ),
    (
        "Chosen { slot: @<slot>, ballot: b<round>n<by> }",
        "a majority has accepted the value of ballot <round>.n<by> in slot <slot>",
    ),
    ("Have { decided: @<slot> }", "knows the decisions up to slot <slot>"),
    ("Learn { after: @<slot> }", "asks for the decisions after slot <slot>"),
    (
        "Known { first: @<first>, values: [<values>], <_> }",
        "sends <values:decided value/decided values> from slot <first> on",
    ),
    ("InstallSnapshot { at: @<slot>, <_> }", "sends a snapshot up to slot <slot>"),
];

/// The messages of primary-backup replication.
const PRIMARY_BACKUP: &[Phrase] = &[
    (
        "Replicate { view: v<view>, previous: @<previous>, entries: [], <_> }",
        "the primary of view <view> checks that the log has <previous:position>",
    ),
    (
        "Replicate { view: v<view>, previous: @<previous>, entries: [<entries>], <_> }",
        "the primary of view <view> sends <entries:entry/entries> (<entries:commands>) after <previous:position>",
    ),
    ("Replicated { <_>, matched: @<index> }", "its log matches the primary's up to index <index>"),
    ("Diverged { <_> }", "has applied entries that the primary lacks, and needs its snapshot"),
    (
        "Heartbeat { view: v<view>(<_>), decided: @<index>, <_> }",
        "the primary of view <view> is alive, and has decided up to index <index>",
    ),
    ("Decided { view: <_>, decided: @<index> }", "the primary has decided up to index <index>"),
    (
        "Prepare { view: v<view>(<_>), ballot: b<ballot> }",
        "asks for a promise to ballot <ballot>, to choose the view after view <view>",
    ),
    (
        "Promise { view: v<view>, ballot: b<ballot>, <_> }",
        "promises ballot <ballot> for the view after view <view>",
    ),
    (
        "Accept { view: <_>, ballot: b<ballot>, next: v<next> }",
        "proposes <next:view> in ballot <ballot>",
    ),
    (
        "Accepted { view: v<view>, ballot: b<ballot> }",
        "has accepted the proposal of ballot <ballot> for the view after view <view>",
    ),
    ("Outbid { <_>, promised: b<ballot> }", "refuses, because it has promised ballot <ballot>"),
    ("NewView { view: v<view> }", "<view:view> begins"),
];

/// The messages of PBFT.
const PBFT: &[Phrase] = &[
    ("Request(<request>)", "passes on a request with <request:commands>"),
    (
        "PrePrepare { view: v<view>, at: @<at>, proposal: #<digest>[<requests>] }",
        "the primary of view <view> assigns number <at> to proposal <digest> (<requests:commands>)",
    ),
    (
        "Prepare { view: v<view>, at: @<at>, digest: #<digest> }",
        "accepts proposal <digest> for number <at> in view <view>",
    ),
    (
        "Commit { view: v<view>, at: @<at>, digest: #<digest> }",
        "has seen a quorum accept proposal <digest> for number <at> in view <view>",
    ),
    (
        "Checkpoint { point: Point { at: @<at>, <_> }, <_> }",
        "signs that it has executed everything up to number <at>",
    ),
    (
        "Stable(Certificate { point: Point { at: @<at>, <_> }, signatures: [<all>] })",
        "proves the checkpoint at number <at> with <all:signature/signatures>",
    ),
    ("Saved { at: @<at>, <_> }", "signs that it has saved a snapshot at number <at>"),
    (
        "ViewChange(ViewChange { view: v<view>, replica: <replica>, <_> })",
        "<replica> gives up on the primary, and asks for view <view>",
    ),
    ("NewView(NewView { view: v<view>, <_> })", "view <view> begins, as a quorum has asked"),
    (
        "Status(Progress { view: v<view>, executed: @<at>, <_> })",
        "is in view <view>, and has executed up to number <at>",
    ),
    (
        "Fetch { from: @<from>, content: <content> }",
        "asks for the <content:spaced> of the decisions from number <from> on",
    ),
    (
        "Decided { from: @<from>, digests: [<digests>], <_> }",
        "reports <digests:decision/decisions> from number <from> on",
    ),
    ("FetchProposal { at: @<at>, digest: #<digest> }", "asks for proposal <digest> of number <at>"),
    ("Fetched { at: @<at>, proposal: #<digest>[<_>] }", "sends proposal <digest> of number <at>"),
    ("InstallSnapshot { base: <_> }", "sends a snapshot, with the signatures that prove it"),
];

/// The messages of proof of work.
const PROOF_OF_WORK: &[Phrase] = &[
    (
        "Block <height>:<hash> after <parent> by <miner> t=<_> [<batch>]",
        "block <hash> at height <height>, mined by <miner> on block <parent>, with <batch:commands>",
    ),
    (
        "Tip <height>:<hash> work <work>",
        "its best chain ends with block <hash> at height <height>, and has <work> units of work",
    ),
    ("Want after <_>", "asks for the blocks that it lacks"),
    (
        "Apart from <root> with work <work>",
        "its best chain, with <work> units of work, does not contain block <root>",
    ),
    ("Commands <batch>", "passes on <batch:commands> for any miner"),
    ("Root <height>:<hash> work <_>", "sends a snapshot up to block <hash> at height <height>"),
];

/// The messages of causal replication.
const CAUSAL: &[Phrase] = &[
    ("Cast [<casts>]", "sends <casts:update/updates> (<casts:commands>) in causal order"),
    (
        "Cast [<casts>] and tell",
        "sends <casts:update/updates> (<casts:commands>) in causal order, and asks what the receiver has",
    ),
    ("Have [] <_>", "has no updates yet"),
    ("Have [<vector>] <_>", "has this many updates of each member: <vector>"),
    ("State [<vector>] <_>", "sends a snapshot with this many updates of each member: <vector>"),
];

/// The messages that several protocols share, and those of the node: snapshots, repairs and leases.
const SHARED: &[Phrase] = &[
    (
        "HeartbeatAck { <_>, durable: @<index>, <_> }",
        "answers the heartbeat; its disk has the log up to position <index>",
    ),
    (
        "HeartbeatAck { <_>, durable: @<index> }",
        "answers the heartbeat; its disk has the log up to position <index>",
    ),
    ("Forward { <_>, batch: <batch> }", "passes <batch:commands> of its clients to the leader"),
    ("RequestIndex { <_> }", "asks the leader which position a read must wait for"),
    ("ReadIndex { <_>, index: @<index> }", "the read must wait for position <index>"),
    ("InstallSnapshot { <_>, last: @<last>, <_> }", "sends a snapshot up to <last:position>"),
    ("InstallSnapshot { <_>, last: @<last> }", "sends a snapshot up to <last:position>"),
    ("NeedSnapshot { <_>, from: @<from> }", "needs a snapshot that reaches position <from>"),
    (
        "Chunk { of @<at>, bytes <from>..<to>/<total>, the last }",
        "the last bytes, <from> to <to>, of the snapshot at position <at>",
    ),
    (
        "Chunk { of @<at>, bytes <from>..<to>/<total> }",
        "bytes <from> to <to> of the <total> of the snapshot at position <at>",
    ),
    ("Held { upto: <bytes> }", "has received <bytes> bytes of the snapshot"),
    ("Arrived", "has received the whole snapshot"),
    ("Rejected", "does not take the snapshot"),
    ("Survey", "asks what the receiver's disk holds, to repair its own"),
    ("Inventory { <_> }", "reports what its disk holds"),
    ("Fetch([<spans>])", "asks for <spans:range/ranges> of log entries, to repair its own"),
    ("Copies([<entries>])", "sends <entries:log entry/log entries> for the repair"),
    ("FetchSnapshot(@<at>)", "asks for a snapshot at position <at> or later, to repair its own"),
    ("Request { <request> }", "asks the leader to <request:phrase>"),
    ("Response { <reply> }", "the result of the request: <reply:phrase>"),
    ("Beat { <_>, leader: Some(<leader>), unreachable: [] }", "is alive; its leader is <leader>"),
    ("Beat { <_>, unreachable: [] }", "is alive, and knows no leader"),
    ("Beat { <_>, unreachable: [<members>] }", "is alive, and cannot reach <members:members>"),
    (
        "Claim { run: <run>, <_>, holds: @<index>, <_> }",
        "reports that its disk holds the log up to position <index> (start number <run>)",
    ),
    ("Notice { <_>, leases: [<leases>] }", "the leader has renewed <leases:lease/leases>"),
    ("Noted(<_>)", "has noted the renewals of leases"),
    ("Missed", "has missed renewals, and asks for the remaining times of the leases"),
    ("TimesLeft { <_>, leases: [<leases>] }", "sends the remaining times of <leases:lease/leases>"),
    ("Ask(<_>)", "the new leader asks for the last renewal of leases that the receiver knows"),
    ("Last { <_> }", "reports the last renewal of leases that it knows"),
    ("Service", "a message of the service on top of the log"),
];
