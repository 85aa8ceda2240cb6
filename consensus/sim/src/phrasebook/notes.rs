//! The phrases for events other than messages. Many events are recorded in words already, and need
//! none.

use super::Phrase;

/// Pairs of a recorded text's pattern and the words that replace it; [`Phrase`] has the syntax. The
/// first match is used, so a specific pattern must precede a general one. A sentence without a
/// subject is about the event's replica.
pub(super) const NOTES: &[Phrase] = &[
    // The log and snapshots.
    ("applies <command> at @<at>", "applies command <command> at position <at>"),
    ("synced up to lsn<record>", "has synced its log to disk, up to record <record>"),
    ("saved snapshot@<at>(<size>B)", "has saved a snapshot at position <at> (<size> bytes)"),
    ("received snapshot@<at>(<size>B)", "has received a snapshot at position <at> (<size> bytes)"),
    ("starts from a snapshot at @<rest>", "starts from a snapshot at position <rest>"),
    (
        "a failover lost <count> decided entries that were applied here; entries up to @<kept> remain, and the state is replaced by that of the primary of v<view>",
        "has applied <count> entries that a failover lost; it keeps those up to position <kept>, and takes the state of the primary of view <view>",
    ),
    // Clients. The state machine's own phrases describe the operations and their results.
    ("client <client> asks <operation>", "client <client> asks to <operation:phrase>"),
    (
        "client <client> hears Refused to <operation>",
        "client <client> is refused: its request to <operation:phrase> had no effect",
    ),
    (
        "client <client> hears Unknown to <operation>",
        "client <client> does not learn whether its request to <operation:phrase> took effect",
    ),
    (
        "client <client> hears Said(<reply>) to <operation>",
        "client <client> gets the reply to its request to <operation:phrase>: <reply:phrase>",
    ),
    ("refuses <origin>#<number>: <reason>", "refuses command <origin>#<number>: <reason:spaced>"),
    (
        "lease <lease> is over: <command> revokes it",
        "lease <lease> has expired: command <command> revokes it",
    ),
    // Requests to the leader, and their results.
    ("is asked for <edit>", "is asked to <edit:phrase>"),
    (
        "is asked to change the members: <changes>",
        "is asked to change the membership of <changes:members>",
    ),
    ("Change(MemberChange { edit: <edit>, guard: <_> })", "<edit:phrase>"),
    ("Add { id: <member>, <_>, is_learner: true }", "add <member> as a learner"),
    ("Add { id: <member>, <_> }", "add <member> as a voter"),
    ("Promote(<member>)", "promote <member> to a voter"),
    ("Remove(<member>)", "remove <member>"),
    ("Renew(<lease>)", "renew lease <lease>"),
    ("Lives { remaining: <time>, <_> }", "the lease has <time:duration> left"),
    ("AddVoter(<member>)", "add <member> as a voter"),
    ("AddLearner(<member>)", "add <member> as a learner"),
    ("Invalid(\"<reason>\")", "<reason>"),
    ("Declined(<reason>)", "declined (<reason:phrase>)"),
    ("Changed", "the membership is changed"),
    ("TimedOut(Plain)", "timed out"),
    ("TimedOut(<reason>)", "timed out (<reason:spaced>)"),
    ("answers Ok(<result>)", "answers the request: <result:phrase>"),
    ("answers Err(<error>)", "answers the request: <error:phrase>"),
    ("declines: <reason>", "declines the request: <reason:phrase>"),
    (
        "members at @<at>: Members { voters: {<voters>}, outgoing: {}, learners: {<learners>}, <_> }",
        "the members from position <at> on: voters <voters:members>; learners <learners:members>",
    ),
    (
        "members at @<at>: Members { voters: {<voters>}, outgoing: {<old>}, <_> }",
        "the voters change from <old:members> to <voters:members>, from position <at> on",
    ),
    ("has no data, hears <_>: Create", "has no data, asks its peers, and founds a new cluster"),
    (
        "has no data, hears <_>: Enter",
        "has no data, asks its peers, and joins under the ID that they have for it",
    ),
    ("has no data, hears <_>: Apply", "has no data, asks its peers, and applies under a new ID"),
    (
        "has no data, hears <_>: Refuse",
        "has no data, asks its peers, and refuses to start because its data was lost",
    ),
    // Faults.
    (
        "<count> blocks of its values are damaged; copies: <copies>",
        "<count> blocks of its values are damaged; copies: <copies:spaced>",
    ),
    (
        "n<from> -> <to> is clogged for <time>",
        "the link from n<from> to <to> is clogged for <time:duration>",
    ),
    ("its clock leaps ahead by <time>", "its clock leaps ahead by <time:duration>"),
    (
        "its disk takes <extra> longer for <time>",
        "its disk takes <extra:duration> longer for <time:duration>",
    ),
    ("stands still for <time>", "is paused for <time:duration>"),
    ("its disk is stuck for <time>", "its disk is stuck for <time:duration>"),
    ("its disk is full for <time>", "its disk is full for <time:duration>"),
    ("syncs take up to <time> from now on", "syncs take up to <time:duration> from now on"),
    ("packets take <time> from now on", "packets take <time:duration> from now on"),
    ("ends <moment> it sends <message>", "crashes <moment> it sends <message>"),
    (
        "loses its power <moment> <call> <file>",
        "loses its power <moment> the disk operation \"<call:spaced>\" on a file (<file>)",
    ),
    (
        "the core [<members>] is healed",
        "the faults end for <members:members>, which must now make progress",
    ),
    ("the cluster is scaled to <members>", "the cluster is scaled to <members:members>"),
];
