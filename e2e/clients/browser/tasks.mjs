// What people come to the console for, and every page with markup in all names and records.

import assert from "node:assert/strict";
import { audit, click, klamm, origin, see, withBrowser } from "./harness.mjs";

const MARKUP = `"'><img src=x onerror=alert(1)><b>&amp;`;
const ORDERS = 1_000_000;

function schema(...fields) {
  return JSON.stringify({ type: "record", name: "Payment", doc: MARKUP, fields: [{ name: "id", type: "long" }, ...fields] });
}

async function findOrder(page) {
  const line = (_, index) => `order-${index}:{"id":${2n ** 53n + BigInt(index)},"total":${index % 500}}\n`;
  klamm("topic create orders -p 3");
  klamm("produce orders -K :", Array.from({ length: ORDERS }, line).join(""));
  await page.goto(`${origin}/ui/topics`);
  await page.getByRole("link", { name: "Records of orders" }).click();
  const id = 2n ** 53n + 876_543n;
  await page.getByLabel("Filter", { exact: true }).fill(`value.id = ${id}`);
  await click(page, "Search");
  await see(page, "Searched 1,000,000 of 1,000,000 offsets");
  await see(page, "Found 1.");
  await audit(page);
  await page.locator("#results tbody a").click();
  await see(page, `"id": ${id},`);
  await see(page, "order-876543");

  await page.goto(`${origin}/ui/records?topic=orders&where=value.total%3D7`);
  await click(page, "Find more");
  await see(page, "Found 100 so far");
  const keys = await page.locator("td.key").allTextContents();
  assert.equal(new Set(keys).size, 100);
  assert.equal(klamm(["consume", "orders", "-e", "--where", `value.id = ${id}`, "-f", "%k"]), "order-876543");
}

async function resetGroup(page) {
  klamm("consume orders -g shop -c 1000");
  await page.goto(`${origin}/ui/groups`);
  await page.getByRole("link", { name: "shop" }).click();
  await click(page, "Reset offsets");
  await page.getByLabel("To", { exact: true }).fill("soon");
  await click(page, "Preview");
  await see(page, "expected beginning, end");
  await page.getByLabel("To", { exact: true }).fill("-10");
  await click(page, "Preview");
  await see(page, "will skip 998,970 records");
  await audit(page);
  await click(page, "Reset the offsets");
  await see(page, "Reset 3 partitions");
  assert.equal(klamm("consume orders -g shop -e").trim().split("\n").length, 30);
}

async function redrive(page) {
  klamm("topic create jobs -p 1");
  klamm("topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true");
  klamm("group alter workers -c errors.deadletterqueue.topic.name=dlq.jobs -c errors.deadletterqueue.copy.record.enable=true");
  klamm("produce jobs", `${MARKUP}\n`);
  klamm(["consume", "jobs", "-g", "workers", "--queue", "--from", "beginning", "-c", "1", "--exec", "exit 65"]);
  await page.goto(`${origin}/ui/group?id=workers`);
  await see(page, "jobs-0 at 0");
  await click(page, "Redrive to jobs");
  await see(page, "This appends 1 record");
  await click(page, "Send them back");
  await see(page, "Sent 1 record to jobs");
  assert.equal(klamm("consume jobs -e"), `${MARKUP}\n${MARKUP}\n`);
}

async function evolveSchema(page) {
  klamm("schema register payments-value - --type avro", schema());
  await page.goto(`${origin}/ui/schemas`);
  await page.getByRole("link", { name: "payments-value" }).click();
  await click(page, "Add a version");
  await page.locator("textarea").fill(schema({ name: "note", type: "string" }));
  await click(page, "Check compatibility");
  await see(page, "Not compatible");
  await audit(page);
  await page.locator("textarea").fill(schema({ name: "note", type: "string", default: "" }));
  await click(page, "Register");
  await see(page, "Registered as version 2");
  assert.match((await page.locator("ins").allTextContents()).join(""), /"name": "note"/);
}

async function produceAndFollow(page) {
  await page.goto(`${origin}/ui/topics`);
  await click(page, "Create a topic");
  await page.getByLabel("Name").fill("payments");
  await click(page, "Create");
  await page.getByRole("link", { name: "Records of payments" }).click();
  await click(page, "Produce");
  await page.getByLabel("Key", { exact: true }).fill(MARKUP);
  await page.locator("textarea[name=value]").fill(JSON.stringify({ id: 1, note: MARKUP }));
  await page.getByLabel("Headers").fill(`<b>=${MARKUP}`);
  await page.getByLabel("Encode the JSON").check();
  await click(page, "Send");
  await see(page, "schema 2");
  await click(page, "Follow live");
  await see(page, "Waiting for new records");
  klamm("produce payments", `live ${MARKUP}\n`);
  await see(page, `live ${MARKUP}`);
  assert.equal(await page.locator("main img, main b").count(), 0);
}

async function showMarkupAsText(page) {
  klamm(["consume", "payments", "-g", MARKUP, "-c", "1"]);
  klamm(["schema", "register", MARKUP, "-", "--type", "avro"], schema());
  klamm(["user", "create", MARKUP, "--generate"]);
  klamm(["acl", "add", "--user", MARKUP, "--group", MARKUP, "--operation", "Read"]);
  klamm(["quota", "set", "--client-id", MARKUP, "--producer-byte-rate", "1000"]);
  const name = encodeURIComponent(MARKUP);
  const withMarkup = ["groups", `group?id=${name}`, "group?id=workers", "topic?name=payments", "records?topic=payments"];
  withMarkup.push("record?topic=payments&partition=0&offset=0", "schemas", `schema?subject=${name}`, "users", "acls", "quotas");
  withMarkup.push("flow", `group?id=missing${name}`);
  for (const path of [...withMarkup, "overview", "topics", "transactions", "mirrors", `topics?q=${name}`]) {
    await page.goto(`${origin}/ui/${path}`);
    assert.equal((await page.locator("main").textContent()).includes(MARKUP), withMarkup.includes(path), path);
    assert.equal(await page.locator("main img, main b").count(), 0, path);
    await audit(page);
  }
}

async function deleteTopic(page) {
  await page.goto(`${origin}/ui/topic?name=payments`);
  await page.getByRole("button", { name: "Delete", exact: true }).focus();
  await page.keyboard.press("Enter");
  await see(page, "This destroys all records of payments");
  assert.match(klamm("topic list"), /payments/);
  await page.getByLabel("Type the topic's name to confirm").fill("payments");
  await click(page, "Delete the topic");
  await see(page, "Deleted payments");
  assert.doesNotMatch(klamm("topic list"), /payments/);
}

await withBrowser(async (newPage) => {
  const page = await newPage();
  for (const task of [findOrder, resetGroup, redrive, evolveSchema, produceAndFollow, showMarkupAsText, deleteTopic]) {
    await task(page);
  }
});
