// The dashboard's view of the cluster: the headline, the faults and the members' cards.
// The survey asks one member, the home member, which asks its peers and finds the faults. That takes seconds if a peer
// is silent. So the figures have a loop of their own, which reads the metrics of each member directly.
/* global EVERY, WINDOW, KEPT, SCAN_AT_ONCE_BYTES, CHARTS, WRITES, READS, SYNCS, seen, scanning, session */
/* global byId, call, element, swatch, memberColor, figure, parse, measure, short, bytes, time */
/* global scan, forgetKeys, showTenants, endLogin, drawLogin */
/* exported home, drawCluster */

/** The home member waits 4 s for a silent peer. */
const SURVEY_MS_MAX = 7000;

/** Where the page was opened. The demo serves the page itself, and names a member instead. */
const entrance = () => document.body.dataset.home ?? location.origin;

/** The latest response of `/dashboard/cluster`, with the `base` URL that has sent it. */
let survey;
/** Why no member has answered the latest survey; empty if one has. */
let surveyError = "";
/** The ID of the member at each URL that has answered a survey. */
const memberAt = new Map();
/** By member ID: the latest figures, or the `error` that has prevented them. */
const figures = new Map();

/** The states that members have reported to this browser, while they are silent to the home member. */
let directStates = [];

const home = () => survey?.base ?? entrance();

/** The URL at which this browser reads a member. Behind a port forward it is not the advertised one. */
const baseOf = ({ id, client_urls: urls }) => {
  if (memberAt.get(entrance()) === id) return entrance();
  // A page with TLS must not send its token in plain text.
  const schemes = location.protocol === "https:" ? ["https://"] : ["https://", "http://"];
  const usable = urls.filter((url) => schemes.some((scheme) => url.startsWith(scheme)));
  return (usable.find((url) => url.startsWith(`${location.protocol}//`)) ?? usable[0])?.replace(/\/$/, "");
};

/** The URLs to ask for a survey, best first. A member with a leader is on the side of a partition that serves. */
const surveyBases = () => {
  const members = survey?.members ?? [];
  const rank = (base) => {
    const { now } = figures.get(members.find((member) => baseOf(member) === base)?.id) ?? {};
    if (!now) return 2;
    return now.get("etcd_server_has_leader") ? 0 : 1;
  };
  const bases = new Set([entrance(), ...members.map(baseOf).filter(Boolean)]);
  return [...bases].sort((a, b) => rank(a) - rank(b));
};

const askForSurvey = async (base, query = "") => JSON.parse(await call(base, `/dashboard/cluster${query}`, undefined, AbortSignal.timeout(SURVEY_MS_MAX)));

/** Asks the members that are silent to the home member, but not to this browser, for their own state. */
const askSilentMembers = async () => {
  const silent = (survey?.members ?? []).filter(({ id, is_silent_to_peer: isSilent }) => isSilent && figures.get(id)?.now);
  const answers = await Promise.allSettled(silent.map((member) => askForSurvey(baseOf(member))));
  directStates = answers.flatMap(({ value }) => value?.members.filter(({ id }) => id === value.member) ?? []);
};

const takeSurvey = async () => {
  const direct = new URLSearchParams(directStates.map(({ id, state }) => ["direct", `${id}:${state}`]));
  const askedIn = session;
  let problem = "";
  for (const base of surveyBases()) {
    let answer;
    try {
      answer = await askForSurvey(base, `?${direct}`);
    } catch (error) {
      problem ||= error.message;
      continue;
    }
    // Another cluster may have taken over the address of a member that has left.
    if (base !== entrance() && answer.cluster !== survey.cluster) continue;
    // The response to an earlier login says nothing about this one, and may name keys.
    if (askedIn !== session) return;
    const hasNewUsers = survey?.login === "needless" && answer.login !== "needless";
    memberAt.set(base, answer.member);
    answer.members.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    survey = { ...answer, base, askedIn };
    surveyError = "";
    if (session && answer.login !== "valid") endLogin(`The login of ${session.name} has ended. Log in again.`);
    else if (hasNewUsers) forgetKeys();
    return;
  }
  surveyError = problem || "its address belongs to another cluster";
};

