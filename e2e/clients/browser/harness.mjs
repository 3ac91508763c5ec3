// Drives the console in headless Chromium. Every page is watched for errors and foreign requests.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import axe from "axe-core";
import { chromium } from "playwright-core";

export const origin = process.env.CONSOLE_URL;

/** Runs the command line as an administrator, and returns its output. */
export function klamm(words, input) {
  const all = [...(Array.isArray(words) ? words : words.split(" ")), "-b", process.env.ADMIN_BOOTSTRAP];
  return execFileSync(process.env.KLAMM_BIN, all, { input, encoding: "utf8", maxBuffer: 1 << 28 });
}

export async function withBrowser(scenario) {
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
  const args = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server"];
  const browser = await chromium.launch({ executablePath, args });
  const faults = [];
  const newPage = async (options) => {
    const page = await (await browser.newContext({ viewport: { width: 1024, height: 768 }, ...options })).newPage();
    page.setDefaultTimeout(90_000);
    page.on("pageerror", (error) => faults.push(`script error: ${error.message}`));
    page.on("dialog", (dialog) => faults.push(`a script ran: ${dialog.message()}`));
    page.on("console", (message) => /Content Security Policy/.test(message.text()) && faults.push(message.text()));
    page.on("request", (request) => {
      const allowed = [origin, process.env.ISSUER_URL];
      if (!allowed.includes(new URL(request.url()).origin)) faults.push(`foreign request: ${request.url()}`);
    });
    return page;
  };
  try {
    await scenario(newPage);
    assert.deepEqual(faults, []);
  } finally {
    await browser.close();
  }
}

/** Checks accessibility in both color schemes, and that the page fits its width. */
export async function audit(page) {
  await page.evaluate(axe.source);
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => globalThis.axe.run());
    const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
    assert.deepEqual(serious.map((it) => `${it.id}: ${it.nodes[0].html}`), [], `${page.url()} ${colorScheme}`);
  }
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${page.url()} is too wide`);
}

export function click(page, name) {
  return page.getByRole("button", { name, exact: true }).last().click();
}

export function see(page, text) {
  return page.getByText(text).filter({ visible: true }).first().waitFor();
}

export async function logIn(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await click(page, "Log in");
}
