import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { PUBLIC } from "../../tools/paths.js";
import { Visitor } from "../../tools/visitor.js";
import { serve } from "../../tools/server.js";
import { page, site, slowTest } from "./support.js";

async function expectNotice(url, text) {
  const other = new Visitor(await site.browser.newPage());
  try {
    await other.page.goto(url);
    await other.sees("#notice", text);
  } finally {
    await other.page.close();
    await page.bringToFront();
  }
}

/** Opens the site on a server that lacks the files with this name. */
async function expectNoticeWithout(name, text) {
  const { server, url } = await serve(0);
  server.prependListener("request", (request) => (request.url = request.url.replace(name, "missing")));
  await expectNotice(url, text).finally(() => server.close());
}

export function hosting() {
  test("a page that is opened as a file asks for a server", () => expectNotice(pathToFileURL(join(PUBLIC, "index.html")).href, "needs a web server"));
  test("a loaded page plays without its server", async () => {
    const { server, url } = await serve(0);
    const other = new Visitor(await site.browser.newPage());
    try {
      await other.page.goto(url);
      await other.sees("#loading[hidden]");
      server.close().closeAllConnections();
      await other.page.click("#play");
      await other.sees("#theater[data-mode=live]");
      await other.stage();
    } finally {
      await other.page.close();
      await page.bringToFront();
    }
  });
  test("a missing animation is explained", () => expectNoticeWithout("stage", "animation can’t be loaded"));
  slowTest("a sandbox that doesn't start is explained", () => expectNoticeWithout("sandbox", "frame doesn’t answer"));
}
