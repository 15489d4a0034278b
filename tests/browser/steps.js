// Steps that the console's scenarios share.

import { ask } from "./harness.js";
import { see } from "./user.js";

/** @typedef {import("playwright-core").Page} Page */

/**
 * Commits a version of the bundle `web`, and returns the short commit id.
 * @param {string} version
 * @param {string} message
 * @returns {Promise<string>}
 */
export async function release(version, message) {
  const text = `apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata: {version: "${version}"}\n`;
  return (await ask({ commit: message, path: "web/web.yaml", text })).slice(0, 8);
}

/** @param {Page} page @param {string} name */
export function link(page, name) {
  return page.getByRole("main").getByRole("link", { name, exact: true });
}

/**
 * Fills in and sends a confirmation form, and waits for the page that it returns to.
 * @param {Page} page
 * @param {string} action
 * @param {string} reason
 */
export async function confirm(page, action, reason) {
  await page.getByLabel("Reason").fill(reason);
  await page.getByRole("button", { name: action, exact: true }).click();
  await see(page, "#done", "You ");
}

/**
 * Sends the current form although its button is disabled, and returns the status of the response.
 * @param {Page} page
 */
export async function forceSubmit(page) {
  await page.getByLabel("Reason").fill("regardless");
  const response = page.waitForResponse((response) => response.request().method() === "POST");
  await page.locator("form.confirm").evaluate((/** @type {HTMLFormElement} */ form) => form.submit());
  await see(page, "#refusal", "Nothing was changed");
  return (await response).status();
}
