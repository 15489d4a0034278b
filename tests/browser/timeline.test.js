// Uses the Timeline page and the search box after an incident. tests/wire/tests/wire/timeline.rs runs the fleet.

import assert from "node:assert/strict";
import { STEP_MILLIS, input, withBrowser } from "./harness.js";
import { checkPage, faults, see, visit } from "./user.js";

/** @typedef {import("playwright-core").Page} Page */

/** @param {Page} page @param {string} name */
function screenshot(page, name) {
  return page.screenshot({ path: `${input.screenshots}/${name}.png`, fullPage: true });
}

/** @param {Page} page @param {string} label @param {string} value */
async function filter(page, label, value) {
  await page.getByLabel(label).fill(value);
  await page.locator(`a[href^="/audit/export"][href*="${value.slice(0, 10)}"]`).first().waitFor();
}

/** @param {Page} page */
async function filtersTheTimeline(page) {
  await visit(page, "/audit");
  await see(page, "tr", "Became Degraded in oslo");
  const time = page.locator("tbody time").first();
  assert.equal((await time.innerText()).replace(" UTC", "Z").replace(" ", "T"), await time.getAttribute("datetime"));
  await checkPage(page);
  await screenshot(page, "timeline");
  await filter(page, "Who", "berg");
  await filter(page, "From (UTC)", "2020-12-26T22:00");
  await see(page, "tr", input.subject);
  assert.equal(await page.locator("tbody tr").count(), 1);
  assert.match((await page.getByRole("link", { name: "Export CSV" }).getAttribute("href")) ?? "", /actor=berg&from=/);
  await filter(page, "To (UTC)", "2020-12-27T06:00");
  await see(page, "main", "No event matches");
}

/** @param {Page} page */
async function searches(page) {
  for (const [words, region, text] of [
    ["nordic", "#labels", "region=Nordics 1 cluster"],
    ["no such thing", "#nothing", "Nothing found"],
    [input.bad.slice(0, 7), "#commits", input.subject],
    ["BERG upgrade", "#commits", input.subject],
    ["i", "#bundles", "main/web"],
  ]) {
    await page.locator("#find").fill(words);
    await Promise.all([page.waitForEvent("load"), page.locator("#find").press("Enter")]);
    await see(page, region, text);
  }
  await checkPage(page);
  await screenshot(page, "search");
}

/** @param {Page} page */
async function showsEveryTabOnAPhone(page) {
  await page.setViewportSize({ width: 360, height: 700 });
  await page.emulateMedia({ colorScheme: "dark" });
  for (const [name, path] of Object.entries({ history: "/clusters/oslo?tab=history", timeline: "/audit" })) {
    await visit(page, path);
    await see(page, "#events", "Became Degraded in oslo");
    const edges = await page.locator("nav a").evaluateAll((all) => all.map((tab) => tab.getBoundingClientRect().right));
    assert.ok(edges.length >= 8 && edges.every((edge) => edge > 0 && edge <= 360), `${path}: ${edges.join()}`);
    await screenshot(page, `${name}-phone`);
  }
}

await withBrowser(async (browser) => {
  const baseURL = new URL("/", input.link).href;
  const context = await browser.newContext({ baseURL, timezoneId: "Asia/Tokyo" });
  context.setDefaultTimeout(STEP_MILLIS);
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
  await page.goto(input.link);
  await page.waitForURL(baseURL);
  await filtersTheTimeline(page);
  await searches(page);
  await showsEveryTabOnAPhone(page);
  assert.deepEqual(faults, []);
});
