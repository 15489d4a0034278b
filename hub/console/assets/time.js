// Shows each <time> relative to now, and keeps countdowns running.

/** The hub's clock minus the browser's, so that a wrong clock here does not distort soak timers. */
const skew = Number(document.body.dataset.now ?? Date.now()) - Date.now();
const local = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });

/** @type {[string, number][]} */
const UNITS = [["d", 86400], ["h", 3600], ["m", 60], ["s", 1]];

/** The hub's time, in Unix milliseconds. */
export function now() {
  return Date.now() + skew;
}

/**
 * A time in the future has two units, because someone is waiting for it.
 * @param {number} seconds from now
 */
function relative(seconds) {
  let rest = Math.abs(seconds);
  if (rest === 0) return "just now";
  const parts = [];
  for (const [unit, size] of UNITS) {
    if (rest >= size || parts.length > 0) parts.push(`${Math.floor(rest / size)}${unit}`);
    rest %= size;
  }
  return seconds > 0 ? `in ${parts.slice(0, 2).join(" ")}` : `${parts[0]} ago`;
}

export function showTimes() {
  for (const element of document.querySelectorAll("time")) {
    const time = Date.parse(element.dateTime);
    if (Number.isNaN(time)) continue;
    const precision = element.parentElement?.dataset.precision;
    const seconds = Math.trunc((time - now()) / 1000);
    // UTC, like the times in messages and in the CLI. The tooltip adds the reader's own zone.
    const utc = `${new Date(time).toISOString().slice(0, 19).replace("T", " ")} UTC`;
    let text = precision === "full" ? utc : relative(seconds);
    if (precision === "minute" && seconds > -120) text = "in the last 2 minutes";
    if (element.textContent !== text) element.textContent = text;
    if (!element.title.startsWith(utc)) element.title = `${utc} (${local.format(time)})`;
  }
}
