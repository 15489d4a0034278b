// An incident on real Pods: finds a crashed container's log, and rolls back.
// tests/node/src/scenarios/on_call.rs sets it up.
// If DROVER_TEST_SCREENSHOTS names a folder, each page is saved there in both themes and at phone width.

import assert from "node:assert/strict";
import { STEP_MILLIS, ask, input, withBrowser } from "./harness.js";
import { confirm, link } from "./steps.js";
import { checkPage, faults, see, visit } from "./user.js";

/** @typedef {import("playwright-core").Page} Page */

const CLICKS_MAX = 4;
const BUNDLE = `main/${input.bundle}`;

/** @param {import("playwright-core").Browser} browser @param {string} role */
async function signIn(browser, role) {
  const context = await browser.newContext({ baseURL: input.url, ignoreHTTPSErrors: true });
  context.setDefaultTimeout(STEP_MILLIS);
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
  await page.goto(await ask({ signIn: role }), { waitUntil: "commit" });
  await page.waitForURL(`${input.url}/`);
  return page;
}

/** @param {Page} page */
async function inspect(page) {
  await page.waitForLoadState();
  await checkPage(page);
}

/** Starts on the Fleet page. @param {Page} page */
async function clickToTheLog(page) {
  const before = await page.evaluate(() => history.length);
  await page.locator(".tiles a").filter({ hasText: input.cluster }).click();
  await page.locator(`tr[data-key="${BUNDLE}"]`).getByRole("link", { name: "2 objects" }).click();
  await link(page, `Log of ${input.pod}`).first().click();
  await page.waitForURL(/\/logs\?/);
  assert.ok((await page.evaluate(() => history.length)) - before <= CLICKS_MAX);
}

/** @param {Page} page */
async function readsTheLogAndThePod(page) {
  await clickToTheLog(page);
  assert.equal((await page.getByLabel("Log lines").innerText()).trim().split("\n").at(-1), input.line);
  await inspect(page);
  await link(page, BUNDLE).click();
  await see(page, "tr.descendant", new RegExp(`${input.pod}.*Degraded.*exit code 3.*[1-9]\\d* restart.*Node `));
  await inspect(page);
  await link(page, input.pod).click();
  await see(page, "#containers tr", /app.*exit code 3.*busybox:1/);
  await see(page, "#events tr", "Back-off restarting failed container");
  await see(page, "#manifest", "kind: Pod");
  await inspect(page);
  const podUrl = page.url();
  await link(page, "Log of app").click();
  await see(page, ".log", input.line);
  await page.goBack();
  await link(page, input.bundle).click();
  await see(page, "#children", input.pod);
  await inspect(page);
  return podUrl;
}

/** @param {Page} page */
async function isRefusedTheLog(page) {
  await clickToTheLog(page);
  await see(page, "#error", /Not allowed.*operator/);
  assert.equal((await page.reload())?.status(), 403);
  assert.ok(!(await page.content()).includes("price list"));
  await inspect(page);
  await page.close();
}

/** @param {Page} page */
async function rollsBack(page) {
  await visit(page, `/rollouts/${BUNDLE}`);
  await link(page, "Roll back").first().click();
  await see(page, "#facts", new RegExp(`To\\s*${input.commit.slice(0, 8)}`));
  await see(page, "main del", "exit 3");
  await see(page, "main ins", "httpd");
  await see(page, "p.object", new RegExp(`Restarts Deployment.*${input.bundle}`));
  await inspect(page);
  assert.ok((await ask({ podReleases: true })).includes("next"), "the preview changed the cluster");
  await confirm(page, "Roll back", "The till crashes");
  await ask({ waitForRollback: true });
}

await withBrowser(async (browser) => {
  const operator = await signIn(browser, "operator");
  const podUrl = await readsTheLogAndThePod(operator);
  await isRefusedTheLog(await signIn(browser, "viewer"));
  await rollsBack(operator);
  await operator.goto(podUrl);
  await see(operator, "#absence", "was deleted");
  await inspect(operator);
  assert.deepEqual(faults, []);
});
