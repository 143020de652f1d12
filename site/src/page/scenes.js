// The scenes of the story "Why gossip?". docs/learn/why-gossip.md tells the same story at length.

/**
 * A session of `gossiper play` with 16 nodes, which tools/story.js saves as story/NAME.play.
 * @typedef {object} Session
 * @property {string} name
 * @property {string} program A file in `examples`.
 * @property {string} topology
 * @property {number} seed
 * @property {string[]} commands
 * @property {number} holders The running nodes that have the value in the end. The scene's text relies on this number.
 */

const BROADCAST = "n1 broadcast 42";
const LOSE_HALF = [9, 10, 11, 12, 13, 14, 15, 16].map((number) => `lose n1 n${number}`);

/** The scene without a session shows the drawing of the sender's load. @type {{ title: string, text: string, session?: Session }[]} */
export const SCENES = [
  {
    title: "Why not simply tell everyone?",
    text: "n1 has a value that all nodes need. So n1 sends it to each of them, and retries until they answer. Among 16 healthy nodes, this wins: one hop, and no wasted copy.",
    session: { name: "everyone", program: "everyone.py", topology: "none", seed: 1, commands: [BROADCAST, "sleep 300ms"], holders: 16 },
  },
  {
    title: "The sender can die halfway",
    text: "Eight messages are lost, and n1 dies before it can retry. Seven nodes have the value, but passing it on isn’t their job. The other eight never get it.",
    session: { name: "halfway", program: "everyone.py", topology: "none", seed: 1, commands: [...LOSE_HALF, BROADCAST, "sleep 220ms", "kill n1", "sleep 200ms"], holders: 7 },
  },
  {
    title: "The sender does all the work",
    text: "Among 10,000 nodes, n1 sends 9,999 messages for each value, and handles as many answers. Both problems have one cure: a node that gets the value helps to spread it.",
  },
  {
    title: "An epidemic shares the work, but misses nodes",
    text: "Each node tells two random peers, once. That is gossip. The value spreads although n1 dies. But some nodes hear it twice, and no peer happens to choose three of the nodes.",
    session: { name: "epidemic", program: "fanout.py", topology: "none", seed: 8, commands: [BROADCAST, "sleep 120ms", "kill n1", "sleep 800ms"], holders: 12 },
  },
  {
    title: "A tree leaves nothing to chance",
    text: "Each node forwards the value to fixed neighbors. The work is still shared, and every node hears the value exactly once, so 15 messages are enough.",
    session: { name: "tree", program: "node.py", topology: "tree2", seed: 1, commands: [BROADCAST, "sleep 500ms"], holders: 16 },
  },
  {
    title: "One dead node cuts off a branch",
    text: "A tree has only one path to each node. n3 is dead, so the six healthy nodes behind n3 never get the value.",
    session: { name: "branch", program: "node.py", topology: "tree2", seed: 1, commands: ["kill n3", BROADCAST, "sleep 500ms"], holders: 9 },
  },
  {
    title: "The tree delivers, and gossip repairs",
    text: "Every second, each node also tells two random peers all it knows. That costs messages forever, but the dashed arrows get around n3. The four tasks build this protocol.",
    session: { name: "hybrid", program: "hybrid.py", topology: "tree2", seed: 1, commands: ["kill n3", BROADCAST, "wait 42", "sleep 150ms"], holders: 15 },
  },
];

export const SESSIONS = SCENES.flatMap(({ session }) => session ?? []);
