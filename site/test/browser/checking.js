import assert from "node:assert/strict";
import { test } from "node:test";
import { example, expectVerdict, marked, page, slowTest, user } from "./support.js";

const STORE = '            values.append(body["message"])\n';
const UNKNOWN = '    elif "in_reply_to" not in body:';
const TICK = 'stdout is for messages."""\n';
const indented = (depth, text) => `${text.trim().replace(/^/gm, "    ".repeat(depth))}\n`;

/** The starter with what a student adds after reading the task's description in the page. */
const solution = ({ top = "", onValue = "", requests = "", tick = "" }) => example("starter",
  ["\ndef handle(", `import random\n${top}\n\ndef handle(`],
  [STORE, STORE + indented(3, onValue)],
  [UNKNOWN, indented(1, requests) + UNKNOWN],
  [TICK, TICK + indented(1, tick)]);

const ROUND = `
if values:
    for peer in random.sample(peers, min(2, len(peers))):
        send(peer, {"type": "gossip_sync", "messages": values})`;

const SOLUTIONS = {
  fanout: solution({ onValue: `
others = [it for it in peers if it != src]
for peer in random.sample(others, min(2, len(others))):
    send(peer, {"type": "broadcast", "message": body["message"]})` }),
  rounds: solution({ tick: ROUND, requests: `
elif body["type"] == "gossip_sync":
    known = len(values)
    values.extend(it for it in body["messages"] if as_text(it) not in seen)
    seen.update(map(as_text, body["messages"]))
    reply(new_count=len(values) - known)
elif body["type"] == "gossip_round":
    reply(peers_contacted=min(2, len(peers)), messages_sent=len(values))
    tick()` }),
  failure: solution({ top: `
pending, totals = {}, {"total_failures": 0, "direct_deliveries": 0}
def behind(node, parent):
    return [it for child in topology[node] if child != parent for it in [child, *behind(child, node)]]
def bypass():
    late = [pending.pop(key) for key, it in list(pending.items()) if time.time() > it[0]]
    sent = [send(node, {**push, "direct": True}) for _, peer, push in late for node in behind(peer, name)]
    totals["total_failures"] += len(late)
    totals["direct_deliveries"] += len(sent)
    return {"pending": len(pending), "timed_out": len(late), "direct_sent": len(sent)}`, onValue: `
push = {"type": "broadcast", "message": body["message"]}
for peer in topology.get(name, []):
    if peer != src and "direct" not in body:
        pending[send(peer, push)] = time.time() + 0.5, peer, push`, tick: "bypass()", requests: `
elif body["type"] == "broadcast_ack":
    pending.pop(body["in_reply_to"], None)
elif body["type"] == "check_acks":
    reply(**bypass())
elif body["type"] == "failure_stats":
    reply(**totals)` }).replace('"broadcast":\n        reply()', '"broadcast":\n        reply(type="broadcast_ack" if src in peers else "broadcast_ok")'),
  hybrid: solution({ top: "ways = []", tick: ROUND, onValue: `
ways.append(("tree", body.get("hops", 0)))
for peer in topology.get(name, []):
    if peer != src:
        send(peer, {"type": "broadcast", "message": body["message"], "hops": ways[-1][1] + 1})`, requests: `
elif body["type"] == "gossip_sync":
    values.extend(it for it in body["messages"] if as_text(it) not in seen)
    seen.update(map(as_text, body["messages"]))
    ways.extend([("gossip", 1)] * (len(values) - len(ways)))
elif body["type"] == "delivery_info" and body["value"] in values:
    via, hops = ways[values.index(body["value"])]
    reply(value=body["value"], delivered_via=via, hops=hops)
elif body["type"] == "hybrid_stats":
    by_tree = sum(via == "tree" for via, _ in ways)
    reply(tree_deliveries=by_tree, gossip_deliveries=len(ways) - by_tree, total=len(ways))` }),
};

export function checking() {
  test("a failure has its animation, and a click on a message marks its line, also after an edit", async () => {
    await expectVerdict("fanout", SOLUTIONS.fanout.replace(" if it != src", ""), "fail", /where it came from/);
    assert.doesNotMatch(await user.text("#failure"), /gossiper (play|check)/);
    await page.focus(".cm-content");
    await user.pressWithControl("Home");
    await page.keyboard.type("\n\n");
    await user.sees("#stale:not([hidden])");
    const stage = await user.stage();
    await stage.click("[data-tab=messages]");
    await stage.type("#filter", "init_ok");
    await stage.$eval("#messages .item", (it) => it.click());
    await user.sees(".pointed", "reply()");
    await page.click("#failure .wrong button");
    await user.sees(".pointed", "send(peer");
  });

  test("a debug print is the headline and the only red line, and gets no animation", async () => {
    await expectVerdict("fanout", SOLUTIONS.fanout.replace(STORE, `${STORE}            print("got", values)\n`), "fail", /print/);
    assert.deepEqual(await marked(".marked"), ['print("got", values)']);
    assert.equal(await page.$("#theater iframe"), null);
  });

  test("without a fact, the lines that ran are shaded, and none is red", async () => {
    await expectVerdict("fanout", example("starter"), "fail", /K different peers/);
    assert.deepEqual(await marked(".marked"), []);
    assert.ok((await marked(".ran")).includes(STORE.trim()));
  });

  test("a broken rule shows before the search ends, and stays after Stop", async () => {
    await page.click("#task-fanout");
    await user.paste(SOLUTIONS.fanout.replace(" if it != src", ""));
    const progress = await page.evaluate(() => new Promise((done) => {
      document.querySelector("#check").click();
      new MutationObserver((_, observer) => {
        if (!document.querySelector("#rules [data-status=fail]")) return;
        observer.disconnect();
        done(document.querySelector("#verdict-texts").textContent);
        document.querySelector("#stop").click();
      }).observe(document.querySelector("#rules"), { childList: true, subtree: true });
    }));
    assert.doesNotMatch(progress, /as short as possible/);
    const { kind, rules } = await user.verdict();
    assert.deepEqual([kind, Object.values(rules).includes("fail")], ["stopped", true]);
  });

  test("a deadlock names the lines of its threads", async () => {
    await expectVerdict("rounds", example("rounds", ["    if values:", "    if len(values) > 4 and lock.acquire() or values:"]), "fail", /./);
    assert.match(await user.text("#output"), /waits at line \d+ for the lock that line \d+ holds/);
  });

  for (const [task, code] of Object.entries(SOLUTIONS)) {
    (task === "fanout" ? test : slowTest)(`the task ${task} can be solved from the starter`, async () => {
      assert.match((await user.check(task, example("starter"))).kind, /fail|undecided/);
      await expectVerdict(task, code, "pass", /keeps every rule/);
      assert.deepEqual((await user.figures())[task].length, 8);
    });
  }
}
