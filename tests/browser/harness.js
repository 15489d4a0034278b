// What the scripts share: their input, requests to the Rust program that started them, and Chromium.
// tests/tools/src/browser.rs is the other side.

import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

/** @typedef {import("playwright-core").Browser} Browser */

/** Generous, because only a failing test waits this long. */
export const STEP_MILLIS = 90_000;

export const input = JSON.parse(process.env.DROVER_BROWSER_INPUT ?? "{}");

const lines = createInterface({ input: process.stdin });
const answers = lines[Symbol.asyncIterator]();

/**
 * Asks the parent process to act, and returns its answer.
 * @param {object} request
 */
export async function ask(request) {
  console.log(JSON.stringify(request));
  const answer = await answers.next();
  if (answer.done) throw new Error(`no answer to ${JSON.stringify(request)}`);
  return JSON.parse(answer.value);
}

/**
 * Runs `work` with a Chromium that has an empty profile and contacts no other host.
 * @param {(browser: Browser) => Promise<void>} work
 */
export async function withBrowser(work) {
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
  ];
  const browser = await chromium.launch({ executablePath: process.env.DROVER_TEST_CHROMIUM, args });
  try {
    await work(browser);
  } finally {
    await browser.close();
    lines.close();
  }
}
