// The tests of the built site. Run them with `.ci/site test`.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { accidents } from "./accidents.js";
import { checking } from "./checking.js";
import { editing } from "./editing.js";
import { hosting } from "./hosting.js";
import { laptop } from "./laptop.js";
import { measuring } from "./measuring.js";
import { narrow } from "./narrow.js";
import { playing } from "./playing.js";
import { sandbox } from "./sandbox.js";
import { stored } from "./stored.js";
import { story } from "./story.js";
import { site, user } from "./support.js";

describe("the site", () => {
  after(site.close);
  // The checks come after the accidents, and so also show that the page recovers.
  for (const group of [editing, story, stored, accidents, checking, measuring, laptop, narrow, playing, hosting]) group();
  test("no script of the page has failed", () => assert.deepEqual(user.errors, []));
  // These tests cause errors, and take the worker away.
  sandbox();
});
