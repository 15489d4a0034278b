// Promotes a commit and ships a hotfix from the Stages page. tests/wire/tests/wire/stages.rs runs the fleet: production
// awaits approval for v3, v2 is eligible, and the staging cluster is offline.

import assert from "node:assert/strict";
import { STEP_MILLIS, ask, input, withBrowser } from "./harness.js";
import { checkPage, faults, see, visit } from "./user.js";

/** @typedef {import("playwright-core").Page} Page */

const PRODUCTION = '[data-key="main/web-prod"]';

/** @param {Page} page @param {string} button @param {string} reason */
async function confirm(page, button, reason) {
  await page.getByLabel("Reason").fill(reason);
  await page.getByRole("button", { name: button }).click();
  await see(page, "#done", "You ");
}

/** @param {Page} page */
async function showsTheStagesSideBySide(page) {
  await visit(page, "/stages");
  const names = await page.locator(".stage h3").allTextContents();
  assert.deepEqual(names, ["main/web-dev", "main/web-staging", "main/web-prod"]);
  const tops = await page.locator(".stage").evaluateAll((all) => all.map((stage) => stage.getBoundingClientRect().top));
  assert.equal(new Set(tops).size, 1);
  await ask({ commit: 4 });
  await see(page, '[data-key="main/web-dev"]', /v4<.b>Proven/);
  await see(page, `${PRODUCTION} .running`, /Started.*Healthy/);
  await see(page, PRODUCTION, /Awaiting approval.*v3<.*v4<.b>Waiting.*v2<.b>Eligible/);
  await checkPage(page);
}

/** @param {Page} page */
async function promotes(page) {
  await page.locator(PRODUCTION).getByRole("link", { name: "Promote" }).click();
  await see(page, "#details", /v1 on.*v2 on/s);
  await checkPage(page);
  const review = page.url();
  await confirm(page, "Promote", "tested");
  await page.locator(PRODUCTION).getByRole("link", { name: "Promote" }).waitFor({ state: "detached" });
  await visit(page, review);
  await see(page, "#obstacle", "The commit has started");
  assert.ok(await page.getByRole("button", { name: "Promote" }).isDisabled());
}

/** @param {Page} page */
async function shipsAHotfix(page) {
  await visit(page, "/rollouts/main/web-prod");
  await page.getByRole("link", { name: "See the stages" }).click();
  await page.locator(PRODUCTION).getByRole("link", { name: "Hotfix" }).click();
  await see(page, "#details", /v[12] on.*v4 on/s);
  await confirm(page, "Start the hotfix", "<i>INC-412</i>");
  await see(page, PRODUCTION, /Hotfix by .*<i>INC-412/);
  await page.getByRole("link", { name: "Review the rollout" }).click();
  await page.getByRole("link", { name: "Approve", exact: true }).click();
  await confirm(page, "Approve", "urgent");
  await visit(page, "/stages");
  await see(page, PRODUCTION, /v4<.b>Proven/);
  await see(page, `${PRODUCTION} .running`, /Started.*Healthy/);
}

await withBrowser(async (browser) => {
  const baseURL = new URL("/", input.link).href;
  const context = await browser.newContext({ baseURL });
  context.setDefaultTimeout(STEP_MILLIS);
  const page = await context.newPage();
  page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
  await page.goto(input.link);
  await page.waitForURL(baseURL);
  try {
    await showsTheStagesSideBySide(page);
    await promotes(page);
    await shipsAHotfix(page);
  } catch (error) {
    console.error(page.url(), await page.locator("main").textContent());
    throw error;
  }
  assert.deepEqual(faults, []);
});
