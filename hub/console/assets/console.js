// Starts the console's script. Pages and forms work without it, except for live updates and the large heat map.

import { follow, switchTo } from "./live.js";
import { drawMap, handleMapInput } from "./map.js";
import { showTimes } from "./time.js";

/** The pause in typing after which a filter applies. */
const TYPING_MILLIS = 350;

function refresh() {
  showTimes();
  drawMap();
}

/** @param {HTMLFormElement} form */
function applyFilters(form) {
  const query = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  switchTo(`${form.getAttribute("action")}${query.size > 0 ? "?" : ""}${query}`);
}

function handleFilters() {
  const isLive = Boolean(document.body.dataset.live);
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let pause;
  document.addEventListener("input", ({ target }) => {
    const form = isLive && target instanceof Element && target.closest("form.filters");
    if (!(form instanceof HTMLFormElement)) return;
    clearTimeout(pause);
    pause = setTimeout(applyFilters, target instanceof HTMLSelectElement ? 0 : TYPING_MILLIS, form);
  });
  document.addEventListener("submit", () => clearTimeout(pause));
  // A page that is not live loads a choice made with the pointer. With the keyboard, each arrow key would load a page.
  let isPointer = false;
  document.addEventListener("pointerdown", () => (isPointer = true));
  document.addEventListener("keydown", () => (isPointer = false));
  document.addEventListener("change", ({ target }) => {
    if (!isLive && isPointer && target instanceof HTMLSelectElement) target.form?.requestSubmit();
  });
  // Empty filters stay out of the URL.
  document.addEventListener("formdata", ({ target, formData }) => {
    if (!(target instanceof HTMLFormElement && target.method === "get")) return;
    for (const [name, value] of [...formData]) {
      if (value === "") formData.delete(name);
    }
  });
}

function handleShortcuts() {
  const menu = document.querySelector(".account");
  document.addEventListener("click", ({ target }) => {
    if (!(target instanceof Node && menu?.contains(target))) menu?.removeAttribute("open");
  });
  document.addEventListener("keydown", (event) => {
    if (event.key === "Escape") menu?.removeAttribute("open");
    const isTyping = event.target instanceof Element && event.target.matches("input, select");
    if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    document.getElementById("find")?.focus();
  });
}

/** The result of an action is shown once, and not after a reload or to someone who gets the link. */
function forgetResult() {
  const url = new URL(location.href);
  if (!url.searchParams.has("done")) return;
  url.searchParams.delete("done");
  history.replaceState(null, "", url);
}

refresh();
handleMapInput();
handleFilters();
handleShortcuts();
forgetResult();
setInterval(showTimes, 1000);
// The benchmark reads this mark.
requestAnimationFrame(() => setTimeout(() => performance.mark("usable")));
if (document.body.dataset.live) void follow(refresh);
