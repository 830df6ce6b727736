// Auto-refresh and keyboard shortcuts. Every page also works without this script.

const INTERVAL_MS = 2000;
const TIMEOUT_MS = 30000;
// Slow pages are refreshed less often: the delay is at least this multiple of the last request's duration.
const BACKOFF_FACTOR = 4;

const main = document.querySelector("main");
const live = document.querySelector("#live");
const offline = document.querySelector("#offline");
let isPaused = false;
let updated = new Date();

// Updates only the DOM nodes that differ, which preserves focus, scroll position and typed input.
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

// Refreshing pauses while text is selected, so that the user can copy it.
const shouldRefresh = () => !isPaused && !document.hidden && getSelection().isCollapsed;

function showState() {
  live.textContent = live.dataset.state = offline.textContent ? "Offline" : shouldRefresh() ? "Live" : "Paused";
}

async function refresh() {
  let pause = INTERVAL_MS;
  if (shouldRefresh()) {
    try {
      const began = performance.now();
      const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      const fresh = page.querySelector("main#main");
      if (!fresh) throw new Error("not a page of the console");
      if (shouldRefresh()) {
        patch(main, fresh);
        updated = new Date();
      }
      offline.textContent = "";
      pause = Math.min(Math.max(pause, BACKOFF_FACTOR * (performance.now() - began)), TIMEOUT_MS);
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
  // Disable shortcuts on edit forms, so that a stray key cannot navigate away and lose the input.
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
