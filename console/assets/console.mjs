// Keeps the live parts of a page current, and reports when that fails.

import { enableActions, element, loadPage, showLocalTimes } from "./actions.mjs";
import { enableRecords } from "./records.mjs";

const REFRESH_MS = 2500;
const TYPING_MS = 200;
let refreshes = 0;

/**
 * Replaces a part with its new version. What was open stays open, and the focus stays where it was.
 * @param {Element} part
 * @param {Element} next
 */
function replace(part, next) {
  const controls = "a, button, summary";
  const focused = [...part.querySelectorAll(controls)].findIndex((it) => it === document.activeElement);
  const wasOpen = [...part.querySelectorAll("details")].map((it) => it.open);
  next.querySelectorAll("details").forEach((it, index) => (it.open = wasOpen[index] ?? false));
  if (part.isEqualNode(next)) return;
  part.replaceWith(next);
  const control = next.querySelectorAll(controls)[focused];
  if (control instanceof HTMLElement || control instanceof SVGElement) control.focus({ preventScroll: true });
}

/** Fetches this page again, and replaces its live parts. */
async function refresh() {
  const number = ++refreshes;
  const { page, problem } = await loadPage(location.href);
  if (number !== refreshes) return;
  if (page && document.querySelector("[data-retry]")) return location.reload();
  const banner = element("offline");
  if (banner && !document.querySelector("[data-retry]")) {
    const text = page ? "" : `This page is not current. ${problem}`;
    if (banner.textContent !== text) banner.textContent = text;
    banner.hidden = Boolean(page);
  }
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = page?.getElementById(part.id);
    if (next) replace(part, next);
  }
}

/** Refreshes unless nobody looks, or the user is selecting text or answering a question. */
async function keepCurrent() {
  const isBusy = document.hidden || getSelection()?.type === "Range" || document.querySelector("dialog[open]");
  if (!isBusy) await refresh();
  setTimeout(keepCurrent, REFRESH_MS);
}

/** @param {HTMLInputElement} input */
function enableSearch(input) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  input.form?.addEventListener("submit", (event) => event.preventDefault());
  input.addEventListener("input", () => {
    const url = new URL(location.href);
    url.searchParams.set("q", input.value);
    url.searchParams.delete("page");
    history.replaceState(null, "", url);
    clearTimeout(timer);
    timer = setTimeout(refresh, TYPING_MS);
  });
}

function enableTheme() {
  const root = document.documentElement;
  root.dataset.theme = localStorage.getItem("theme") ?? "";
  element("theme")?.addEventListener("click", () => {
    const current = root.dataset.theme || (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
    root.dataset.theme = current === "dark" ? "light" : "dark";
    localStorage.setItem("theme", root.dataset.theme);
  });
}

// The login page forgets the previous user's results.
if (document.querySelector("main.bare")) sessionStorage.clear();
showLocalTimes(document);
enableTheme();
enableActions();
enableRecords();
const search = document.querySelector("[data-search] input");
if (search instanceof HTMLInputElement) enableSearch(search);
if (document.querySelector("[data-pending]")) setTimeout(keepCurrent);
else if (document.querySelector('[data-live=""], [data-retry]')) setTimeout(keepCurrent, REFRESH_MS);
