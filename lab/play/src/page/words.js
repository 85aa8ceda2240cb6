// Plain words for what the server reports in the syntax of scripts and in Rust's debug format.
/* exported rememberDigests, messageLabel, messageMeaning, lieWords, messageTone, commandWords, cellWords, promiseWords, durationWords */

/** The digest of PBFT's empty proposal, which fills a gap. */
const NULL_DIGEST = "#ecd137";

/** The values behind each of PBFT's digests. Only a pre-prepare names both, and later messages name the digest alone. */
const valuesByDigest = new Map([[NULL_DIGEST, ""]]);

/** The values that clients wrote, in the text of a message. A command is printed as `1#2=value`. */
const valuesIn = (text) => [...text.matchAll(/\w+#\d+=([^\s\]]+)/g)].map((match) => match[1].replace(/,$/, "")).join(" ");

const rememberDigests = (frame) => {
  for (const text of [...frame.effects, ...frame.flights.map((flight) => flight.text)]) {
    const proposal = /proposal: (#\w+)(\[.*)/.exec(text);
    if (proposal) valuesByDigest.set(proposal[1], valuesIn(proposal[2]));
  }
};

/** `HeartbeatAck` becomes "heartbeat ack". */
const spacedWords = (name) => name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();

const FIXED_LABELS = {
  Appended: "stored",
  Replicated: "stored",
  HeartbeatAck: "heartbeat reply",
  Committed: "decided",
  Have: "what I have",
  Status: "my progress",
  Tip: "my best block",
  Want: "send me blocks",
  Chunk: "snapshot",
  InstallSnapshot: "snapshot",
  Arrived: "got the snapshot",
  RequestIndex: "am I up to date?",
  ReadIndex: "latest position",
  Probe: "may I lead?",
};

/** The verbs of the messages that carry values. */
const VALUE_VERBS = {
  Append: "store",
  Replicate: "store",
  Forward: "request",
  Request: "request",
  Commands: "request",
  Accept: "accept",
  PrePrepare: "pre-prepare",
};

/** The values that a view change of PBFT reports as prepared. */
const preparedIn = (text) => {
  const claims = / prepared: \[([^\]]*)/.exec(text)?.[1] ?? "";
  return [...claims.matchAll(/digest: (#\w+)/g)].map(([, digest]) => valuesByDigest.get(digest) || "?").join(" ");
};

/** The entries that a new view of PBFT keeps. `emptyName` stands for an empty entry. */
const keptIn = (text, emptyName) => {
  const digests = / selection: \[([^\]]*)/.exec(text)?.[1].match(/#\w+/g) ?? [];
  return digests.map((digest) => (valuesByDigest.get(digest) ?? "?") || emptyName).join(", ") || "nothing";
};

/** A few words for a message. Its kind is the first word of its text. */
const messageLabel = (text, sender = "me") => {
  const kind = /^\w*/.exec(text)[0];
  const values = valuesIn(text);
  const digest = /digest: (#\w+)/.exec(text)?.[1];
  const answer = text.includes("granted: true") ? "yes" : "no";
  if (kind in FIXED_LABELS) return FIXED_LABELS[kind];
  if (kind in VALUE_VERBS) return `${VALUE_VERBS[kind]} ${values}`.trim();
  if (kind === "ViewChange") return `report: ${preparedIn(text) || "nothing"}`;
  if (kind === "NewView") return `new view: ${keptIn(text, "empty")}`;
  if (digest) return `${spacedWords(kind)} ${valuesByDigest.get(digest) ?? "?"}`.trim();
  switch (kind) {
    case "RequestVote":
      return text.includes("Probe") ? "would you vote?" : `vote for ${sender}?`;
    case "Vote":
      return `vote: ${answer}`;
    case "Probed":
      return answer;
    case "Prepare":
      return `prepare, ballot ${/ballot: b(\d+)/.exec(text)?.[1]}`;
    case "Promise":
      return values ? `promise, accepted ${values}` : "promise";
    case "Cast":
      return values || "members";
    case "Block":
      return `block ${/\d+/.exec(text)?.[0]}`;
    default:
      return spacedWords(kind);
  }
};

/**
 * What the messages say on which the lessons' arguments rest, by protocol. Each row has a pattern for the message's
 * text, and a function that makes a sentence of the pattern's groups.
 */
const MEANINGS = {
  raft: [
    [/^RequestVote \{ term: t(\d+), last: @0\D.*Election/, (term) => `Vote for me in term ${term}. My log is empty.`],
    [
      /^RequestVote \{ term: t(\d+), last: @(\d+)t(\d+), purpose: Election/,
      (term, position, lastTerm) => `Vote for me in term ${term}. My last entry has term ${lastTerm} and position ${position}.`,
    ],
    [/^Vote \{ term: t(\d+), purpose: Election, granted: true/, (term) => `You have my vote in term ${term}.`],
    [/^Vote \{ term: t(\d+), purpose: Election, granted: false/, (term) => `I do not vote for you. I am in term ${term}.`],
    [
      /^Append \{.*voters: \{([^}]+)\}, outgoing: \{([^}]*)\}/,
      (voters, old) => (old ? `Store this joint configuration. The old voters are ${old}, and the new voters are ${voters}.` : `Store this configuration. The voters are ${voters}.`),
    ],
    [
      /^Append \{ term: t(\d+), previous: @([1-9]\d*)t(\d+)/,
      (term, position, previousTerm) =>
        `I am the leader of term ${term}. If your entry at position ${position} has term ${previousTerm}, store my entries after it.`,
    ],
    [/^Rejected \{ term: t\d+, probe: @(\d+), hint: @[1-9]/, (position) => `My log does not match yours at position ${position}. Send me earlier entries.`],
    [/^Committed \{ term: t\d+, commit: @(\d+)/, (position) => `My log is decided up to position ${position}.`],
    [/^Appended \{ term: t\d+, matched: @([1-9]\d*)/, (position) => `I have stored your log up to position ${position}.`],
    [/^Heartbeat \{ term: t(\d+),.* round: (\d+)/, (term, round) => `I am the leader of term ${term}. My heartbeats now have the number ${round}.`],
    [/^HeartbeatAck \{ term: t(\d+), round: (\d+)/, (term, round) => `You are my leader in term ${term}. This answers a heartbeat with the number ${round}.`],
  ],
  pbft: [
    [
      /^ViewChange\(ViewChange \{ view: v(\d+), replica: (\w+).* prepared: \[\]/,
      (view, replica) => `I move to view ${view}, and vote in no earlier view. Nothing is prepared here. Signed, ${replica}.`,
    ],
    [
      /^ViewChange\(ViewChange \{ view: v(\d+), replica: (\w+).*?( prepared: \[Claim \{ at: @(\d+), view: v(\d+)[^}]*\}\])/,
      (view, replica, claims, position, earlier) =>
        `I move to view ${view}, and vote in no earlier view. For position ${position}, ${preparedIn(claims)} was prepared here in view ${earlier}. Signed, ${replica}.`,
    ],
    [
      /^NewView\(NewView \{ view: v(\d+)(.*)/,
      (view, rest) => `View ${view} begins. Here are the signed reports. Because of them, I keep: ${keptIn(rest, "an empty entry")}.`,
    ],
    [
      /^PrePrepare \{ view: v(\d+), at: @(\d+)(.*)/,
      (view, position, proposal) => `I propose ${valuesIn(proposal) || "an empty entry"} for position ${position}, in view ${view}.`,
    ],
  ],
  multipaxos: [
    [
      /^Accept \{ ballot: b(\d+)\S*, first: @(\d+)(.*)/,
      (ballot, position, values) => `Accept ${valuesIn(values) || "an empty entry"} for position ${position}, in ballot ${ballot}.`,
    ],
  ],
  paxos: [
    [
      /^Prepare \{ slot: @(\d+), ballot: b(\d+)/,
      (position, ballot) => `For position ${position}, promise to accept nothing below ballot ${ballot}, and report what you have accepted.`,
    ],
    [
      /^Promise \{ slot: @(\d+), ballot: b(\d+)\w*, accepted: None/,
      (position, ballot) => `For position ${position}, I will accept nothing below ballot ${ballot}. I have accepted nothing so far.`,
    ],
    [
      /^Promise \{ slot: @(\d+), ballot: b(\d+)\w*, accepted: Some\(b(\d+)(.*)/,
      (position, ballot, earlier, value) =>
        `For position ${position}, I will accept nothing below ballot ${ballot}. I have accepted ${valuesIn(value) || "an empty entry"} in ballot ${earlier}.`,
    ],
    [
      /^Accept \{ slot: @(\d+), ballot: b(\d+)(.*)/,
      (position, ballot, value) => `Accept ${valuesIn(value) || "an empty entry"} for position ${position}, in ballot ${ballot}.`,
    ],
    [/^Refused \{.* promised: b(\d+)/, (ballot) => `I refuse, because I have promised ballot ${ballot}.`],
  ],
};

/** What a message says, in its sender's words. The result is empty for a message that has only a label. */
const messageMeaning = (text, protocol) => {
  for (const [pattern, sentence] of MEANINGS[protocol] ?? []) {
    const match = pattern.exec(text);
    if (match) return sentence(...match.slice(1));
  }
  return "";
};

/** What a false message claims, and what the true message says. If their words are equal, the fields that differ are added. */
const lieWords = (text, truth, protocol) => {
  const words = (message) => messageMeaning(message, protocol) || messageLabel(message);
  if (words(text) !== words(truth)) return { claim: words(text), truth: words(truth) };
  const fields = (message) => message.split(/[,{}()]/).map((field) => field.trim());
  const withFields = (message, other) => {
    const otherFields = fields(other);
    const differing = fields(message).filter((field, i) => field && field !== otherFields[i]);
    return differing.length ? `${words(message)} (${differing.slice(0, 3).join(", ")})` : words(message);
  };
  return { claim: withFields(text, truth), truth: withFields(truth, text) };
};

const ROUTINE_KINDS = ["Heartbeat", "HeartbeatAck", "Have", "Status", "Tip", "Beat"];

/** The name of the CSS colour of a message in flight. */
const messageTone = (flight) => {
  if (flight.truth) return "--bad";
  if (["Rejected", "Refused", "Outbid"].includes(flight.kind) || flight.text.includes("granted: false")) return "--maybe";
  return ROUTINE_KINDS.includes(flight.kind) ? "--muted" : "--message";
};

/** The messages that a command such as `drop n1 -> n2 Append` selects. */
const selectionWords = (words) => {
  const arrow = words.indexOf("->");
  const from = words.find((word, i) => /^n[0-9a-f]+$/.test(word) && words[i - 1] !== "->");
  const kind = words.find((word) => /^[A-Z]/.test(word));
  const isOne = words.some((word) => word.startsWith("#") || word === "max=1");
  const parts = [isOne ? "one" : "the", kind && `“${spacedWords(kind)}”`, isOne ? "message" : "messages"];
  if (from) parts.push(`from ${from}`);
  if (arrow >= 0) parts.push(`to ${words[arrow + 1]}`);
  return parts.filter(Boolean).join(" ");
};

/** What a round did: the messages that arrived, or else that disks wrote or time passed. */
const roundWords = (frame) => {
  const counts = new Map();
  for (const effect of frame.effects) {
    const message = / => \w+ (.*)/.exec(effect)?.[1];
    if (!message) continue;
    const label = messageLabel(message);
    counts.set(label, (counts.get(label) ?? 0) + 1);
  }
  const arrived = [...counts].map(([label, count]) => (count > 1 ? `“${label}” ×${count}` : `“${label}”`));
  if (arrived.length) return `Delivered: ${arrived.join(", ")}`;
  if (frame.lost.length) return "Messages are lost";
  return frame.effects.some((effect) => effect.includes(" synced ")) ? "Disks finish writing" : "Time passes";
};

/** A command of a script as a sentence. `frame` is its result, if that is known. */
const commandWords = (command, frame) => {
  const [verb, ...words] = command.split(/\s+/);
  const [first, ...rest] = words;
  const sentences = {
    cluster: `Start with ${first} replicas`,
    add: `${first} starts with an empty disk`,
    submit: `A client writes ${rest.join(", ")} at ${first}`,
    read: `A client reads at ${first}`,
    state: words.length === 1 && first !== "all" ? `A client does a local read at ${first}` : "Look at the data",
    status: "Look at the roles",
    log: `Look at the disk of ${first}`,
    flights: "Look at the messages",
    converged: "Check that the data is equal",
    tick: `Clocks advance by ${first}`,
    run: `The cluster runs for ${first}`,
    settle: "All messages arrive",
    step: frame ? roundWords(frame) : "One round of messages",
    timeout: `The next timer of ${first} runs out`,
    deliver: `Deliver ${selectionWords(words)}`,
    drop: `Lose ${selectionWords(words)}`,
    double: `Duplicate ${selectionWords(words)}`,
    delay: `Delay ${selectionWords(words)}`,
    forge: `Forge ${selectionWords(words)}`,
    "count-copies": `${first} decides an old entry by counting its copies`,
    sync: !first || first === "all" ? "Disks finish writing" : `Writing finishes at ${words.join(", ")}`,
    "sync-snapshots": `${first} finishes writing its snapshot`,
    stick: `The disk of ${first} stalls`,
    unstick: `The disk of ${first} continues`,
    pace: `${first} learns that disks take ${rest[0]}`,
    pause: `${first} pauses`,
    resume: `${first} continues`,
    crash: `${first} crashes`,
    restart: `${first} restarts with what is on its disk`,
    wipe: `${first} loses its disk`,
    partition: `The network splits: ${words.join(" ").replaceAll("/", "|")}`,
    cut: `The link from ${first} to ${rest[1]} is cut`,
    heal: first ? `The link between ${first} and ${rest[0]} heals` : "The network heals",
    liar: `${first} starts to lie`,
    honest: `${first} stops lying`,
    suspect: `${first} suspects its leader`,
    campaign: `${first} seeks election`,
    transfer: `${first} hands over to ${rest[0]}`,
    reconfigure: `${first} changes the members: ${rest.join(", ").replace(/[-=]/g, " ")}`,
  };
  return Object.hasOwn(sentences, verb) ? sentences[verb] : command;
};

const EPOCH_NAMES = { t: "term", b: "ballot", v: "view" };

/** The two lines of a log's cell: its content, and its term or origin. */
const cellWords = (cell, protocol) => {
  const contentWords = (text) => (text === "∅" ? "empty" : text.replace(/^members .*/, "members"));
  if (protocol === "pow") {
    const [, content, miner] = /^(.*) (by \w+)$/.exec(cell.text) ?? [null, cell.text, ""];
    return { content: contentWords(content), origin: miner };
  }
  const voters = protocol === "raft" && /^members ([^,]*)(, joint)?/.exec(cell.text);
  const content = !voters ? contentWords(cell.text) : voters[2] ? "joint" : `${voters[1].split(" ").length} voters`;
  if (protocol === "causal") return { content, origin: `from ${cell.mark.split(":")[0]}` };
  const epoch = /^([tbv])(\d+)/.exec(cell.mark);
  if (epoch) return { content, epoch: EPOCH_NAMES[epoch[1]], origin: `${EPOCH_NAMES[epoch[1]]} ${epoch[2]}` };
  return { content, origin: cell.mark };
};

/** A replica's vote in its present term, or the ballot that it has promised. */
const promiseWords = (node) => {
  const vote = /^voted for (\w+) in (term \d+)/.exec(node.promise);
  if (vote && vote[2] === node.term) return vote[1] === node.id ? "voted for itself" : `voted for ${vote[1]}`;
  const promise = /^promised b(\d+)\S*(?: in slot (\d+))?$/.exec(node.promise);
  if (!promise) return "";
  // In basic Paxos each position has its own ballots. The lessons argue about the first position.
  return `promised ballot ${promise[1]}${promise[2] > 1 ? `\nfor position ${promise[2]}` : ""}`;
};

const durationWords = (micros) => (micros < 1e6 ? `${Math.ceil(micros / 1e3)} ms` : `${(micros / 1e6).toFixed(1)} s`);
