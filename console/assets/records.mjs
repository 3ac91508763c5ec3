// The records page: continues a search step by step, and follows a topic live.

import { element, loadPage, logInAgain } from "./actions.mjs";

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
 * A search runs until it has found a page of records, and can be stopped and resumed.
 * @param {HTMLElement} button
 * @param {Element} rows
 * @returns {() => void} A function that stops it.
 */
function enableSearch(button, rows) {
  const pageSize = Number(element("progress")?.dataset.page);
  const next = () => element("progress")?.dataset.next;
  let wanted = pageSize;
  // Each run has a number, so that the response to a stopped one is ignored.
  let [current, isRunning] = [0, false];

  /** @param {string} [problem] */
  function stop(problem) {
    [current, isRunning] = [current + 1, false];
    const count = rows.children.length;
    setStatus(problem ?? (count === 0 && !next() ? "No record matches." : `Found ${count}${next() ? " so far" : ""}.`));
    button.hidden = !next();
    button.textContent = count >= wanted ? "Find more" : "Resume";
  }

  async function run() {
    const number = ++current;
    if (rows.children.length >= wanted && button.textContent) wanted += pageSize;
    [isRunning, button.hidden, button.textContent] = [true, false, "Stop"];
    while (next() && rows.children.length < wanted) {
      const { page, problem } = await loadPage(`${next()}&limit=${wanted - rows.children.length}`);
      if (number !== current) return;
      const progress = page?.getElementById("progress");
      if (!page || !progress) return stop(problem ?? page?.querySelector("#results .notice")?.textContent ?? "");
      rows.append(...(rowsOf(page)?.children ?? []));
      element("progress")?.replaceWith(progress);
    }
    stop();
  }

  button.addEventListener("click", () => (isRunning ? stop() : run()));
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
    on("records", (html) => {
      document.querySelector("#results .empty")?.remove();
      rows.insertAdjacentHTML("afterbegin", html);
      while (rows.children.length > LIVE_ROWS_MAX) rows.lastElementChild?.remove();
      setStatus(`Live. The newest ${LIVE_ROWS_MAX} records are kept here.`);
    });
    opened.addEventListener("error", async () => {
      opened.close();
      // The page tells the cause, and leads to the login if that has expired.
      const { problem } = await loadPage(`/ui/topic?${new URLSearchParams({ name: url.searchParams.get("topic") ?? "" })}`);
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
  const [rows, resume, follow] = [rowsOf(document), element("resume"), element("follow")];
  if (!rows || !follow) return;
  const stopSearch = resume && enableSearch(resume, rows);
  enableLive(follow, rows, () => {
    // A search lists the oldest record first, and the live view the newest.
    if (!stopSearch || !resume?.isConnected) return;
    stopSearch();
    [resume, element("progress")].forEach((it) => it?.remove());
    rows.replaceChildren();
  });
}
