// Requests to the node that has served the page.

/** A proxy may serve the page under a prefix, with or without a slash at its end. */
const API = `${location.origin}${location.pathname.replace(/\/?$/, "/")}v1/`;
const PATIENCE_MS = 15000;

/** Reads a setting, or writes it. If the browser denies its storage, settings end with the page. */
function stored(storage, name, value) {
  try {
    if (value !== undefined) window[storage].setItem(name, value);
    return window[storage].getItem(name);
  } catch {
    return value;
  }
}

const storedToken = (value) => stored("sessionStorage", `token for ${API}`, value);
let token = storedToken();

/** `path` is a list of names, which may have any characters. If the node doesn't answer, the error's `status` is 0. */
async function api(method, path, query = {}, body, extraHeaders = {}) {
  // The browser would resolve them, and send the request to another route.
  if (path.includes(".") || path.includes("..")) throw new Error("URLs can't carry the names “.” and “..”");
  const url = new URL(API + path.map(encodeURIComponent).join("/"));
  url.search = new URLSearchParams(Object.entries(query).filter(([, value]) => value));
  const headers = token ? { ...extraHeaders, Authorization: `Bearer ${token}` } : extraHeaders;
  const options = { method, headers, body, cache: "no-store", redirect: "error", signal: AbortSignal.timeout(PATIENCE_MS) };
  const silence = () => Promise.reject(Object.assign(new Error("the node doesn't answer"), { status: 0 }));
  const response = await fetch(url, options).catch(silence);
  const answer = await response.json().catch((error) => (error instanceof SyntaxError ? null : silence()));
  if (path[0] === "cluster") showStatus(response.headers, !answer?.storage_error);
  if (response.ok && answer) return answer;
  throw Object.assign(new Error(answer?.error ?? `the server answered with status ${response.status}`), { status: response.status });
}

const sentence = (error) => `${error.message[0].toUpperCase()}${error.message.slice(1)}.`;

/** Returns an event handler that does `work` once at a time, and shows its error. */
function action(errorId, work) {
  let isBusy = false;
  return async (event) => {
    event?.preventDefault();
    if (isBusy) return;
    isBusy = true;
    say($(errorId), "");
    await work().catch((error) => say($(errorId), sentence(error)));
    isBusy = false;
  };
}
