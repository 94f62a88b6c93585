// The browser of a test file. After each test, its pages are closed and checked for violations.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, afterEach } from "node:test";

import { TIMEOUT, until } from "./support.mjs";

export const WIDE = { width: 1240, height: 860 };
export const NARROW = { width: 360, height: 740 };

const { chromium } = createRequire(process.env.BROWSER_MODULES)("playwright-core");
const program = ["/usr/bin/chromium", "/usr/bin/google-chrome"].find(existsSync);
assert.ok(program, "please install chromium");
const browser = await chromium.launch({ executablePath: program, args: ["--no-sandbox"] });

/** Violations by pages: requests to other servers, errors, and execution of user-supplied text. */
const violations = [];

afterEach(async (test) => {
  for (const context of browser.contexts()) {
    for (const page of test.passed ? [] : context.pages()) test.diagnostic(await page.locator("body").innerText());
    await context.unrouteAll({ behavior: "ignoreErrors" });
    await context.close();
  }
  assert.deepEqual(violations.splice(0), []);
});

after(() => browser.close());

/** Serves the page's files from the directory PAGE, with the headers of the node. */
async function serveFromSource(context) {
  const path = (route) =>
    join(process.env.PAGE, new URL(route.request().url()).pathname.split("/").at(-1) || "index.html");
  await context.route(/\/console\/[a-z-]+\.(js|css|svg)$/, (route) => route.fulfill({ path: path(route) }));
  await context.route(/\/console\/$/, async (route) => {
    const { "content-length": _, ...headers } = (await route.fetch()).headers();
    await route.fulfill({ headers, path: path(route) });
  });
}

/** Opens a page in its own window, and records its violations. */
export async function open(address, options = {}) {
  const context = await browser.newContext({ viewport: WIDE, colorScheme: "light", ...options });
  context.setDefaultTimeout(TIMEOUT);
  if (process.env.PAGE) await serveFromSource(context);
  const page = await context.newPage();
  const origin = new URL(address).origin;
  page.on("request", (request) => request.url().startsWith(`${origin}/`) || violations.push(`asks ${request.url()}`));
  page.on("pageerror", (error) => violations.push(`fails: ${error.stack}`));
  page.on("dialog", (dialog) => violations.push(`opens a dialog: ${dialog.message()}`));
  page.on("console", (message) => /Content Security Policy/.test(message.text()) && violations.push(message.text()));
  await page.goto(address);
  return page;
}

/** Waits until a page, or a part of it, shows this text. */
export const says = (where, text) => where.getByText(text).filter({ visible: true }).first().waitFor();

/** Waits until the headline of the health summary is this text. */
export const headline = (page, name) => page.getByRole("heading", { level: 1, name }).waitFor();

export const button = (page, name) => page.getByRole("button", { name });

/** Clicks a region of the map, on its empty upper right corner. */
export async function clickRegion(page, name) {
  const region = button(page, new RegExp(`^Region ${name},`));
  await region.click({ position: { x: (await region.boundingBox()).width - 10, y: 10 } });
}

/** Fills the fields with these labels, and submits their form. */
export async function enter(page, fields) {
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
  await page.keyboard.press("Enter");
}

const SCREENSHOT = { animations: "disabled", caret: "hide" };

/** Saves a screenshot for the documentation, if PICTURES is set. */
export async function picture(page, name, options = {}) {
  if (process.env.PICTURES)
    await page.screenshot({ path: join(process.env.PICTURES, `${name}.png`), ...SCREENSHOT, ...options });
}

/** Returns what is wrong with the layout: a page or a map that is too wide, and texts of the map that overlap. */
function layoutFaults() {
  const chart = document.getElementById("chart");
  const texts = [...chart.querySelectorAll("text")].filter((text) => text.textContent);
  const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom - 1 && b.top < a.bottom - 1;
  const covers = (one, other) => one !== other && overlap(one.getBoundingClientRect(), other.getBoundingClientRect());
  return [
    document.documentElement.scrollWidth > innerWidth && "the page is wider than the window",
    chart.querySelector("svg")?.viewBox.baseVal.width !== chart.clientWidth &&
      "the map does not have the width of its box",
    ...texts.filter((one) => texts.some((other) => covers(one, other))).map((text) => `${text.textContent} is covered`),
  ].filter(Boolean);
}

/** Returns the part of the page from the top of one element to the bottom of another. */
function between([first, last]) {
  const [top, bottom] = [first, last].map((selector) => document.querySelector(selector).getBoundingClientRect());
  const y = Math.max(0, top.top + scrollY - 10);
  return { x: 0, y, width: innerWidth, height: bottom.bottom + scrollY + 10 - y };
}

/**
 * Checks the layout in a narrow and a wide window. If PICTURES is set, it saves a screenshot of each in the directory
 * `states`, from the element `first` to `last`.
 */
export async function inspect(page, name, first, last = first) {
  const before = page.viewportSize();
  for (const [width, viewport] of Object.entries({ narrow: NARROW, wide: WIDE })) {
    await page.setViewportSize(viewport);
    await until(
      `the layout of ${name} is right`,
      async () => assert.deepEqual(await page.evaluate(layoutFaults), []) ?? true,
    );
    await page.evaluate(() => scrollTo(0, 0));
    await picture(page, `states/${name}-${width}`, {
      fullPage: true,
      clip: await page.evaluate(between, [first, last]),
    });
  }
  await page.setViewportSize(before);
}
