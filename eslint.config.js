import js from "@eslint/js";
import globals from "globals";

// These are older than the check. They are listed by name, so that a new file beside them is linted.
const OLD_SCRIPTS = [
  "crates/gossiper-lab/assets/report/base.js",
  "crates/gossiper-lab/assets/report/chart.js",
  "crates/gossiper-lab/assets/report/command.js",
  "crates/gossiper-lab/assets/report/coverage.js",
  "crates/gossiper-lab/assets/report/diagram.js",
  "crates/gossiper-lab/assets/report/diagram_clients.js",
  "crates/gossiper-lab/assets/report/diagram_controls.js",
  "crates/gossiper-lab/assets/report/diagram_draw.js",
  "crates/gossiper-lab/assets/report/diagram_model.js",
  "crates/gossiper-lab/assets/report/ending.js",
  "crates/gossiper-lab/assets/report/faults.js",
  "crates/gossiper-lab/assets/report/figures.js",
  "crates/gossiper-lab/assets/report/footer.js",
  "crates/gossiper-lab/assets/report/gestures.js",
  "crates/gossiper-lab/assets/report/main.js",
  "crates/gossiper-lab/assets/report/run.js",
  "crates/gossiper-lab/assets/report/table.js",
  "crates/gossiper-lab/assets/report/tables.js",
  "crates/gossiper-lab/assets/report/theme.js",
  "crates/gossiper-lab/assets/report/timeline.js",
  "crates/gossiper-lab/assets/report/verdict.js",
  "crates/gossiper-lab/assets/simulation/cost.js",
  "crates/gossiper-lab/assets/simulation/coverage.js",
  "crates/gossiper-lab/assets/simulation/figures.js",
  "crates/gossiper-lab/assets/simulation/labels.js",
  "crates/gossiper-lab/assets/simulation/main.js",
  "crates/gossiper-lab/assets/simulation/run.js",
  "crates/gossiper-lab/assets/simulation/sweep.js",
  "crates/gossiper-lab/assets/uplot/uPlot.iife.min.js",
  "crates/gossiper-lab/tests/support/exercise.js",
  "crates/gossiper-lab/tests/support/simulation_exercise.js",
  "crates/gossiperd-server/src/page/api.js",
  "crates/gossiperd-server/src/page/base.js",
  "crates/gossiperd-server/src/page/cluster.js",
  "crates/gossiperd-server/src/page/main.js",
  "crates/gossiperd-server/src/page/payload.js",
  "crates/gossiperd-server/src/page/topics.js",
  "crates/gossiperd-server/src/page/tree.js",
  "crates/gossiperd-server/src/page/way.js",
];

export default [
  { ignores: ["**/target/", "clients/.tools/", ...OLD_SCRIPTS] },
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      eqeqeq: ["error", "smart"],
      "no-unused-vars": ["error", { argsIgnorePattern: "^_", varsIgnorePattern: "^_" }],
      "no-var": "error",
      "prefer-const": "error",
    },
  },
  {
    ignores: ["clients/javascript/src/**", "crates/**", "site/src/**"],
    languageOptions: { globals: globals.node },
  },
  {
    // The client runs in Node and in browsers.
    files: ["clients/javascript/src/**"],
    languageOptions: { globals: globals["shared-node-browser"] },
  },
  {
    // The site's tests and tools run in Node, and pass functions to the browser.
    files: ["site/**"],
    languageOptions: { globals: globals.browser },
  },
  {
    // The scripts of a page are concatenated. Each names what it shares in `global` comments.
    files: ["crates/**"],
    languageOptions: { globals: globals.browser },
  },
];
