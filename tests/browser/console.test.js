// Uses the console as an operator and as a viewer. tests/wire/tests/wire/console.rs runs the fleet in `fleet/`.

import assert from "node:assert/strict";
import { filtersByField } from "./fields.js";
import { ask, withBrowser } from "./harness.js";
import { fetchesASource, steersARollout, suspendsClusters } from "./incident.js";
import { confirm, forceSubmit, link, release } from "./steps.js";
import { checkPage, faults, see, signIn, visit } from "./user.js";
import { comparesVersions } from "./versions.js";

/** @typedef {import("playwright-core").Page} Page */

const SUBJECT = 'Sell more <img src=x onerror="alert(1)"> & <b>faster</b>';
const REASON = "Checked <script>alert(1)</script> on the canary";

/** @param {Page} page */
async function findsAFailingCluster(page) {
  await see(page, ".totals a", /Degraded\s+1$/);
  await see(page, "#errors", "main/agent");
  await checkPage(page);
  assert.equal(await page.locator("canvas").count(), 2, "one tab stop for each region");
  await page.getByLabel("Clusters of eu").focus();
  await page.keyboard.press("ArrowRight");
  await page.keyboard.press("n");
  await see(page, "#tooltip", "zanesville: Degraded");
  await page.keyboard.press("Enter");
  await see(page, "h1", "zanesville");
  await see(page, "tr", /main\/agent.*Degraded/);
  await checkPage(page);
  for (const [tab, text] of /** @type {const} */ ([
    ["Objects", /agent.*Degraded.*ConfigMap/],
    ["Live diff", /No differences/],
    ["Variables", /broken<img src=x>.*fleet\.drover\.yaml:\d+.*overrides stable/],
    ["History", /main\/agent.*The first commit/],
  ])) {
    await link(page, tab).click();
    await see(page, ".card", text);
    await checkPage(page);
  }
}

/** @param {Page} page */
async function filtersAreInTheUrl(page) {
  await visit(page, "/");
  await page.getByLabel("Clusters of eu").click({ position: { x: 3, y: 3 } });
  await see(page, "h1", "canary");
  await visit(page, "/");
  await page.getByLabel("Label selector").fill("tier in (");
  await see(page, "#error", "Invalid request");
  assert.equal(await page.locator(":focus").inputValue(), "tier in (");
  await page.getByLabel("Label selector").fill("tier=live");
  await see(page, "#header", "3 clusters");
  assert.equal(await page.locator(":focus").inputValue(), "tier=live");
  await page.getByLabel("Group by").selectOption("tier");
  await see(page, "#map h2", "Clusters by tier");
  await page.waitForURL("/?selector=tier%3Dlive&by=tier");
  await see(page, ".tiles a", "zanesville: Degraded");
  await checkPage(page);
  await page.locator(".totals a", { hasText: "Degraded" }).click();
  await page.waitForURL("/clusters?selector=tier%3Dlive&state=failing");
  assert.deepEqual(await page.locator("tbody th").allTextContents(), ["zanesville"]);
  await checkPage(page);
  await page.keyboard.press("/");
  await page.keyboard.type("LISB\n");
  await see(page, "tbody th", "lisbon");
  assert.equal((await page.goto("/?selector=a+in+("))?.status(), 400);
  assert.equal(await page.getByLabel("Label selector").inputValue(), "a in (");
}

/** @param {Page} page @param {Page} viewer */
async function approvesOnlyTheCommitOnScreen(page, viewer) {
  await visit(page, "/");
  const seen = await release("two", "An early attempt");
  await see(page, "#approvals li", seen);
  await link(page, "Review main/web").click();
  await link(page, "Approve").click();
  await see(page, "#facts", seen);
  await page.getByLabel("Reason").fill("half a reas");

  const newer = await release("<b>three</b>", SUBJECT);
  await ask({ supersede: "web", by: newer });
  // The approval stays that of the commit on screen.
  const review = page.url();
  await see(page, "#facts", seen);
  assert.equal(await page.locator(":focus").inputValue(), "half a reas");

  await visit(page, "/rollouts/main/web");
  await see(page, "#header", `${newer} ${SUBJECT}`);
  await see(page, ".stage", /<i>rest<\/i>\s*Awaiting approval/);
  await see(page, "#changes del", "one");
  await see(page, "#changes ins", "<b>three</b>");
  await checkPage(page);
  await link(page, "Approve").click();
  await see(page, "#facts", newer);
  await checkPage(page);

  await visit(viewer, "/rollouts/main/web");
  assert.ok(await viewer.getByRole("button", { name: "Approve" }).isDisabled());
  await visit(viewer, page.url());
  await see(viewer, "#obstacle", "Not allowed");
  assert.equal(await forceSubmit(viewer), 403);
  await checkPage(viewer);

  await confirm(page, "Approve", REASON);
  await see(page, "#header .badge", "Succeeded");
  await see(page, ".stage", `Approved by user:ann@example.com: ${REASON}`);

  await visit(page, review);
  await see(page, "#obstacle", "The rollout has changed");
  assert.ok(await page.getByRole("button", { name: "Approve" }).isDisabled());
  assert.equal(await forceSubmit(page), 409);
  await link(page, "Review the current state").click();
}

