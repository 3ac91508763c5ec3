// Requests to the console: loading a page, and posting the forms that change something.
//
// All HTML that is inserted here was rendered and escaped by the server. Everything else is set as text.

const TOAST_MS = 8000;
const UNREACHABLE = "The console does not respond.";

/** The path of the console's public URL, with its final slash. */
export const BASE = new URL("..", import.meta.url).pathname;

/** @param {string} id */
export function element(id) {
  return document.getElementById(id);
}

/**
 * Formats a time with this computer's offset from UTC, so that it can be pasted into a search.
 * @param {Date} date
 */
export function localTime(date) {
  const minutes = -date.getTimezoneOffset();
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  const text = new Date(date.getTime() + minutes * 60_000).toISOString().replace("T", " ");
  return minutes === 0 ? text : text.replace("Z", (minutes < 0 ? "-" : "+") + offset);
}

/** @param {ParentNode} parent */
export function showLocalTimes(parent) {
  for (const time of parent.querySelectorAll("time")) time.textContent = localTime(new Date(time.dateTime));
}

export function logInAgain() {
  location.assign(`${BASE}login?${new URLSearchParams({ next: location.pathname + location.search })}`);
}

/**
 * @param {string} url
 * @param {RequestInit} [options]
 * @returns {Promise<{page?: Document, problem?: string}>}
 */
export async function loadPage(url, options) {
  try {
    const response = await fetch(url, options);
    if (response.redirected && new URL(response.url).pathname === `${BASE}login`) {
      logInAgain();
      return { problem: "Your login has expired." };
    }
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    showLocalTimes(page);
    if (response.ok) return { page };
    const parts = [page.querySelector("h1"), page.querySelector("#problem .sentence")];
    return { problem: parts.flatMap((it) => it?.textContent ?? []).join(": ") || UNREACHABLE };
  } catch {
    return { problem: UNREACHABLE };
  }
}

/** @param {string} text */
function toast(text) {
  const box = element("toast");
  box?.replaceChildren(text);
  setTimeout(() => box?.textContent === text && box.replaceChildren(), TOAST_MS);
}

/**
 * Shows an error in its form, which keeps the input.
 * @param {HTMLFormElement} form
 * @param {string} text
 */
function showError(form, text) {
  const result = form.querySelector("[data-result]");
  if (!result) return toast(text);
  const notice = Object.assign(document.createElement("p"), { className: "notice bad sentence", role: "alert" });
  notice.textContent = text;
  result.replaceChildren(notice);
}

/**
 * @param {HTMLFormElement} form
 * @param {string} url
 */
async function post(form, url) {
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  const response = await fetch(url, { method: "POST", body });
  if (response.status === 401) return logInAgain();
  /** @type {{message?: string, hint?: string, done?: string, notice?: string, next?: string, ask?: string, report?: string}} */
  const outcome = await response.json();
  const [question, result] = [element("question"), form.querySelector("[data-result]")];
  result?.replaceChildren();
  if (outcome.done) {
    sessionStorage.setItem("done", outcome.done);
    if (outcome.next) location.assign(outcome.next);
    else location.reload();
  } else if (outcome.notice) {
    form.closest("dialog")?.close();
    toast(outcome.notice);
  } else if (outcome.ask && question instanceof HTMLDialogElement) {
    question.innerHTML = outcome.ask;
    showLocalTimes(question);
    question.close();
    question.showModal();
  } else if (outcome.report && result) {
    result.innerHTML = outcome.report;
  } else {
    showError(form, [outcome.message, outcome.hint].filter(Boolean).join("; "));
  }
}

/** @param {Element | null | undefined} source */
async function copy(source) {
  if (!source) return;
  try {
    await navigator.clipboard.writeText(source.textContent ?? "");
    toast("Copied");
  } catch {
    // A page without TLS has no access to the clipboard.
    getSelection()?.selectAllChildren(source);
    toast("Selected. Copy it with the keyboard.");
  }
}

export function enableActions() {
  toast(sessionStorage.getItem("done") ?? "");
  sessionStorage.removeItem("done");
  document.addEventListener("click", ({ target }) => {
    if (!(target instanceof HTMLElement)) return;
    const dialog = element(target.dataset.opens ?? "");
    if (dialog instanceof HTMLDialogElement) dialog.showModal();
    if (target.hasAttribute("data-copies")) copy(target.parentElement?.nextElementSibling);
    if (target.hasAttribute("data-closes")) target.closest("dialog")?.close();
  });
  document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (!(form instanceof HTMLFormElement) || !form.hasAttribute("data-action")) return;
    event.preventDefault();
    if (form.ariaBusy === "true") return;
    form.ariaBusy = "true";
    try {
      await post(form, event.submitter?.getAttribute("formaction") ?? form.getAttribute("action") ?? "");
    } catch {
      showError(form, `${UNREACHABLE} The change may or may not have been made.`);
    }
    form.ariaBusy = "false";
  });
}