/** Reads one member's metrics and clients. */
const visit = async (member) => {
  const base = baseOf(member);
  const past = seen.get(member.id) ?? { scrapes: [], points: [] };
  seen.set(member.id, past);
  try {
    if (!base) throw new Error("it has no address for this browser");
    const page = await call(base, "/metrics");
    if (!page.includes(`server_id="${member.id}"`)) throw new Error("another member answers at its address");
    past.scrapes.push({ at: performance.now(), sums: parse(page) });
    while (past.scrapes.at(-1).at - past.scrapes[0].at > WINDOW) past.scrapes.shift();
    const now = measure(past.scrapes);
    const last = measure(past.scrapes.slice(-2));
    past.points.push({ at: Date.now(), values: CHARTS.map(({ values }) => values(now, last)) });
    while (past.points.at(-1).at - past.points[0].at > KEPT) past.points.shift();
    const askedIn = session;
    const clients = survey.has_api ? await call(base, "/dashboard/clients").then(JSON.parse, () => ({})) : {};
    figures.set(member.id, { now, askedIn, ...clients });
  } catch (error) {
    past.scrapes.length = 0;
    figures.set(member.id, { error });
  }
};

/** All members run one protocol, so the metrics of any member show whether it has a leader. */
const hasLeaders = () => ![...figures.values()].some(({ now }) => now?.get("synod_is_leaderless"));

/** The word in a card's title, and its colour. `now` are the member's metrics, if the browser has them. */
const roleOf = ({ state, is_learner: isLearner }, now) => {
  if (surveyError) return ["unknown", "maybe"];
  if (state === "silent") return ["no answer", "bad"];
  if (state === "no-leader") return ["no leader", "bad"];
  if (state === "behind") return ["behind", "bad"];
  if (isLearner) return ["learner", "maybe"];
  if (survey.protocol === "pow") return ["miner", "good"];
  if (!hasLeaders()) return ["peer", "good"];
  if (state === "connected" && !now) return ["connected to its peers", "good"];
  return [state === "leader" || now?.get("etcd_server_is_leader") ? "leader" : "follower", "good"];
};

const appliedBy = ({ member, now }) => now?.get("etcd_server_proposals_applied_total") ?? member.applied;

/** `ahead` is the highest index that any member has applied. */
const card = (state, ahead) => {
  const { member, now, error } = state;
  const [role, colour] = roleOf(member, now);
  const title = element("h2", member.name);
  title.append(element("span", role, colour));
  const list = element("dl");
  const row = (name, value, kind) => list.append(element("dt", name), element("dd", value, kind));
  const applied = surveyError ? undefined : appliedBy(state);
  // The members are read at slightly different moments, so under load even healthy ones differ.
  if (colour === "bad" && applied < ahead) row("Applied", `${applied} (${ahead - applied} behind)`, "bad");
  else if (applied !== undefined) row("Applied", applied);
  if (!surveyError && member.term !== undefined && hasLeaders()) row("Term", member.term);
  if (now) {
    row("Calls", `${short(now.rate("grpc_server_handled_total"))}/s`);
    for (const [name, metric] of [["Writes", WRITES], ["Reads", READS], ["Log sync", SYNCS]]) {
      row(`${name}, p50 / p99`, `${time(now.percentile(metric, 0.5))} / ${time(now.percentile(metric, 0.99))}`);
    }
    row("Keys", `${short(now.get("etcd_debugging_mvcc_keys_total"))}, ${bytes(now.get("etcd_mvcc_db_total_size_in_bytes"))}`);
    row("Watches", short(now.get("etcd_debugging_mvcc_watcher_total")));
    row("Memory, CPU", `${bytes(now.get("process_resident_memory_bytes"))}, ${short(100 * (now.rate("process_cpu_seconds_total") ?? 0))} %`);
  }
  const item = element("li");
  item.append(title, element("p", baseOf(member) ?? member.client_urls.join(", "), "address"), list);
  if (error && !surveyError && member.state !== "silent") {
    item.append(element("p", "This browser cannot reach it, so it has no further figures.", "note"));
  }
  return item;
};

/** What the witness of a two-member cluster allows now, as a sentence and its colour. `up` are the members that answer. */
const witnessVerdict = (up) => {
  const having = (name) => up.filter(({ now }) => now.get(`synod_witness_${name}`)).map(({ member }) => member.name).join(" and ");
  if (having("faulty")) return [`${having("faulty")} cannot use it; \`synod status\` says why. Do not restart a member.`, "bad"];
  if (having("decides_alone")) return [`${having("decides_alone")} decides alone, and has the only copy of new writes. The cluster stops if that member fails.`, "bad"];
  if (having("peer_decides_alone")) return [`${having("peer_decides_alone")} cannot serve without the other member, which has continued alone.`, "bad"];
  if (having("unreachable")) return [`${having("unreachable")} cannot reach it. The cluster cannot lose a member.`, "maybe"];
  if (having("can_lose_member")) return ["the cluster can lose either member.", "good"];
  return having("configured") ? ["it cannot replace a member now; `synod status` says why.", "maybe"] : [];
};

const SEVERITY_COLOURS = { ok: "good", risk: "maybe", outage: "bad" };

