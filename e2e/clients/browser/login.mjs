// Logins with a password and with an identity provider, and what happens when one ends.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { json, text } from "node:stream/consumers";
import { audit, click, klamm, logIn, origin, see, withBrowser } from "./harness.mjs";

const FIRST_SECONDS = 12;
const issuer = process.env.ISSUER_URL;
const password = readFileSync(`${process.env.CREDENTIALS}/password`, "utf8");

/** A provider that has no login page, and checks the PKCE verifier. */
function startProvider() {
  let challenge;
  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, issuer);
    if (pathname === "/authorize") {
      challenge = searchParams.get("code_challenge");
      const query = new URLSearchParams({ code: "once", state: searchParams.get("state") });
      return response.writeHead(302, { location: `${searchParams.get("redirect_uri")}?${query}` }).end();
    }
    if (pathname !== "/token") {
      const endpoints = { authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`, end_session_endpoint: `${issuer}/end` };
      return response.end(JSON.stringify({ issuer, ...endpoints }));
    }
    const form = new URLSearchParams(await text(request));
    const isRenewal = form.get("refresh_token") === "again";
    const isValid = isRenewal || createHash("sha256").update(form.get("code_verifier")).digest("base64url") === challenge;
    const token = readFileSync(`${process.env.CREDENTIALS}/token`, "utf8");
    const tokens = { access_token: token, refresh_token: "again", expires_in: isRenewal ? 3600 : FIRST_SECONDS };
    response.writeHead(isValid ? 200 : 400).end(JSON.stringify(isValid ? tokens : {}));
  });
  return server.listen(new URL(issuer).port, "127.0.0.1").unref();
}

startProvider();
klamm("topic create orders -p 1");
klamm("acl add --user alice --topic orders --operation Read");
await withBrowser(async (newPage) => {
  const page = await newPage();
  await page.goto(`${origin}/ui/topics`);
  await logIn(page, "alice", "wrong");
  await see(page, "user name or password is wrong");
  await audit(page);
  await logIn(page, "alice", password);
  await page.getByRole("link", { name: "orders", exact: true }).waitFor();
  assert.equal(await page.evaluate(() => document.cookie), "");

  // A new password ends the session of the open page, which is shown again after the next login.
  const changed = klamm("user set-password alice --generate").split("\n")[0];
  await see(page, "Your login has expired");
  await logIn(page, "alice", changed);
  await page.waitForURL(`${origin}/ui/topics`);
  const [cookie] = await page.context().cookies();
  await click(page, "Log out");
  await page.waitForURL(`${origin}/login`);
  const reused = await fetch(`${origin}/topics`, { headers: { cookie: `${cookie.name}=${cookie.value}` } });
  assert.equal((await json(reused.body)).error_code, 401);

  await page.goto(`${origin}/login/callback?code=once&state=forged`);
  await see(page, "not started in this browser");
  await page.goto(`${origin}/login?next=//other.example`);
  await page.getByRole("link", { name: "Use single sign-on" }).click();
  await page.waitForURL(`${origin}/ui/overview`);
  await page.waitForTimeout(1000 * FIRST_SECONDS);
  await page.reload();
  assert.equal(await page.locator(".user").textContent(), "alice");
  await click(page, "Log out");
  await page.waitForURL(`${issuer}/end?client_id=console`);
  const expired = await fetch(`${origin}/logout`, { method: "POST" });
  assert.equal(expired.headers.get("refresh"), `0; url=${issuer}/end?client_id=console`);
});
