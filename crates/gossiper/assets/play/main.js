// Starts the page, and draws each frame.

import { advance } from "./clock.js";
import { startControls } from "./controls.js";
import { showBanners, startPanels } from "./panels.js";
import { startTheme } from "./report.js";
import { drawStage } from "./stage.js";
import { connect, refresh, state } from "./state.js";
import { drawTimeline, startTimeline } from "./timeline.js";
import { byId } from "./view.js";

/** The newest messages in flight that are drawn. More would only be a blur. */
const DRAWN_MAX = 600;
/** The time between two updates of the texts, in ms. */
const REFRESH = 200;

let [drawn, nextRefresh, drawnMoment] = [0, 0, 0];

function frame(wall) {
  requestAnimationFrame(frame);
  // After a pause of the tab, the picture goes on from where it was.
  const elapsed = Math.min(wall - drawn, 250);
  drawn = wall;
  if (!state.trace) return showBanners();
  // A paused recording may stay open for as long as its reader edits the program, so it gets few frames.
  if (state.trace === state.opened && !state.isPlaying && state.t === drawnMoment && wall < nextRefresh) return;
  drawnMoment = state.t;
  const flights = () => state.trace.inFlight(state.t, DRAWN_MAX);
  const passed = advance(wall, elapsed, Number(byId("speed").value), flights());
  drawStage(wall, flights(), passed);
  drawTimeline(wall);
  if (wall >= nextRefresh) {
    const start = performance.now();
    refresh();
    // In a flood, the texts take long, and must leave time for the picture.
    nextRefresh = wall + Math.max(REFRESH, 5 * (performance.now() - start));
  }
}

startTheme();
startTimeline();
startPanels();
startControls();
connect();
requestAnimationFrame(frame);
