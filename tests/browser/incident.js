// The scenarios of console.test.js for the actions of an incident.

import assert from "node:assert/strict";
import { ask } from "./harness.js";
import { confirm, forceSubmit, link, release } from "./steps.js";
import { checkPage, see, visit } from "./user.js";

/** @typedef {import("playwright-core").Page} Page */

/**
 * Needs a rollout of `web` that awaits approval after the canary.
 * @param {Page} page
 * @param {Page} viewer
 */
export async function suspendsClusters(page, viewer) {
  await visit(page, "/clusters");
  await link(page, "Suspend by label").click();
  await see(page, "#obstacle", "the selector is empty");
  await see(page, "#live-state", "Live");
  await page.getByLabel("Label selector").fill("region=mars");
  await see(page, "#obstacle", "no cluster matches");
  assert.ok(await page.getByRole("button", { name: "Suspend" }).isDisabled());
  await page.getByLabel("Label selector").fill("region=eu");
  await see(page, "#details", /in 48 clusters only when the spoke connects.*50 clusters/);
  await checkPage(page);
  await page.getByLabel("Bundle", { exact: true }).selectOption("main/data");
  await see(page, "#details h2", "main/data in 2 clusters");
  assert.deepEqual(await page.locator("#details a").allTextContents(), ["canary", "lisbon"]);
  await visit(viewer, "/actions/suspend?cluster=lisbon");
  await see(viewer, "#obstacle", "Not allowed");
  assert.equal(await forceSubmit(viewer), 403);
  await confirm(page, "Suspend", "Restoring orders");
  await findsMarkedClusters(page);

  await link(page, "lisbon").click();
  await see(page, "#header", /Healthy\s+Behind\s+Suspended/);
  await see(page, "tr", /main\/data.*ann@example.com: Restoring orders/);
  await checkPage(page);
  await link(page, "Resume main/data").click();
  await confirm(page, "Resume", "Restored");
  await link(page, "Suspend").click();
  await page.getByLabel("Duration").fill("45m");
  await confirm(page, "Suspend", "New switch");
  await link(page, "Resume").click();
  await confirm(page, "Resume", "Replaced");
  await link(page, "History").click();
  await see(page, "main", "suspended cluster lisbon for 45m");
  await visit(page, "/clusters?selector=region%3Deu&bundle=main/data");
  await link(page, "Resume by label").click();
  await see(page, "#details", /main\/data in 1 cluster.*canary/);
  await confirm(page, "Resume", "All restored");
  await visit(page, "/");
  await see(page, ".totals a", /Suspended\s+0$/);
}

/** @param {Page} page */
async function findsMarkedClusters(page) {
  await visit(page, "/");
  await see(page, ".totals", /Waiting 0.*Healthy 2\s*Behind 2\s*Suspended 2$/);
  await checkPage(page);
  await page.getByLabel("Clusters of eu").focus();
  await page.keyboard.press("ArrowRight");
  await see(page, "#tooltip", "lisbon: Healthy, Behind, Suspended");
  await page.getByLabel("Show").selectOption("Behind");
  await see(page, ".tiles a.good", "lisbon: Healthy, Behind, Suspended");
  assert.deepEqual(await page.locator(".tiles span:first-of-type").allTextContents(), ["lisbon", "zanesville"]);
  await checkPage(page);
  await visit(page, "/");
  await page.locator(".totals a", { hasText: "Suspended" }).click();
  await page.waitForURL("/clusters?only=suspended");
  assert.deepEqual(await page.locator("tbody th").allTextContents(), ["canary", "lisbon"]);
  await checkPage(page);
}

/** @param {Page} page @param {Page} viewer */
export async function fetchesASource(page, viewer) {
  const commit = await ask({ commit: "Undo the mistake", path: "bad.drover.yaml", text: "" });
  await visit(page, "/sources");
  await page.getByRole("button", { name: "Fetch now" }).click();
  await see(page, "#done .good", `${commit.slice(0, 8)} Undo the mistake`);
  await checkPage(page);
  await visit(viewer, "/sources");
  assert.equal(await viewer.getByRole("button", { name: "Fetch now" }).count(), 0);
}

/**
 * Gives `web` a second wave that soaks for an hour, so that the third commit in a row is queued.
 * Its version "broken" is Degraded.
 * @param {string} deadline
 */
function useSlowPolicy(deadline) {
  const live = { matchLabels: { tier: "live" } };
  const waves = [
    { name: "canary", selector: { matchLabels: { canary: "true" } }, soak: "0s" },
    { name: "us", selector: { matchLabels: { tier: "live", region: "us" } }, soak: "1h" },
    { name: "rest", selector: live, approval: "required" },
  ];
  const degraded = "object.data.version == 'broken'";
  const specs = {
    Bundle: { namespace: "shop", rollout: "web", targets: [{ name: "live", selector: live }] },
    RolloutPolicy: { deadline, waves },
    HealthCheck: { apiVersion: "v1", kind: "ConfigMap", names: ["web"], healthy: "true", degraded },
  };
  const common = { apiVersion: "drover.dev/v1alpha1", metadata: { name: "web" } };
  const text = Object.entries(specs).map(([kind, spec]) => JSON.stringify({ ...common, kind, spec })).join("\n---\n");
  return ask({ write: true, path: "web/drover.yaml", text });
}

/** @param {Page} page */
export async function steersARollout(page) {
  await visit(page, "/rollouts/main/web");
  await link(page, "Abort").click();
  await confirm(page, "Abort", "Wrong build");
  await see(page, "#header .badge", "Aborted");
  await useSlowPolicy("15m");
  const stopped = await release("five", "Raise the limits");
  await see(page, "#notices", `commit ${stopped} does not revert it`);
  await ask({ drover: ["rollout", "approve", "web"] });
  await see(page, ".stage", "Soaking");
  const overtaking = await release("six", "Raise them further");
  await see(page, "#header", overtaking);
  await see(page, ".stage", "Soaking");
  const queued = await release("seven", "Fix the limits");
  await see(page, "#notices", `Earlier commit ${overtaking}`);
  await link(page, "Supersede").click();
  await see(page, "#facts", new RegExp(`Queued\\s*${queued}`));
  await confirm(page, "Supersede", "The fix is urgent");
  await see(page, "#header", queued);
  await see(page, ".stage", "Soaking");
  await link(page, "Expedite").click();
  await confirm(page, "Expedite", "Cannot wait an hour");
  await see(page, "#notices", "Cannot wait an hour");
  await see(page, "#header .badge", "Awaiting approval");
  await link(page, "Skip a cluster").click();
  await page.getByLabel("Cluster to skip").fill("lisbon");
  await checkPage(page);
  await confirm(page, "Skip a cluster", "Stocktaking");
  await see(page, "#waiting li", /Skipped.*lisbon/);

  await useSlowPolicy("1s");
  await ask({ supersede: "web", by: await release("broken", "Rewrite the checkout") });
  await see(page, "#header .badge", "Failed");
  const offered = await page.locator("#header .actions a").allTextContents();
  assert.deepEqual(offered, ["Roll back", "Abort", "Retry", "Skip a cluster", "Resume"]);
  assert.deepEqual(await page.locator("#header .primary").allTextContents(), ["Roll back"]);
  await checkPage(page);
  await link(page, "Skip canary").click();
  assert.equal(await page.getByLabel("Cluster to skip").inputValue(), "canary");
}
