// What the browser of the tests runs in a page. Each call gets a fresh copy of these functions.

const all = selector => [...document.querySelectorAll(selector)];
const squeeze = text => (text ?? "").replace(/\s+/g, " ").trim();
const usable = e => e.checkVisibility({visibilityProperty: true}) && !e.matches(":disabled") && !e.closest("[inert]");
const describe = e => squeeze(e.outerHTML).slice(0, 160);

// labelText is what a label says, without the field that it may wrap.
function labelText(label) {
  const parts = [...label.childNodes].filter(n => n !== label.control && n.nodeType !== Node.COMMENT_NODE);
  return parts.map(n => n.textContent).join("");
}

function names(e) {
  const own = e.matches("input[type=submit], input[type=button], input[type=reset]") ? e.value : e.matches("select") ? "" : e.innerText;
  const labels = [...e.labels ?? []].flatMap(label => [label.innerText, labelText(label)]);
  return [own, e.getAttribute("aria-label"), ...labels].map(squeeze).filter(Boolean);
}

// find is the one usable element of that name.
function find(selector, name) {
  const candidates = all(selector).filter(usable);
  const found = candidates.filter(e => names(e).includes(squeeze(name)));
  if (found.length === 0) throw "there is none among " + JSON.stringify(candidates.map(e => names(e)[0] ?? ""));
  if (found.length > 1 && !found.every(e => e.href && e.href === found[0].href)) throw "there are several: " + found.map(describe).join(", ");
  return found[0];
}

// aim scrolls to what is to be clicked, and returns a point where the mouse hits it.
function aim(name) {
  const e = find("a[href], button, summary, [role=button], input:is([type=submit], [type=button], [type=reset], [type=checkbox], [type=radio])", name);
  e.scrollIntoView({block: "center", inline: "center", behavior: "instant"});
  for (const box of e.getClientRects()) {
    const x = box.left + box.width / 2, y = box.top + box.height / 2;
    if (e.contains(document.elementFromPoint(x, y))) return {x, y};
  }
  throw "it is covered, or outside the window";
}

// enter focuses a field and selects what it holds. For a select it counts the steps to the option.
function enter(name, value) {
  const e = find("input:not([type=checkbox], [type=radio], [type=submit], [readonly]), textarea:not([readonly]), select", name);
  e.focus();
  if (!e.matches("select")) {
    e.select();
    return {};
  }
  const options = [...e.options].filter(o => o.selected || !o.matches(":disabled, [hidden]"));
  let wanted = options.findIndex(o => o.text === value);
  if (wanted < 0) wanted = options.findIndex(o => o.value === value);
  if (wanted < 0) throw "there is no such option among " + JSON.stringify(options.map(o => o.text));
  return {select: true, steps: wanted - options.findIndex(o => o.selected)};
}

// violations is what axe-core finds. Without preload it asks the server for nothing.
async function violations() {
  const runOnly = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
  const result = await axe.run(document, {runOnly, preload: false, resultTypes: ["violations"]});
  return result.violations.flatMap(v => v.nodes.map(n => `${v.id}: ${v.help}: ${squeeze(n.html)}: ${squeeze(n.failureSummary)}`));
}

function overflow() {
  const {scrollWidth, clientWidth} = document.scrollingElement;
  if (scrollWidth <= clientWidth) return [];
  const wide = all("body *").findLast(e => e.getBoundingClientRect().right + scrollX > clientWidth + 1);
  return [`horizontal-scroll: the page is ${scrollWidth} wide in a window of ${clientWidth}${wide ? ": " + describe(wide) : ""}`];
}

// focusTop makes the next Tab go to the first control.
function focusTop() {
  document.body.tabIndex = -1;
  document.body.focus({preventScroll: true});
  document.body.removeAttribute("tabindex");
}

// beginWalk notes the controls that Tab must reach, and returns how many they are.
function beginWalk() {
  const controls = all("a[href], button, summary, input, select, textarea, [role=button], [role=link], [tabindex]:not([tabindex^='-'])");
  globalThis.walk = {left: new Set(controls.filter(usable)), findings: [], focus: document.activeElement, x: scrollX, y: scrollY};
  walk.observer = new MutationObserver(() => { walk.updated = true; });
  walk.observer.observe(document, {childList: true, characterData: true, subtree: true});
  focusTop();
  return walk.left.size;
}

// step looks at the control that Tab has reached, and returns how many are left.
function step() {
  const e = document.activeElement;
  if (!walk.left.delete(e)) return walk.left.size;
  if (e.type === "radio" && e.name) { // Arrows, not Tab, move within a group.
    for (const other of walk.left) if (other.name === e.name && other.form === e.form) walk.left.delete(other);
  }
  const style = getComputedStyle(e), box = e.getBoundingClientRect();
  const outlined = style.outlineStyle !== "none" && parseFloat(style.outlineWidth) > 0 && !/^rgba\(.*, 0\)$/.test(style.outlineColor);
  const inside = box.width > 1 && box.height > 1 && box.right > 0 && box.bottom > 0 && box.left < innerWidth && box.top < innerHeight;
  if (!outlined || !inside || !e.checkVisibility({opacityProperty: true})) walk.findings.push("focus-outline: the focus does not show: " + describe(e));
  return walk.left.size;
}

// endWalk puts focus and scrolling back, and returns the findings and whether the page's content changed during the walk.
function endWalk() {
  walk.observer.disconnect();
  if (walk.focus === document.body) focusTop(); else walk.focus.focus();
  scrollTo({left: walk.x, top: walk.y, behavior: "instant"});
  const missed = [...walk.left].map(e => "tab-reach: Tab does not reach: " + describe(e));
  return {findings: [...walk.findings, ...missed], updated: walk.updated};
}
