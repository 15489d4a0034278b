// Keeps the page current from the hub's stream of changed regions, and says so when it is not.
//
// It reads the stream with fetch, because EventSource hides the status that tells an ended session from a lost hub.

import { morph, setChildren } from "./morph.js";
import { now } from "./time.js";

/**
 * A keepalive has neither field. A region has no `html` if the page already shows it.
 * @typedef {{assets?: string, regions?: {id: string, slot: string, html: string | null}[]}} Update
 */

/** The hub sends a message at least every 10 seconds. */
const SILENCE_MILLIS_MAX = 15_000;
/** A stream that is back within this time does not make the data stale. */
const GRACE_MILLIS = 2_000;
const RETRY_MILLIS_MIN = 500;
const RETRY_MILLIS_MAX = 5_000;

/** The page's own data is the first message. */
let lastMessage = now();

/**
 * Shows the page with other parameters in place, so that a filter keeps the focus.
 * @param {string} page the path and query
 */
export function switchTo(page) {
  if (page === document.body.dataset.live) return;
  document.body.dataset.live = page;
  history.replaceState(null, "", page);
  document.dispatchEvent(new Event("pagechange"));
}

function isLeaderless() {
  return document.getElementById("leaderless") !== null;
}

/** @param {"live" | "leaderless" | "disconnected" | "signed-out" | "outdated"} state */
function showState(state) {
  const indicator = document.getElementById("live-state");
  if (!indicator || indicator.className === state) return;
  indicator.className = state;
  indicator.textContent = state === "live" ? "Live" : "Stale";
  indicator.hidden = false;
  document.querySelector("#disconnected time")?.setAttribute("datetime", new Date(lastMessage).toISOString());
  for (const banner of document.querySelectorAll("#connection > *")) {
    banner.toggleAttribute("hidden", banner.id !== state);
  }
}

/** @param {NonNullable<Update["regions"]>} regions */
function applyRegions(regions) {
  const focused = document.activeElement;
  for (const slot of document.querySelectorAll(".slot")) {
    const children = regions.filter((region) => region.slot === slot.id).flatMap(({ id, html }) => {
      const old = document.getElementById(id);
      const next = html === null ? null : new DOMParser().parseFromString(html, "text/html").body.firstChild;
      if (old && next) morph(old, next);
      return old ?? next ?? [];
    });
    setChildren(slot, children);
  }
  // An element that moved, such as a row that changed its rank, has lost the focus.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * @param {ReadableStream<Uint8Array>} body
 * @returns {AsyncGenerator<Update>}
 */
async function* updates(body) {
  const [reader, decoder] = [body.getReader(), new TextDecoder()];
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const events = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) yield JSON.parse(event.slice("data: ".length));
  }
}

/**
 * Reads one stream until it ends.
 * @param {string} page
 * @param {(hasChanged: boolean) => void} onMessage
 * @returns {Promise<"signed-out" | "outdated" | undefined>} the cause, unless the hub was lost or the script closed it
 */
async function readStream(page, onMessage) {
  const stream = new AbortController();
  const close = () => stream.abort();
  // Browsers allow few connections to one host, so hidden tabs give theirs up.
  document.addEventListener("visibilitychange", close, { signal: stream.signal });
  document.addEventListener("pagechange", close, { signal: stream.signal });
  let watchdog = setTimeout(close, SILENCE_MILLIS_MAX);
  try {
    const have = [...document.querySelectorAll(".region")].map((region) => region.getAttribute("data-version"));
    const query = new URLSearchParams({ page, have: have.join(".") });
    const response = await fetch(`/live?${query}`, { signal: stream.signal });
    if (response.status === 401 || response.status === 403) return "signed-out";
    if (!response.ok || !response.body) return undefined;
    for await (const { assets, regions } of updates(response.body)) {
      if (assets && assets !== document.body.dataset.assets) return "outdated";
      clearTimeout(watchdog);
      watchdog = setTimeout(close, SILENCE_MILLIS_MAX);
      if (regions) applyRegions(regions);
      onMessage(regions !== undefined);
    }
  } catch {
    // The connection failed or was closed here.
  } finally {
    clearTimeout(watchdog);
    close();
  }
  return undefined;
}

/**
 * Follows the path and query in the attribute `data-live` of the body.
 * @param {() => void} onChange called after regions have changed
 */
export async function follow(onChange) {
  let retry = RETRY_MILLIS_MIN;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let grace;
  const cancelGrace = () => {
    clearTimeout(grace);
    grace = undefined;
  };
  for (;;) {
    if (document.hidden) {
      cancelGrace();
      await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
      grace = setTimeout(showState, GRACE_MILLIS, "disconnected");
    }
    const page = document.body.dataset.live ?? "";
    const cause = await readStream(page, (hasChanged) => {
      cancelGrace();
      [lastMessage, retry] = [now(), RETRY_MILLIS_MIN];
      showState(isLeaderless() ? "leaderless" : "live");
      if (hasChanged) onChange();
    });
    if (cause) {
      cancelGrace();
      showState(cause);
    } else {
      // A replica without a leader ends every stream and answers slowly, which its own banner explains.
      grace ??= setTimeout(showState, isLeaderless() ? SILENCE_MILLIS_MAX : GRACE_MILLIS, "disconnected");
    }
    if (page !== document.body.dataset.live) continue;
    // The user may sign in from another tab, and another replica may still have these assets.
    retry = cause ? RETRY_MILLIS_MAX : retry;
    if (!document.hidden) await new Promise((resume) => setTimeout(resume, retry * (0.5 + Math.random() / 2)));
    retry = Math.min(retry * 2, RETRY_MILLIS_MAX);
  }
}
