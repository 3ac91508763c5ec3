// The records page: continues a search step by step, opens records in place, and follows a topic live.

import { BASE, element, loadPage, localTime, logInAgain, showLocalTimes } from "./actions.mjs";

const LIVE_ROWS_MAX = 200;
const RECONNECT_MS = 2000;

/** @param {ParentNode} page */
function rowsOf(page) {
  return page.querySelector("#results tbody");
}

/** @param {string} text */
function setStatus(text) {
  element("status")?.replaceChildren(text);
}

/**
 * Shows what a step has left out, together with the earlier steps.
 * @param {ParentNode} notices
 */
function addGaps(notices) {
  for (const notice of notices.querySelectorAll("[data-reason]")) {
    const earlier = document.querySelector(`#gaps [data-reason="${notice.getAttribute("data-reason")}"]`);
    if (earlier?.hasAttribute("data-adds")) {
      const total = Number(earlier.getAttribute("data-adds")) + Number(notice.getAttribute("data-adds"));
      earlier.setAttribute("data-adds", String(total));
      earlier.querySelector("strong")?.replaceChildren(total.toLocaleString("en"));
    } else {
      earlier?.remove();
      element("gaps")?.append(notice);
    }
  }
}

/** @param {HTMLTableRowElement} row */
async function toggleRecord(row) {
  const button = row.querySelector("button");
  if (!button) return;
  button.ariaExpanded = String(button.ariaExpanded !== "true");
  if (button.ariaExpanded === "false") return row.nextElementSibling?.closest(".opened")?.remove();
  const opened = Object.assign(document.createElement("tr"), { className: "opened" });
  const cell = Object.assign(opened.insertCell(), { colSpan: row.cells.length, textContent: "Loading" });
  row.after(opened);
  const { page, problem } = await loadPage(row.querySelector("a")?.href ?? "");
  cell.replaceChildren(page?.querySelector("[data-record]") ?? problem ?? "");
}

/**
 * Brings back the results when the user returns from another page.
 * @param {HTMLElement} results
 */
function keepResults(results) {
  const key = `results ${location.href}`;
  const [navigation] = performance.getEntriesByType("navigation");
  const saved = sessionStorage.getItem(key);
  if (saved && navigation instanceof PerformanceNavigationTiming && navigation.type === "back_forward") {
    const { html, top } = JSON.parse(saved);
    results.innerHTML = html;
    scrollTo(0, top);
  }
  addEventListener("pagehide", () => {
    sessionStorage.removeItem(key);
    if (!element("progress")) return;
    try {
      sessionStorage.setItem(key, JSON.stringify({ html: results.innerHTML, top: scrollY }));
    } catch {
      // The storage is full, so this search will start again.
      sessionStorage.clear();
    }
  });
}

/** @param {HTMLInputElement} picker */
function enablePicker(picker) {
  picker.addEventListener("change", () => {
    const field = picker.form?.elements.namedItem(picker.dataset.fills ?? "");
    if (field instanceof HTMLInputElement) field.value = picker.value && localTime(new Date(picker.value)).replace(":00.000", "");
  });
}

/**
 * A search runs until it has found a page of records, and can be stopped and resumed.
 * @param {HTMLElement} button
 * @param {Element} rows
 * @returns {() => void} A function that stops it.
 */
