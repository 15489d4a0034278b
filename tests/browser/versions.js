// Finds an image on the Versions page, and compares two regions.

import assert from "node:assert/strict";
import { ask } from "./harness.js";
import { link } from "./steps.js";
import { checkPage, see, visit } from "./user.js";

const JOB = `apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "@daily"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: job, image: "r.test/report:\${tag}"}]}}}
`;

const BUNDLE = `apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: report}
spec:
  namespace: shop
  variables: {tag: "1.4"}
  targets: [{selector: {matchLabels: {tier: live}}}]
  overrides: [{selector: {matchLabels: {region: us}}, variables: {tag: "1.5"}}]
`;

/** @param {import("playwright-core").Page} page */
export async function comparesVersions(page) {
  await visit(page, "/versions");
  await ask({ write: true, path: "report/job.yaml", text: JOB });
  await ask({ commit: "Add a report", path: "report/drover.yaml", text: BUNDLE });
  await see(page, ".matrix tr", /main\/report\s*report:1\.4\s*\w+ 2 clusters\s*report:1\.5\s*\w+ 1 cluster$/);
  await page.getByLabel("Compare", { exact: true }).selectOption("eu");
  await page.waitForURL(/from=eu/);
  await page.getByLabel("With", { exact: true }).selectOption("us");
  await see(page, "#comparison ins", "image r.test/report:1.5");
  await link(page, "Compare objects of main/report").click();
  await see(page, "#comparison .path", "containers[job]/image");
  await checkPage(page);
  await page.goto("/search?q=report:1");
  await link(page, "r.test/report:1.4").click();
  await see(page, "#versions th", "lisbon");
  assert.deepEqual(await page.locator("tbody th").allTextContents(), ["canary", "lisbon"]);
  await checkPage(page);
}
