// The cluster: its tree, its rates, and which members are down or behind.

const STATES = { up: "up to date", behind: "lagging", down: "down", silent: "no answer", too_old: "too old to say" };
/** Only the row of the serving node has a status. */
const STALE = { isolated: "isolated", catching_up: "catching up" };
const WORST_FIRST = ["behind", "down", "silent", "too_old", "up"];
const CHANGES_MAX = 4;
/** A node that was away takes the others for down until it has found them again. The log waits this long. */
const SETTLE_MS = 5000;

/** The members by name, oldest first. */
let cluster = new Map();
/** Whether zones shape the tree. */
let hasBorders = false;
/** The last uplink of each member, also while it doesn't answer. */
const uplinks = new Map();
/** Which node has answered last, and when. */
let contact = null;
/** The members as the log knows them, and when it may go on. */
let [logged, logResumes] = [cluster, 0];

const toneOf = (member) => (member.state === "up" && member.behind ? "behind" : member.state);
const isRoot = (member) => member.state === "up" && !member.uplink;
/** Where zones shape the tree, each has a root of its own. */
const rootWord = () => (hasBorders ? "border" : "root");
const isAway = (member) => ["down", "silent"].includes(member?.state);

const clusterTree = new ZoneTrees($("cluster-tree"), "The tree. The table of nodes has the same facts.");
const showMembers = memberTable($("members"), "Nodes", ["Node", "State", "Parent", "Lag in messages", "Received per\u00a0second", "Published per\u00a0second"], (it) => [
  [el("span", { class: `dot ${STALE[it.status] ? "behind" : toneOf(it)}` }, STALE[it.status] ?? STATES[toneOf(it)]), it.address && el("span", { class: "address small", title: it.address }, it.address)],
  it.uplink ? el("span", { class: "parent", title: it.uplink }, it.uplink) : isRoot(it) ? `(${rootWord()})` : "–",
  it.behind ? el("span", { class: "warn" }, isAway(it) && "about ", num(it.behind)) : num(isAway(it) || it.status === "isolated" ? undefined : it.behind),
  num(it.delivered_per_s),
  num(it.published_per_s),
]);

async function refreshCluster() {
  const { me, members, storage_error } = await api("GET", ["cluster"]);
  if (contact?.isLost) logResumes = Date.now() + SETTLE_MS;
  contact = { me, time: Date.now() };
  cluster = new Map(members.map((it) => [it.name, it]));
  hasBorders = new Set(members.filter(isRoot).map((it) => it.zone)).size > 1;
  $("live").hidden = false;
  say($("zones-note"), hasBorders ? "Each zone's border sends its messages to the other borders." : "");
  clusterTree.show(members.map((it) => ({ name: it.name, zone: it.zone, isUp: !isAway(it), from: it.uplink, isRoot: isRoot(it), tone: toneOf(it), note: noteOn(it, me) })));
  const rank = (it) => WORST_FIRST.indexOf(toneOf(it));
  showMembers([...members].sort((a, b) => rank(a) - rank(b) || byName(a.name, b.name)));
  showVerdict(me, members);
  showTroubles(me, members);
  if (storage_error) {
    $("verdict").className = "panel verdict trouble";
    say($("headline"), `${me} can't store messages`);
    say($("about"), "Meanwhile, it doesn't listen to the other nodes, which may be fine.");
  }
  if (Date.now() < logResumes) return;
  if (logged.size) logChanges(logged, members);
  logged = cluster;
  // The log names a takeover after its cause, so it waits until a silent uplink counts as down.
  const isSettled = (it) => it.state === "up" && cluster.get(uplinks.get(it.name))?.state !== "silent";
  for (const it of members) if (isSettled(it)) uplinks.set(it.name, it.uplink);
}

function showNoContact() {
  if (!contact) return;
  contact.isLost = true;
  say($("headline"), `No contact with ${contact.me}`);
  say($("about"), `This is what it said at ${clock(contact.time)}. The other nodes may be fine, and each has this dashboard.`);
  document.title = `No contact with ${contact.me} · gossiper`;
}

