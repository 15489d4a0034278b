// Draws the heat map of a large fleet, one canvas per group, and lets the pointer or the arrow keys pick a cluster.
// The encodings are described in src/view/map.rs.

/**
 * @typedef {{canvas: HTMLCanvasElement, index: number}} Cell
 * @typedef {{states: string, columns: number, pitch: number}} Grid
 */

const [FAILING, HEALTHY] = ["f", "h"];
const [BEHIND, SUSPENDED, BOTH] = ["b", "s", "x"];

/** @type {WeakMap<HTMLCanvasElement, Grid & {marks: string, signature: string}>} */
const grids = new WeakMap();
/** @type {Cell | undefined} */
let picked;

/** @param {string} state */
function legendEntry(state) {
  return document.querySelector(`.legend [data-state="${state}"]`);
}

/** @param {string} runs */
function decode(runs) {
  return runs.replace(/(\D)(\d+)/g, (_, letter, length) => letter.repeat(Number(length)));
}

/** @param {string} letters a cell's state and its mark */
function describe(letters) {
  const single = [...letters.replace(BOTH, BEHIND + SUSPENDED)];
  return single.flatMap((one) => legendEntry(one)?.textContent ?? []).join(", ");
}

/** @param {Cell} cell */
function clusterName({ canvas, index }) {
  const encoded = document.querySelectorAll("#map-names data")[Number(canvas.dataset.group)]?.getAttribute("value");
  let name = "";
  for (const entry of encoded?.split(" ", index + 1) ?? []) {
    const [shared, rest] = entry.split(":");
    name = name.slice(0, Number(shared)) + rest;
  }
  return name;
}

/**
 * One small image per state, in the shape and colour of its entry in the legend.
 * @param {number} pitch the size of a cell with its gap, in device pixels
 */
function drawSprites(pitch) {
  const size = pitch - Math.max(1, Math.round(pitch / 10));
  /** @type {Map<string | null, HTMLCanvasElement>} */
  const sprites = new Map();
  for (const entry of document.querySelectorAll(".legend [data-state]")) {
    const sprite = Object.assign(document.createElement("canvas"), { width: pitch, height: pitch });
    const context = sprite.getContext("2d");
    const outline = document.getElementById(`icon-${entry.getAttribute("data-shape")}`)?.getAttribute("d");
    if (!context || !outline || !entry.firstElementChild) continue;
    context.scale(size / 16, size / 16);
    context.fillStyle = getComputedStyle(entry.firstElementChild).color;
    context.fill(new Path2D(outline), "evenodd");
    sprites.set(entry.getAttribute("data-state"), sprite);
  }
  return sprites;
}

/**
 * Fills each run of equal cells in a row at once, which is much faster than drawing every cell.
 * @param {CanvasRenderingContext2D | null} context
 * @param {Grid} grid
 * @param {ReturnType<typeof drawSprites>} sprites
 */
function drawCells(context, { states, columns, pitch }, sprites) {
  for (const [state, sprite] of sprites) {
    if (!context || !state || !states.includes(state)) continue;
    context.fillStyle = context.createPattern(sprite, "repeat") ?? "";
    for (let row = 0; row * columns < states.length; row++) {
      for (const run of states.slice(row * columns, (row + 1) * columns).matchAll(new RegExp(`${state}+`, "g"))) {
        context.fillRect(run.index * pitch, row * pitch, run[0].length * pitch, pitch);
      }
    }
  }
}

/** Draws the groups whose states, size or theme have changed. */
export function drawMap() {
  const map = document.querySelector(".map.cells");
  if (!map) return pick(undefined);
  const total = Number(map.getAttribute("data-total"));
  // Cells shrink with the size of the fleet, down to the smallest at which their shapes can be told apart.
  const pitch = Math.round(Math.max(9, Math.min(22, 850 / Math.sqrt(total))) * devicePixelRatio);
  const [sprites, theme] = [drawSprites(pitch), getComputedStyle(map).color];
  // All widths are read before any is written, so that the page is laid out once.
  const canvases = [...map.querySelectorAll("canvas")].map((canvas) => ({ canvas, css: canvas.clientWidth }));
  for (const { canvas, css } of canvases) {
    const [encoded, width] = [canvas.dataset.states ?? "", Math.round(css * devicePixelRatio)];
    const signature = `${encoded} ${canvas.dataset.marks} ${width} ${pitch} ${theme}`;
    if (grids.get(canvas)?.signature === signature) continue;
    const [states, marks] = [decode(encoded), decode(canvas.dataset.marks ?? "")];
    const columns = Math.max(1, Math.floor(width / pitch));
    grids.set(canvas, { states, marks, columns, pitch, signature });
    [canvas.width, canvas.height] = [width, Math.ceil(states.length / columns) * pitch];
    drawCells(canvas.getContext("2d"), { states, columns, pitch }, sprites);
    // A cell has room for one mark, and only a plain square has room for the arrow.
    const drawn = marks.replaceAll(BEHIND, (mark, at) => (states.charAt(at) === HEALTHY ? mark : "-"));
    drawCells(canvas.getContext("2d"), { states: drawn.replaceAll(BOTH, SUSPENDED), columns, pitch }, sprites);
  }
  pick(picked);
}