function enableSearch(button, rows) {
  const pageSize = Number(element("progress")?.dataset.page);
  const next = () => element("progress")?.dataset.next;
  const found = () => rows.querySelectorAll("tr.record").length;
  let wanted = pageSize;
  // Each run has a number, so that the response to a stopped one is ignored.
  let [current, isRunning] = [0, false];

  /** @param {string} [problem] */
  function stop(problem) {
    [current, isRunning] = [current + 1, false];
    const count = found();
    setStatus(problem ?? (count === 0 && !next() ? "No record matches." : `Found ${count}${next() ? " so far" : ""}.`));
    button.hidden = !next();
    button.textContent = count >= wanted ? "Find more" : "Resume";
  }

  async function run() {
    const number = ++current;
    [isRunning, button.hidden, button.textContent] = [true, false, "Stop"];
    while (next() && found() < wanted) {
      const body = new URLSearchParams(`${next()}&limit=${wanted - found()}`);
      const { page, problem } = await loadPage(location.pathname, { method: "POST", body });
      if (number !== current) return;
      const progress = page?.getElementById("progress");
      if (!page || !progress) return stop(problem ?? page?.querySelector("#results .notice")?.textContent ?? "");
      rows.append(...(rowsOf(page)?.children ?? []));
      addGaps(page);
      element("progress")?.replaceWith(progress);
    }
    stop();
  }

  button.addEventListener("click", () => {
    if (isRunning) return stop();
    if (found() >= wanted) wanted = found() + pageSize;
    run();
  });
  run();
  return stop;
}

/**
 * @param {HTMLElement} button
 * @param {Element} rows
 * @param {() => void} onStart
 */
function enableLive(button, rows, onStart) {
  const url = new URL(button.dataset.url ?? "", location.href);
  /** @type {EventSource | undefined} */
  let source;

  /** @param {string} status */
  function stop(status) {
    source?.close();
    [source, button.ariaPressed] = [undefined, "false"];
    setStatus(status);
  }

  function connect() {
    const opened = (source = new EventSource(url));
    /** @type {(name: string, handle: (data: any) => void) => void} */
    const on = (name, handle) =>
      opened.addEventListener(name, (event) => {
        url.searchParams.set("cursor", event.lastEventId);
        handle(JSON.parse(event.data));
      });
    on("position", () => setStatus("Waiting for new records"));
    on("interrupted", (problem) => setStatus(`The cluster does not respond: ${problem.message}`));
    on("failed", (problem) => (problem.error_code === 401 ? logInAgain() : stop(`Stopped: ${problem.message}`)));
    on("gaps", (html) => {
      document.querySelectorAll("#gaps > :not([data-adds])").forEach((it) => it.remove());
      addGaps(new DOMParser().parseFromString(html, "text/html"));
    });
    on("records", (html) => {
      rows.insertAdjacentHTML("afterbegin", html);
      showLocalTimes(rows);
      while (rows.children.length > LIVE_ROWS_MAX) rows.lastElementChild?.remove();
      setStatus(`Live. The newest ${LIVE_ROWS_MAX} records are kept here.`);
    });
    opened.addEventListener("error", async () => {
      opened.close();
      // The page tells the cause, and leads to the login if that has expired.
      const { problem } = await loadPage(`${BASE}ui/topic?${new URLSearchParams({ name: url.searchParams.get("topic") ?? "" })}`);
      if (source === opened) setStatus(`Reconnecting. ${problem ?? ""}`);
      setTimeout(() => source === opened && connect(), RECONNECT_MS);
    });
  }

  button.addEventListener("click", () => {
    if (source) return stop("Paused");
    onStart();
    button.ariaPressed = "true";
    connect();
  });
}

export function enableRecords() {
  const results = element("results");
  if (!results) return;
  keepResults(results);
  for (const input of document.querySelectorAll("input")) if (input.dataset.fills) enablePicker(input);
  const [rows, resume, follow] = [rowsOf(document), element("resume"), element("follow")];
  if (!rows || !resume || !follow) return;
  rows.addEventListener("click", ({ target }) => {
    if (!(target instanceof Element) || target.closest("a")) return;
    const row = target.closest("tr");
    if (row?.matches(".record") && (target.matches("button") || getSelection()?.type !== "Range")) toggleRecord(row);
  });
  const stopSearch = enableSearch(resume, rows);
  enableLive(follow, rows, () => {
    if (!resume.isConnected) return;
    stopSearch();
    [resume, element("progress"), ...document.querySelectorAll("#gaps > :not([data-adds])")].forEach((it) => it?.remove());
    // Without a cursor, the new records would not follow those that are listed.
    if (!follow.dataset.url?.includes("&cursor=")) rows.replaceChildren();
  });
}
