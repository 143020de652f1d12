// Starts the page: its colors, its token, and its regular requests.

const THEMES = ["auto", "light", "dark"];
const REFRESH_MS = 1000;
/** A paused node accepts a request and says nothing. The page warns long before it gives up. */
const LATE_MS = 4000;

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
let theme = THEMES.find((it) => it === stored("localStorage", "gossiper-theme")) ?? "auto";

function showTheme() {
  document.documentElement.dataset.theme = theme !== "auto" ? theme : systemIsDark.matches ? "dark" : "light";
  say($("theme"), `◐ ${theme[0].toUpperCase()}${theme.slice(1)}`);
  $("theme").setAttribute("aria-label", `Colors: ${theme}`);
}

systemIsDark.onchange = showTheme;
$("theme").onclick = () => {
  theme = stored("localStorage", "gossiper-theme", THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]);
  showTheme();
};

function forgetToken() {
  token = storedToken("");
  forgetSaved();
}

function askForToken() {
  say($("token-error"), token ? "The node doesn't accept this token." : "");
  // Nothing that the old token has read stays on the page. A revoked token is refused again after the reload.
  if (cluster.size) location.reload();
  else forgetToken();
  $("sign-in").hidden = false;
  $("token").focus();
}

$("sign-out").onclick = () => {
  if (!mayLeaveTopic()) return;
  forgetToken();
  askForToken();
};
$("sign-in").onsubmit = (event) => {
  event.preventDefault();
  token = storedToken($("token").value.trim());
  $("token").value = "";
  $("sign-in").hidden = true;
  watchCluster();
};

function showProblem(problem) {
  say($("offline"), problem && `${problem} The dashboard is out of date, and keeps trying.`);
  document.body.classList.toggle("offline", Boolean(problem));
  if (problem) showNoContact();
  if (problem) say($("status"), "");
  showEditor();
}

async function watchCluster() {
  let problem = "";
  const sent = token;
  const late = setTimeout(showProblem, LATE_MS, "The node doesn't answer.");
  try {
    await refreshCluster();
    const linked = new URLSearchParams(location.search).get("message");
    if (linked && !traced) action("way-error", () => trace(linked))();
  } catch (error) {
    if (error.status !== 401) problem = sentence(error);
    // A late refusal of an earlier token says nothing about the present one.
    else if (token === sent) askForToken();
  }
  clearTimeout(late);
  showProblem(problem);
  $("sign-out").hidden = !token;
}

/** A tab in the background asks nothing. */
async function repeat(refresh) {
  // The cluster's notice and the lists already say what is wrong.
  if (!document.hidden && $("sign-in").hidden) await refresh().catch(console.warn);
  setTimeout(repeat, REFRESH_MS, refresh);
}

const refreshDialogs = onNews(
  () => $("editor").open || $("key-history").open,
  () => Promise.all([refreshEditor(), refreshKeyHistory()]),
  () => awaitsOwnWrite() || hasHistoryFailed(),
);

showTheme();
for (const refresh of [watchCluster, refreshWay, refreshTopics, refreshAgents, refreshBlockedRollouts, refreshPublishing]) repeat(refresh);
for (const refresh of [refreshDialogs, onNews(hasSavedKeys, refreshConflicts, hasUncheckedKeys)]) repeat(refresh);
