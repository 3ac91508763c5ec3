// Requests to the console: loading a page, and posting the forms that change something.
//
// All HTML that is inserted here was rendered and escaped by the server. Everything else is set as text.

const TOAST_MS = 8000;
const UNREACHABLE = "The console does not respond.";

/** @param {string} id */
export function element(id) {
  return document.getElementById(id);
}

export function logInAgain() {
  location.assign(`/login?${new URLSearchParams({ next: location.pathname + location.search })}`);
}

/**
 * @param {string} url
 * @returns {Promise<{page?: Document, problem?: string}>}
 */
export async function loadPage(url) {
  try {
    const response = await fetch(url);
    if (response.redirected && new URL(response.url).pathname === "/login") {
      logInAgain();
      return { problem: "Your login has expired." };
    }
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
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
  /** @type {{message?: string, hint?: string, done?: string, next?: string, ask?: string, report?: string}} */
  const outcome = await response.json();
  const [question, result] = [element("question"), form.querySelector("[data-result]")];
  result?.replaceChildren();
  if (outcome.done) {
    sessionStorage.setItem("done", outcome.done);
    if (outcome.next) location.assign(outcome.next);
    else location.reload();
  } else if (outcome.ask && question instanceof HTMLDialogElement) {
    question.innerHTML = outcome.ask;
    question.showModal();
  } else if (outcome.report && result) {
    result.innerHTML = outcome.report;
  } else {
    showError(form, [outcome.message, outcome.hint].filter(Boolean).join("; "));
  }
}

export function enableActions() {
  toast(sessionStorage.getItem("done") ?? "");
  sessionStorage.removeItem("done");
  document.addEventListener("click", ({ target }) => {
    if (!(target instanceof HTMLElement)) return;
    const dialog = element(target.dataset.opens ?? "");
    if (dialog instanceof HTMLDialogElement) dialog.showModal();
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