/** @param {Page} page @param {string} first the commit for the clusters that the early attempt was never cleared for */
async function rollsBack(page, first) {
  await link(page, "Roll back").click();
  await see(page, "#facts", /To\s*\w{8} An early attempt/);
  await see(page, "main", `lisbon, zanesville, so the rollback there goes to commit ${first}`);
  await see(page, "#details ins", "one");
  await confirm(page, "Roll back", "Orders dropped");
  await see(page, "#header .badge", "Rolled back");
  assert.equal(await page.locator("#header .actions a").first().textContent(), "Unpin");
  await link(page, "Clusters and history").click();
  await see(page, "#commits", new RegExp(`${first} The first commit\\s*2 clusters`));
  await see(page, "#commits", /An early attempt\s*1 cluster/);
  await checkPage(page);
}

/** @param {Page} page */
async function pausesAndResumes(page) {
  const commit = await release("four", "Another attempt");
  await visit(page, "/rollouts/main/web");
  await see(page, "#notices", `commit ${commit} does not revert it`);
  await link(page, "Unpin").click();
  await confirm(page, "Unpin", "Fixed");
  await see(page, "#header", commit);
  await link(page, "Pause").click();
  await confirm(page, "Pause", "Not today");
  await see(page, "#header .badge", "Paused");
  await link(page, "Resume").click();
  await confirm(page, "Resume", "Today after all");
  await see(page, "#header .badge", "Awaiting approval");
}

/** @param {Page} page */
async function survivesARestart(page) {
  await visit(page, "/");
  await page.locator("#errors summary").click();
  await page.getByLabel("Label selector").fill("half!=typ");
  await page.waitForURL(/selector=half/);
  await ask({ hub: "stop" });
  await see(page, "#connection .notice", "This data is stale");
  await see(page, "#approvals", "main/web");
  await checkPage(page);
  await ask({ hub: "start" });
  await see(page, "#live-state", "Live");
  assert.ok(await page.locator("#disconnected").isHidden());

  await see(page, "#errors summary", "main/agent");
  await page.locator("#errors details").evaluate((details) => details.setAttribute("open", ""));
  const text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: data}\n";
  await ask({ commit: "Drop the volume", path: "data/data.yaml", text });
  await see(page, "#approvals", "Deletions in 3 clusters");
  await see(page, "#errors details[open]", "zanesville");
  assert.equal(await page.locator(":focus").inputValue(), "half!=typ");
}

/** @param {Page} page */
async function approvesDeletions(page) {
  await link(page, "Review main/data").click();
  await see(page, "#deletions li", /PersistentVolumeClaim.*orders/);
  await checkPage(page);
  await link(page, "Approve deletions").click();
  await see(page, "#details li", /PersistentVolumeClaim.*orders/);
  await confirm(page, "Approve deletions", "Backed up");
  await page.locator("#deletions").waitFor({ state: "detached" });
}

/** @param {Page} page */
async function showsTheOtherPages(page) {
  await visit(page, "/sources");
  await ask({ commit: "A mistake", path: "bad.drover.yaml", text: "apiVersion: drover.dev/v1alpha1\nkind: <b>Odd\n" });
  await see(page, "tr", /bad\.drover\.yaml:\d+\s*Error/);
  await checkPage(page);
  await visit(page, "/audit?q=CANARY+checked");
  assert.deepEqual(await page.locator("tbody q").allTextContents(), [REASON]);
  await checkPage(page);
  for (const [path, text] of /** @type {const} */ ([
    ["/audit", "Drop the volume"],
    ["/audit?q=regardless", "No event matches"],
    ["/rollouts", "Awaiting approval"],
    ["/bundles", "main/agent"],
    ["/images", "No image policies"],
    ["/hub", "Leader"],
    ["/clusters/<b>nowhere", "Not found"],
  ])) {
    await page.goto(path);
    await see(page, "main", text);
    await checkPage(page);
  }
}

/** @param {Page} page */
async function noticesARevokedSession(page) {
  await visit(page, "/");
  await page.getByRole("button", { name: "theme" }).click();
  await visit(page, "/");
  assert.equal(await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), "dark");
  await ask({ drover: ["operator", "revoke", "--user", "vic@example.com"] });
  await see(page, "#connection .notice", "Your session has ended");
}

await withBrowser(async (browser) => {
  const first = (await ask({ head: true })).slice(0, 8);
  const [page, viewer] = await Promise.all([signIn(browser, "ann"), signIn(browser, "vic")]);
  try {
    await findsAFailingCluster(page);
    await filtersAreInTheUrl(page);
    await approvesOnlyTheCommitOnScreen(page, viewer);
    await rollsBack(page, first);
    await pausesAndResumes(page);
    await suspendsClusters(page, viewer);
    await survivesARestart(page);
    await approvesDeletions(page);
    await comparesVersions(page);
    await filtersByField(page);
    await showsTheOtherPages(page);
    await fetchesASource(page, viewer);
    await steersARollout(page);
    await noticesARevokedSession(viewer);
  } catch (error) {
    const text = (await page.locator("main").innerText()).replace(/\s+/g, " ");
    console.error([...faults, `The operator's page, ${page.url()}: ${text}`].join("\n"));
    throw error;
  }
  assert.ok(faults.length === 0, faults.join("\n"));
});
