// The way of one message.

const VIAS = {
  tree: { name: "Tree", how: "through the tree", means: "the usual path, from neighbor to neighbor" },
  direct: { name: "Direct delivery", how: "by direct delivery", means: "the sender bypassed a node that didn't answer, or whose link was slow" },
  gossip: { name: "Gossip", how: "by gossip", means: "anti-entropy between two nodes found it missing" },
  catch_up: { name: "Catching up", how: "by catching up", means: "the node was offline, and fetched what it had missed" },
};
/** For members without a known way: a label, and the ends of sentences about one and about several. */
const WITHOUT_WAY = {
  held: ["has it", "has it, but no longer remembers how it came", "have it, but no longer remember how it came"],
  missing: ["doesn't have it", "doesn't have it", "don't have it"],
  down: ["down", "is down and can't be asked", "are down and can't be asked"],
  silent: ["no answer", "doesn't answer", "don't answer"],
  too_old: ["too old to say", "is too old to say", "are too old to say"],
};
/** The pause between questions about a message that is still missing somewhere grows up to this. */
const RETRY_MAX_MS = 30000;
/** A new message gets a millisecond per member to spread, but no more than this. A guess. */
const HEAD_START_MS = 150;

/** The message that is shown. */
let traced = null;

const hasArrived = (member) => member.state === "arrived";
const wayTone = (it) => (!hasArrived(it) ? it.state : it.from ? `by-${it.via}` : "published");

const wayTree = new Tree($("way-tree"), "The delivery trace. The table of arrivals has the same facts.");
const showArrivals = memberTable($("arrivals"), "Arrivals", ["Node", "How", "Hops", "After"], (it) => {
  const how = !hasArrived(it) ? WITHOUT_WAY[it.state][0] : it.from ? `${VIAS[it.via].name}, from ${it.from}` : "Published here";
  const meter = el("i", { class: `meter ${wayTone(it)}` });
  meter.style.setProperty("--share", `${it.share * 100}%`);
  return [el("span", { class: `dot ${wayTone(it)}` }, how), num(it.hops), hasArrived(it) ? [duration(it.after), meter] : "–"];
});

/** Shows the way of a message. `what` names it in a sentence. */
async function trace(id, what = "this message") {
  const message = (traced = { id, what, members: new Map(), pause: 500, due: Infinity });
  $("trace-id").value = id;
  say($("story"), "Asking the nodes…");
  try {
    await askWay(message);
    history.replaceState(null, "", `?${new URLSearchParams({ message: traced.id })}`);
  } catch (error) {
    $("way-result").hidden = true;
    for (const id of ["story", "accuracy"]) say($(id), "");
    throw error;
  }
}

/** Asks all members, 100 at a time. Known arrivals stay, even if their members forget them. */
async function askWay(message) {
  let hasNews = false;
  for (let page = { more: true }; page.more; ) {
    page = await api("GET", ["messages", message.id, "way"], { after: page.next });
    if (message !== traced) return;
    message.publisher = page.publisher;
    for (const it of page.members.filter((it) => !hasArrived(message.members.get(it.name) ?? {}))) {
      message.members.set(it.name, it);
      hasNews ||= hasArrived(it);
    }
  }
  message.due = Date.now() + message.pause;
  message.pause = Math.min(message.pause * 1.5, RETRY_MAX_MS);
  showWay(message);
  if (hasNews) wayTree.play();
}

/** Asks again while a member may have something new to say. */
async function refreshWay() {
  if (!traced || Date.now() < traced.due) return;
  const isGone = ![...traced.members.values()].some((it) => hasArrived(it) || it.state === "held");
  if (isGone && traced.pause === RETRY_MAX_MS) return;
  const isOpen = ({ name, state }) => {
    const known = traced.members.get(name)?.state;
    return known !== "arrived" && known !== "held" && known !== state;
  };
  if ([...cluster.values()].some(isOpen)) await askWay(traced);
}

