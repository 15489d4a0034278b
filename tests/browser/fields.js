// Declares live fields, and finds the clusters whose certificate expires in a month.

import assert from "node:assert/strict";
import { ask } from "./harness.js";
import { link } from "./steps.js";
import { checkPage, see, visit } from "./user.js";

const CERTIFICATE = `apiVersion: v1
kind: ConfigMap
metadata: {name: tls}
data: {notAfter: "\${day}T08:00:00Z", issuer: "<b>CA</b>"}
`;

const BUNDLE = `apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: tls}
spec:
  namespace: shop
  variables: {day: "2027-03-02"}
  targets: [{selector: {matchLabels: {tier: live}}}]
  overrides: [{selector: {matchLabels: {region: us}}, variables: {day: "2027-01-20"}}]
  report:
  - {name: expires, target: {kind: ConfigMap}, value: object.data.notAfter}
  - {name: issuer, target: {kind: ConfigMap}, value: object.data.issuer}
  - {name: serial, target: {kind: ConfigMap}, value: object.data.serial}
`;

/** @param {import("playwright-core").Page} page */
export async function filtersByField(page) {
  await visit(page, "/clusters/lisbon");
  await ask({ write: true, path: "tls/tls.yaml", text: CERTIFICATE });
  await ask({ commit: "Report certificates", path: "tls/drover.yaml", text: BUNDLE });
  await see(page, "#fields td", "<b>CA</b>");
  await see(page, "#fields td", 'field "serial" does not exist');
  await visit(page, "/bundles/main/tls?tab=fields");
  await see(page, "#values tr", /2027-03-02T08:00:00Z\s*2$/);
  await see(page, "#values tr", /2027-01-20T08:00:00Z\s*1$/);
  await checkPage(page);
  await link(page, "2027-03-02T08:00:00Z").click();
  await see(page, "#fields h2", "2 clusters");
  await page.getByLabel("Where").fill("expires<2027-02-01");
  await page.getByLabel("Where").press("Enter");
  await see(page, "#fields h2", "1 cluster");
  assert.deepEqual(new Set(await page.locator("#fields tbody th").allTextContents()), new Set(["zanesville"]));
}