/**
 * Marks a cell and names it in the tooltip, which screen readers announce.
 * @param {Cell | undefined} cell
 */
function pick(cell) {
  const [tooltip, cursor] = [document.getElementById("tooltip"), document.getElementById("cursor")];
  const grid = cell?.canvas.isConnected ? grids.get(cell.canvas) : undefined;
  picked = grid && cell && cell.index < grid.states.length ? cell : undefined;
  if (!tooltip || !cursor) return;
  const state = picked && grid && describe(grid.states.charAt(picked.index) + grid.marks.charAt(picked.index));
  const text = picked ? `${clusterName(picked)}: ${state}` : "";
  if (tooltip.textContent !== text) tooltip.textContent = text;
  cursor.hidden = !picked;
  if (!picked || !grid) return;
  const [box, side] = [picked.canvas.getBoundingClientRect(), grid.pitch / devicePixelRatio];
  const left = box.left + (picked.index % grid.columns) * side;
  const top = box.top + scrollY + Math.floor(picked.index / grid.columns) * side;
  Object.assign(cursor.style, { left: `${left}px`, top: `${top}px`, width: `${side}px`, height: `${side}px` });
  const rightmost = document.documentElement.clientWidth - tooltip.offsetWidth - 8;
  tooltip.style.left = `${Math.max(8, Math.min(left - tooltip.offsetWidth / 2, rightmost))}px`;
  tooltip.style.top = `${top - tooltip.offsetHeight - 8}px`;
}

/** @param {MouseEvent} event */
function cellAt({ target, offsetX, offsetY }) {
  const grid = target instanceof HTMLCanvasElement && grids.get(target);
  if (!grid) return undefined;
  const side = grid.pitch / devicePixelRatio;
  const column = Math.max(0, Math.min(Math.floor(offsetX / side), grid.columns - 1));
  return { canvas: target, index: Math.max(0, Math.floor(offsetY / side)) * grid.columns + column };
}

/**
 * The next failing cluster, continuing in the following groups and then from the start.
 * @param {Cell} after
 */
function nextFailing(after) {
  const all = [...document.querySelectorAll("canvas")];
  const at = all.indexOf(after.canvas);
  for (const [step, canvas] of [...all.slice(at), ...all.slice(0, at + 1)].entries()) {
    const index = grids.get(canvas)?.states.indexOf(FAILING, step === 0 ? after.index + 1 : 0) ?? -1;
    if (index >= 0) return { canvas, index };
  }
  return after;
}

/** @param {boolean} inNewTab */
function openPicked(inNewTab) {
  if (picked) open(`/clusters/${encodeURIComponent(clusterName(picked))}`, inNewTab ? "_blank" : "_self");
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const canvas = event.target;
  const grid = canvas instanceof HTMLCanvasElement && grids.get(canvas);
  if (!grid || event.altKey || event.ctrlKey || event.metaKey) return;
  const index = picked?.canvas === canvas ? picked.index : 0;
  /** @type {Record<string, number | undefined>} */
  const steps = {
    ArrowLeft: -1, ArrowRight: 1, ArrowUp: -grid.columns, ArrowDown: grid.columns, Home: -Infinity, End: Infinity,
  };
  const step = steps[event.key];
  if (step !== undefined) {
    pick({ canvas, index: Math.max(0, Math.min(index + step, grid.states.length - 1)) });
  } else if (event.key.toLowerCase() === "n") {
    const next = nextFailing({ canvas, index });
    next.canvas.focus({ preventScroll: true });
    pick(next);
  } else if (event.key === "Enter") {
    openPicked(false);
  } else {
    return;
  }
  event.preventDefault();
  document.getElementById("cursor")?.scrollIntoView({ block: "nearest" });
}

export function handleMapInput() {
  let isTouch = false;
  document.addEventListener("pointerdown", (event) => (isTouch = event.pointerType === "touch"));
  document.addEventListener("pointermove", (event) => {
    const cell = cellAt(event);
    if (event.pointerType !== "touch" && (cell || document.activeElement !== picked?.canvas)) pick(cell);
  });
  document.addEventListener("click", (event) => {
    const cell = cellAt(event);
    // A finger cannot hover, so its first tap only names the cluster. A tap on the cell or its name then opens it.
    const isTooltip = event.target === document.getElementById("tooltip");
    const isPicked = cell?.canvas === picked?.canvas && cell?.index === picked?.index;
    if (!isTooltip) pick(cell);
    if (isTooltip || !isTouch || isPicked) openPicked(event.ctrlKey || event.metaKey);
  });
  document.addEventListener("focusin", ({ target }) => {
    if (!(target instanceof HTMLElement && target.matches(":focus-visible"))) return;
    pick(target instanceof HTMLCanvasElement ? { canvas: target, index: 0 } : undefined);
  });
  document.addEventListener("keydown", (event) => (event.key === "Escape" ? pick(undefined) : onKey(event)));
  document.addEventListener("themechange", drawMap);
  addEventListener("resize", drawMap);
}
