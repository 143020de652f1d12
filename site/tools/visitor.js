// Drives the built site in a headless browser, through the controls that a user has.
// SITE_BROWSER=firefox chooses Firefox. CHROMIUM and FIREFOX name programs that aren't in PATH.

import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { launch } from "puppeteer-core";
import { serve } from "./server.js";

/** @import { Frame, Page } from "puppeteer-core" */

export const IS_FIREFOX = process.env.SITE_BROWSER === "firefox";
/** Only a hang takes this long, even on a busy machine. */
const PATIENCE = Number(process.env.SITE_PATIENCE ?? 900) * 1000;
const CHROMIUM_FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];

function findBrowser() {
  const { CHROMIUM = "chromium", FIREFOX = "firefox-esr", PATH = "" } = process.env;
  const names = IS_FIREFOX ? [FIREFOX, "firefox"] : [CHROMIUM, "chromium-browser", "google-chrome"];
  const found = names.flatMap((name) => PATH.split(delimiter).map((folder) => resolve(folder, name))).find(existsSync);
  if (!found) throw new Error(`${names[0]} isn't in PATH: install it`);
  return found;
}

/** Starts a server and a browser with an empty profile. */
export async function startBrowser() {
  const browser = await launch({
    browser: IS_FIREFOX ? "firefox" : "chrome",
    executablePath: findBrowser(),
    args: IS_FIREFOX ? [] : [...CHROMIUM_FLAGS, ...(process.getuid?.() === 0 ? ["--no-sandbox"] : [])],
    defaultViewport: { width: 1440, height: 900 },
    timeout: PATIENCE,
    protocolTimeout: PATIENCE,
    // Otherwise, the browser would keep a copy of each download for its debugger.
    networkEnabled: IS_FIREFOX,
    // With a debugger, a worker runs its wasm differently from a user's.
    targetFilter: (target) => !target.url().startsWith("blob:"),
  });
  const { server, url } = await serve(0);
  /** @type {string[]} */
  const requests = [];
  server.on("request", (request) => requests.push(request.url ?? ""));
  return { browser, url, requests, close: () => browser.close().finally(() => server.close()) };
}

export class Visitor {
  /** The errors that the page's scripts haven't caught. @type {unknown[]} */
  errors = [];

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    page.setDefaultTimeout(PATIENCE);
    page.on("pageerror", (error) => this.errors.push(error));
  }

  /** Waits for an element with a text. @param {string} selector @param {Page | Frame} within */
  async sees(selector, text = "", within = this.page) {
    const isThere = (/** @type {string} */ selector, /** @type {string} */ text) => document.querySelector(selector)?.textContent?.includes(text);
    await within.waitForFunction(isThere, { polling: 250 }, selector, text);
  }

  /** @param {string} selector */
  text(selector) {
    return this.page.$eval(selector, (it) => it.textContent ?? "");
  }

  /** The frame of the cluster, once it shows nodes. */
  async stage() {
    await this.page.waitForFunction(() => {
      const frame = /** @type {HTMLIFrameElement | null} */ (document.querySelector("#theater iframe"));
      return Boolean(frame?.contentDocument?.querySelector("#nodes button"));
    }, { polling: 250 });
    return /** @type {Frame} */ (await (await this.page.$("#theater iframe"))?.contentFrame());
  }

  /** @param {import("puppeteer-core").KeyInput} key */
  async pressWithControl(key) {
    await this.page.keyboard.down("Control");
    await this.page.keyboard.press(key);
    await this.page.keyboard.up("Control");
  }

  /** Selects all text in the editor, and pastes over it. @param {string} code */
  async paste(code) {
    await this.page.focus(".cm-content");
    await this.pressWithControl("a");
    await this.page.$eval(".cm-content", (editor, text) => {
      editor.dispatchEvent(Object.assign(new Event("paste", { cancelable: true }), { clipboardData: { getData: () => text } }));
    }, code);
  }

  /** Waits for the end of the job, and reads the verdict and the status of each rule. */
  async verdict() {
    await this.sees("#verdict[data-kind]:not([data-kind=running], [data-kind=playing])");
    return this.page.$eval("section#verdict", (verdict) => {
      const items = [...document.querySelectorAll("#rules:not([hidden]) li[data-id]:not([data-status=waiting])")];
      const rules = Object.fromEntries(items.map((it) => [it.getAttribute("data-id"), it.getAttribute("data-status")]));
      return { kind: verdict.dataset.kind, text: verdict.innerText, rules };
    });
  }

  /** Waits until nothing is being measured, and reads the cells of each row of the figures. @returns {Promise<Record<string, string[]>>} */
  async figures() {
    await this.sees("#figures[aria-busy=false]");
    return this.page.$$eval("#figures:not([hidden]) tbody tr", (rows) =>
      Object.fromEntries(rows.map((row) => [row.getAttribute("data-id"), [...row.querySelectorAll("td")].map((it) => it.textContent)])));
  }

  /** @param {string} task @param {string} code */
  async check(task, code) {
    await this.page.click(`#task-${task}`);
    await this.paste(code);
    await this.page.click("#check");
    return this.verdict();
  }
}