/** Sets the time since the start. Answers from different requests must not run backwards either. */
function timeArrivals(arrived, members) {
  arrived.sort((a, b) => a.hops - b.hops);
  const start = arrived.find((it) => !it.from)?.time_us ?? Math.min(...arrived.map((it) => it.time_us));
  for (const it of arrived) {
    const sender = members.get(it.from);
    const isTooEarly = sender?.hops < it.hops && sender.time_us - it.time_us <= sender.error_us + it.error_us;
    it.after = Math.max(it.time_us - start, isTooEarly ? sender.after : 0);
  }
  arrived.sort((a, b) => a.after - b.after);
  for (const it of arrived) it.share = it.after / (arrived.at(-1).after || 1);
}

function showWay(message) {
  const members = [...message.members.values()].sort((a, b) => byName(a.name, b.name));
  const arrived = members.filter(hasArrived);
  timeArrivals(arrived, message.members);
  $("way-result").hidden = false;
  const note = (it) => (!hasArrived(it) ? WITHOUT_WAY[it.state][0] : it.from && it.name !== message.publisher ? duration(it.after) : "published");
  // The way begins at the publisher, even if that has lost the message and got it back.
  const from = (it) => (it.name === message.publisher ? undefined : it.from);
  wayTree.show(members.map((it) => ({ name: it.name, from: from(it), isRoot: hasArrived(it), tone: wayTone(it), note: note(it), share: it.share })));
  showArrivals([...arrived, ...members.filter((it) => !hasArrived(it))]);
  const used = Object.entries(VIAS).filter(([via]) => arrived.some((it) => it.via === via));
  update($("legend"), used.map(([via, { name, means }]) => el("li", { class: `dot by-${via}` }, el("b", {}, name), `: ${means}.`)));
  say($("story"), story(message, members, arrived));
  const start = arrived[0]?.from ? "the first arrival that a node remembers" : "publishing";
  const error = duration(Math.max(100, ...arrived.slice(1).map((it) => it.error_us + arrived[0].error_us)));
  say($("accuracy"), arrived.length > 1 ? `Times count from ${start}. If the nodes' clocks differ, that is corrected to within ${error}. Subscribers also wait for the publisher's earlier messages.` : "");
}

function story({ publisher, what }, members, arrived) {
  if (!arrived.length && !members.some((it) => it.state === "held")) return "No node that answered has this message. It may have expired.";
  const sentences = [`${publisher} published ${what}.`];
  for (const [via, { how }] of Object.entries(VIAS)) {
    const some = arrived.filter((it) => it.via === via);
    const when = () => (arrived[0].from ? "" : ` ${some.length > 1 ? "within" : "after"} ${duration(some.at(-1).after)}`);
    if (some.length) sentences.push(`It reached ${named(some)} ${how}${when()}.`);
  }
  if (arrived.some((it) => it.name === publisher && it.from)) sentences.push(`${publisher} had lost its own copy.`);
  for (const [state, [, one, many]] of Object.entries(WITHOUT_WAY)) {
    const some = members.filter((it) => it.state === state);
    if (some.length) sentences.push(`${subject(some, one, many)}.`);
  }
  if (arrived.filter((it) => it.via === arrived.at(-1).via).length > 3) sentences.push(`The last to get it was ${arrived.at(-1).name}.`);
  const zoneOf = new Map(members.map((it) => [it.name, it.zone]));
  const crossed = arrived.filter((it) => zoneOf.has(it.from) && zoneOf.get(it.from) !== it.zone).length;
  if (crossed) sentences.push(`It crossed between zones ${crossed === 1 ? "once" : count(crossed, "time")}.`);
  if (arrived.length === members.length) sentences.push("Every node has received it.");
  return sentences.join(" ");
}

$("replay").onclick = () => wayTree.play();
$("trace").onsubmit = action("way-error", () => trace($("trace-id").value.trim()));
const tracedWriter = new Writer();
$("publish").onsubmit = action("way-error", async () => {
  const [topic, payload] = [$("publish-topic").value, $("publish-payload").value];
  say($("story"), "Publishing…");
  const id = await tracedWriter.send("POST", ["topics", topic, "messages"], { payload }).finally(() => say($("story"), ""));
  // Questions to all members would slow the message down.
  await new Promise((resolve) => setTimeout(resolve, Math.min(cluster.size, HEAD_START_MS)));
  await trace(id, describe({ payload }, topic));
  $("way").scrollIntoView({ block: "nearest" });
});