/** The headline, and the line below it. */
const drawHeadline = (states) => {
  let headline = survey?.headline;
  let facts;
  if (document.body.dataset.ended) {
    headline = "The demo has ended";
    facts = "Run `synod demo` again. If it has the same ports, this page then continues.";
  } else if (surveyError) {
    headline = "This browser reaches no member";
    facts = `The cluster may still serve: try \`synod status --cluster\`. The error was: ${surveyError}`;
  } else {
    const leader = survey.members.find(({ state }) => state === "leader");
    const unreached = states.filter(({ member, error }) => error && member.state !== "silent").length;
    facts = `Protocol ${survey.protocol}, Synod ${survey.version}. Cluster ${survey.cluster}, revision ${survey.revision}.`;
    if (leader && hasLeaders() && states.length > 1) facts += ` ${leader.name} is the leader.`;
    if (unreached) facts += ` This browser cannot reach ${unreached} of the members; their peers do.`;
  }
  const isKnown = headline === survey?.headline;
  byId("verdict").className = isKnown ? SEVERITY_COLOURS[survey.severity] : "bad";
  // An unchanged text is left alone, so that a screen reader does not read it again.
  if (byId("verdict").textContent !== headline) byId("verdict").textContent = headline;
  byId("facts").textContent = facts;
  const faults = isKnown ? survey.faults : [];
  byId("alarms").replaceChildren(...faults.map(({ text, severity }) => element("li", text, severity)));
};

/** Why the list of clients is missing or incomplete; empty if it is not. */
const restriction = (states) => {
  if (!survey.has_api) return "To see clients and quotas, open this page at a client address with the JSON gateway.";
  if (survey.login === "needless") return "";
  if (!session) return "To see clients and all quotas, log in as a user with the role root.";
  if (states.some(({ login, load }) => login === "valid" && !load)) {
    return `${session.name} lacks the role root, which is needed to see clients and all quotas.`;
  }
  const refusing = states.filter(({ login }) => login === "ended").map(({ member }) => member.name);
  return refusing.length ? `The clients of ${refusing.join(", ")} are missing. A member does not know a login from before its restart, or one that it has not applied yet.` : "";
};

const drawCluster = () => {
  const states = (survey?.members ?? []).map((member) => {
    const { askedIn, login, load, ...metrics } = figures.get(member.id) ?? {};
    const isOfThisLogin = askedIn === session && (Boolean(session) || survey.login === "needless");
    return { member, ...metrics, ...(isOfThisLogin && { login, load }), points: seen.get(member.id)?.points ?? [] };
  });
  if (survey || surveyError) drawHeadline(states);
  if (!survey) return;
  drawLogin(survey.has_api && survey.login !== "needless");
  const [witness, className = ""] = witnessVerdict(states.filter(({ now }) => now));
  Object.assign(byId("witness"), { hidden: !witness, textContent: witness ? `Witness: ${witness}` : "", className });
  const ahead = Math.max(...states.map((state) => appliedBy(state) ?? 0));
  byId("members").replaceChildren(...states.map((state) => card(state, ahead)));
  byId("legend").replaceChildren(...states.map(({ member }, place) => swatch(member.name, memberColor(place))));
  byId("charts").replaceChildren(...CHARTS.map((chart, number) => figure(chart, number, states)));
  byId("restricted").textContent = restriction(states);
  showTenants(states, survey.askedIn === session && survey.quotas ? survey.quotas.quotas ?? [] : undefined);

  const mayScan = survey.has_api && (Boolean(session) || survey.login === "needless");
  byId("scan").hidden = !mayScan;
  if (!survey.has_api) byId("scanned").textContent = "To see the usage, open this page at a client address with the JSON gateway.";
  else if (!mayScan) byId("scanned").textContent = "Log in to see the usage of the keys that you may read.";
  const size = figures.get(survey.member)?.now?.get("etcd_mvcc_db_total_size_in_use_in_bytes");
  if (mayScan && !scanning && size <= SCAN_AT_ONCE_BYTES) scan();
};

/** Runs `work` once a second while the page is visible. */
const repeat = async (work) => {
  const began = performance.now();
  try {
    if (!document.hidden) await work();
  } finally {
    setTimeout(repeat, Math.max(100, EVERY - (performance.now() - began)), work);
  }
};

repeat(async () => {
  await takeSurvey();
  // The first cards wait for the metrics of one member, which show what roles the protocol has.
  if (survey && !figures.size) await visit(survey.members.find(({ id }) => id === survey.member) ?? survey.members[0]);
  drawCluster();
});
repeat(askSilentMembers);
repeat(() => Promise.all((survey?.members ?? []).map(visit)).then(drawCluster));
