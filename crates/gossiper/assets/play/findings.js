// The findings at the shown moment. The session computes them, so the terminal shows the same ones.

import { focusedValue, session, state } from "./state.js";

/** The last answer, and the trace and the question that it is for. */
let known = { found: [] };
let nextRequest = 0;

async function request(trace, question) {
  const start = performance.now();
  nextRequest = Infinity;
  try {
    const response = await session.fetch(question.path, { method: "POST", body: question.value });
    known = { trace, question: JSON.stringify(question), found: await response.json() };
  } catch {
    known = { found: [] };
  }
  // In a flood, the findings take long, and must leave the session time for its nodes.
  nextRequest = performance.now() + Math.min(3 * (performance.now() - start), 2000);
}

/** The latest list of {key, text, tone, node, message}. It asks for a newer one if the moment has changed. */
export function findings() {
  const { trace, live, t, isConnected } = state;
  const question = { path: `${trace === live ? "live" : "opened"}/findings?${Math.ceil(t * 1000)}`, value: focusedValue() ?? "" };
  const isCurrent = known.trace === trace && known.question === JSON.stringify(question);
  if (!isCurrent && !isConnected) return [{ key: "ended", tone: "plain", text: "Findings need a running session." }];
  if (!isCurrent && performance.now() >= nextRequest) request(trace, question);
  return known.trace === trace ? known.found : [];
}
