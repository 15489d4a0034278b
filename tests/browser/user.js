// A signed-in user of the console, and the checks that apply to every page.

import assert from "node:assert/strict";
import axe from "axe-core";
import { STEP_MILLIS, input } from "./harness.js";

/** @typedef {import("playwright-core").Page} Page */

/**
 * Findings of axe, script errors, violations of the content security policy, and requests to other hosts.
 * @type {string[]}
 */
export const faults = [];

let screenshots = 0;

/**
 * Signs in at the OpenID Connect provider.
 * @param {import("playwright-core").Browser} browser
 * @param {string} name
 */
export async function signIn(browser, name) {
  const viewport = { width: 1280, height: 720 };
  const context = await browser.newContext({ baseURL: input.url, ignoreHTTPSErrors: true, viewport });
  context.setDefaultTimeout(STEP_MILLIS);
  const page = await context.newPage();
  // The provider's forms work without its large scripts.
  await page.route(/^https:.*\/assets\//, (route) => route.abort());
  await page.goto("/");
  await checkAccessibility(page);
  await page.getByRole("link", { name: "Sign in with" }).click();
  await page.locator("#user_name").fill(name);
  await page.locator("#password").fill(input.password);
  await page.locator("#password").press("Enter");
  await page.locator("#authorize-app").click();
  await page.waitForURL(`${input.url}/`);
  await page.unrouteAll();
  page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) faults.push(message.text());
  });
  page.on("request", (request) => {
    if (!request.url().startsWith(input.url)) faults.push(`request to ${request.url()}`);
  });
  await page.reload();
  return page;
}

/**
 * Waits until an element with this text is visible.
 * @param {Page} page
 * @param {string} selector
 * @param {string | RegExp} text
 */
export function see(page, selector, text) {
  return page.locator(selector).filter({ hasText: text, visible: true }).first().waitFor();
}

/**
 * Opens a page and waits until it is live.
 * @param {Page} page
 * @param {string} path
 */
export async function visit(page, path) {
  await page.goto(path);
  await see(page, "#live-state", "Live");
}

/**
 * Records the serious and critical findings of axe, in the light theme and in the dark one.
 * @param {Page} page
 */
export async function checkAccessibility(page) {
  await page.evaluate(axe.source);
  // The themes differ only in colours.
  const runOnly = ["color-contrast", "link-in-text-block"];
  const themes = /** @type {const} */ ([["light", {}], ["dark", { runOnly }]]);
  for (const [colorScheme, options] of themes) {
    await page.emulateMedia({ colorScheme });
    const run = `axe.run(${JSON.stringify({ ...options, resultTypes: ["violations"], preload: false })})`;
    const { violations, passes } = /** @type {axe.AxeResults} */ (await page.evaluate(run));
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    const found = serious.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
    faults.push(...found.map((finding) => `${page.url()} in the ${colorScheme} theme: ${finding}`));
    assert.ok(passes.some(({ id }) => id === "color-contrast"), "axe checked no colours");
  }
  await page.emulateMedia({ colorScheme: "light" });
}

/**
 * Checks the accessibility of the current page, that it fits a phone, and that no user's text became an element.
 * @param {Page} page
 */
export async function checkPage(page) {
  await checkAccessibility(page);
  assert.equal(await page.locator("main :is(img, i, b, script)").count(), 0, `${page.url()} has injected markup`);
  const size = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 700 });
  await page.waitForFunction(() => document.documentElement.scrollWidth <= 375);
  if (process.env.DROVER_TEST_SCREENSHOTS) await saveScreenshots(page, process.env.DROVER_TEST_SCREENSHOTS);
  if (size) await page.setViewportSize(size);
}

/** @param {Page} page @param {string} folder */
async function saveScreenshots(page, folder) {
  const name = `${++screenshots}${new URL(page.url()).pathname}`.replace(/\W+/g, "-");
  for (const [colorScheme, width] of /** @type {const} */ ([["light", 390], ["dark", 1280], ["light", 1280]])) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 720 });
    await page.screenshot({ path: `${folder}/${name}-${colorScheme}-${width}.png`, fullPage: true });
  }
}
