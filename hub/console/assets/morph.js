// Changes an element to match newer markup. Nodes are kept where possible, and with them focus, scroll positions, text
// selections, open <details> and whatever the user has typed.

/**
 * Nodes correspond if their keys are equal; among those, by their order.
 * @param {Node} node
 */
function key(node) {
  return node instanceof Element ? `${node.nodeName} ${node.id} ${node.getAttribute("data-key")}` : node.nodeName;
}

/**
 * Whether an attribute belongs to the user or to the script, and not to the server.
 * @param {Element} element
 * @param {string} name
 */
function isLocal(element, name) {
  if (element instanceof HTMLCanvasElement) return name === "width" || name === "height";
  return element instanceof HTMLDetailsElement && name === "open";
}

/**
 * @param {Node} old
 * @param {Node} next has the same key, and may lose its children
 */
export function morph(old, next) {
  if (!(old instanceof Element && next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
    return;
  }
  if (old.hasAttribute("data-keep")) return;
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name) && !isLocal(old, name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value && !isLocal(old, name)) old.setAttribute(name, value);
  }

  /** @type {Map<string, Node[]>} */
  const unused = new Map();
  for (const child of old.childNodes) {
    const same = unused.get(key(child));
    if (same) same.push(child);
    else unused.set(key(child), [child]);
  }
  const children = [...next.childNodes].map((child) => {
    const kept = unused.get(key(child))?.shift();
    if (kept) morph(kept, child);
    return kept ?? child;
  });
  setChildren(old, children);
}

/**
 * Moves only the nodes that are out of place.
 * @param {Element} parent
 * @param {Node[]} children
 */
export function setChildren(parent, children) {
  const wanted = new Set(children);
  for (const child of [...parent.childNodes]) {
    if (!wanted.has(child)) child.remove();
  }
  let position = parent.firstChild;
  for (const child of children) {
    if (child === position) position = position.nextSibling;
    else parent.insertBefore(child, position);
  }
}
