// Keeps the page up to date, and adds keys. Every page works without it.

const INTERVAL_MS = 2000;
const PATIENCE_MS = 30000;
// A page that is slow to make is asked for less often: the pause is so many times as long as it took.
const REST = 4;

const main = document.querySelector("main");
const live = document.querySelector("#live");
const offline = document.querySelector("#offline");
let isPaused = false;
let updated = new Date();

// Changes only what differs, so that focus, scrolling and what is being typed stay.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(fresh);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const before = [...old.childNodes];
  const after = [...fresh.childNodes];
  after.forEach((child, at) => (before[at] ? patch(before[at], child) : old.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

// Text that is selected is about to be copied.
const isWanted = () => !isPaused && !document.hidden && getSelection().isCollapsed;

function showState() {
  live.textContent = live.dataset.state = offline.textContent ? "Offline" : isWanted() ? "Live" : "Paused";
}

async function refresh() {
  let pause = INTERVAL_MS;
  if (isWanted()) {
    try {
      const began = performance.now();
      const response = await fetch(location.href, { signal: AbortSignal.timeout(PATIENCE_MS) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const fresh = page.querySelector("main#main");
      if (!fresh) throw new Error("not a page of the console");
      if (isWanted()) {
        patch(main, fresh);
        updated = new Date();
      }
      offline.textContent = "";
      pause = Math.min(Math.max(pause, REST * (performance.now() - began)), PATIENCE_MS);
    } catch {
      offline.textContent ||= `The server does not answer. This page is from ${updated.toLocaleTimeString()}.`;
    }
  }
  showState();
  setTimeout(refresh, pause);
}

function moveToRow(step) {
  const rows = [...main.querySelectorAll("tbody tr, li")].filter((row) => row.querySelector("a[href]"));
  const at = rows.findIndex((row) => row.contains(document.activeElement));
  rows[Math.max(at + step, 0)]?.querySelector("a[href]").focus();
}

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.matches("input, textarea, select")) {
    if (event.key === "Escape") event.target.blur();
    return;
  }
  // No stray key leads away from what was typed.
  if (main.querySelector("textarea")) return;
  const target = document.querySelector(`[data-key="${CSS.escape(event.key)}"]`);
  if (event.key === "j" || event.key === "k") moveToRow(event.key === "j" ? 1 : -1);
  else if (target?.matches("input")) target.focus();
  else if (target) target.click();
  else return;
  event.preventDefault();
});

if (live) {
  live.hidden = false;
  live.addEventListener("click", () => {
    isPaused = !isPaused;
    showState();
  });
  showState();
  setTimeout(refresh, INTERVAL_MS);
}