function noteOn(member, me) {
  if (toneOf(member) !== "up") return STATES[toneOf(member)];
  return [isRoot(member) && rootWord(), member.name === me && "this node"].filter(Boolean).join(", ");
}

function showVerdict(me, members) {
  const [behind, down, silent, old] = WORST_FIRST.map((tone) => members.filter((it) => toneOf(it) === tone));
  const zones = [...Map.groupBy(members.filter((it) => it.zone), (it) => it.zone)];
  const lostZones = zones.filter(([, inside]) => inside.every((it) => it.state === "down")).map(([zone]) => zone);
  const otherDown = down.filter((it) => !lostZones.includes(it.zone));
  const rollout = rolloutProblem();
  const problems = [
    ...hiddenTroubles(members),
    lostZones.length && (lostZones.length === 1 ? `Zone ${lostZones[0]} is down` : `${lostZones.length} zones are down`),
    otherDown.length && `${subject(otherDown, "is", "are")} down`,
    silent.length && `${subject(silent, "doesn't", "don't")} answer`,
    behind.length && `${subject(behind, "is", "are")} lagging`,
    rollout?.headline,
  ].filter(Boolean);
  const well = members.length === 1 ? `${me} is the only node` : `All ${num(members.length)} nodes are up${old.length ? "" : " to date"}`;
  // The oldest member is the root whenever it is up.
  const heir = isAway(members[0]) && members.find((it) => isRoot(it) && it.zone === members[0].zone);
  const isAlone = members.length > 1 && members.every((it) => it.name === me || isAway(it));
  const about = [
    rollout?.about,
    heir && `${heir.name} has taken over from ${members[0].name} as the ${rootWord()}.`,
    down.length && "Nodes catch up when they are back.",
    old.length && `${subject(old, "runs", "run")} a version that is too old to say more.`,
    ...[...Map.groupBy(members.filter((it) => it.version), (it) => it.version)].map(([version, who]) => `${subject(who, "runs", "run")} another version: ${version}.`),
    `You are connected to ${me}${cluster.get(me)?.zone ? ` in zone ${cluster.get(me).zone}` : ""}.`,
    isAlone && "It reaches no other node, so it may be partitioned, with stale values.",
  ];
  $("verdict").className = `panel verdict ${down.length || rollout ? "trouble" : problems.length ? "behind" : "up"}`;
  say($("headline"), problems.join("; ") || well);
  say($("about"), about.filter(Boolean).join(" "));
  document.title = `${problems[0] ?? me} · gossiper`;
  const figures = {
    "Nodes up": `${num(members.length - down.length - silent.length)} of ${num(members.length)}`,
    "Messages/s": num(cluster.get(me)?.delivered_per_s),
    Lagging: shortened(named(members.filter((it) => it.behind)), 16) || (members.every((it) => it.state === "up") ? "none" : "unknown"),
  };
  update($("figures"), Object.entries(figures).map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, value))));
}

function logChanges(before, members) {
  const log = (who, what) => {
    // Not all members notice a loss in the same second.
    const text = ` · ${named(who)} ${what}.`;
    if (who.length && !$("changes").textContent.endsWith(text)) $("changes").append(el("div", {}, clock(Date.now()), text));
  };
  const wasDown = (it) => before.get(it.name)?.state === "down";
  log(members.filter((it) => !before.has(it.name)), "joined");
  log([...before.values()].filter((it) => !cluster.has(it.name)), "left");
  log(members.filter((it) => it.state === "down" && !wasDown(it)), "went down");
  log(members.filter((it) => it.state !== "down" && wasDown(it)), "came back");
  const moved = members.filter((it) => it.state === "up" && it.uplink !== uplinks.get(it.name));
  for (const lost of new Set(moved.map((it) => uplinks.get(it.name)))) {
    const heirs = new Set(moved.filter((it) => uplinks.get(it.name) === lost).map((it) => it.uplink ?? it.name));
    if (cluster.get(lost)?.state === "down") log(members.filter((it) => heirs.has(it.name)), `took over from ${lost}`);
  }
  while ($("changes").children.length > CHANGES_MAX) $("changes").firstChild.remove();
}
