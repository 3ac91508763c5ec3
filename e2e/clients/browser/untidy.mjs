// Daily work on an untidy cluster, under a sub-path. With SCREENSHOTS set to a directory, every page is saved there.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { audit, click, klamm, logIn, origin, see, withBrowser } from "./harness.mjs";

const ui = `${origin}/tools/klamm/ui`;
const password = readFileSync(`${process.env.CREDENTIALS}/password`, "utf8");
const ORDERS = "shop.checkout.eu-central-1.order-lifecycle-events.v2";
const TRACE = `ConnectException: cannot write\n${"\tat org.example.sink.Task.put(Task.java:40)\n".repeat(30)}Caused by: SQLException: no table orders`;

function produce(topic, count, record) {
  klamm(`produce ${topic} --json`, Array.from({ length: count }, (_, index) => `${JSON.stringify(record(index))}\n`).join(""));
}

function fill() {
  const cities = ["Zürich", "東京", "Москва", "القاهرة", "São Paulo 🚚"];
  const escaped = (value) => JSON.stringify(value).replace(/[^ -~]/g, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);
  produce(ORDERS, 3000, (index) => ({
    keyBase64: Buffer.from((index + 5000).toString(16).padStart(16, "0"), "hex").toString("base64"),
    value: escaped({ order: `A-${10_000 + index}`, city: cities[index % 5], status: "failed", items: [{ sku: `x-${index % 97}`, price: 12.5 }] }),
    headers: { source: "web", trace: TRACE },
    timestamp: Date.now() - (3000 - index) * 1000,
  }));
  klamm("topic create shop.documents shop.logs shop.jobs connect-status -p 2");
  produce("shop.documents", 12, (index) => ({ key: `d${index}`, value: JSON.stringify({ pages: Array(2000).fill("lorem ipsum ".repeat(8)) }) }));
  produce("shop.logs", 20, (index) => ({ value: `\x1b[31mERROR\x1b[0m request ${index} failed` }));
  const statuses = [["connector-warehouse", { state: "RUNNING" }], ["task-warehouse-0", { state: "FAILED", trace: TRACE }]];
  produce("connect-status", 2, (index) => ({ key: `status-${statuses[index][0]}`, value: JSON.stringify(statuses[index][1]) }));
  klamm("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
  klamm("group create-queue shop.workers -t shop.jobs -c errors.deadletterqueue.topic.name=dlq.jobs -c errors.deadletterqueue.copy.record.enable=true");
  produce("shop.jobs", 9, (index) => ({ value: escaped({ invoice: index, city: cities[1] }) }));
  klamm(["consume", "shop.jobs", "-g", "shop.workers", "--queue", "-c", "3", "--exec", "exit 65"]);
  for (const length of [40, 41]) {
    const fields = Array.from({ length }, (_, index) => ({ name: `field${index}`, type: "string", default: "" }));
    klamm("schema register shop.typed-value - --type avro", JSON.stringify({ type: "record", name: "Order", fields }));
  }
}

async function look(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name.replace(/\W+/g, "-").slice(0, 40)}.png` });
  const targets = await page.locator("[href], [src], [action]").evaluateAll((all) => all.map((it) => it.getAttribute("href") ?? it.getAttribute("src") ?? it.getAttribute("action")));
  assert.deepEqual(targets.filter((it) => !/^(#|\/tools\/klamm\/)/.test(it)), [], name);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
}

async function search(page, text, result) {
  await page.getByLabel("Filter", { exact: true }).fill(text);
  await click(page, "Search");
  await page.waitForURL((url) => url.searchParams.get("where") === text);
  await see(page, result);
}

async function findAndResend(page) {
  await page.goto(`${ui}/records?topic=${ORDERS}`);
  assert.match(await page.locator("tr.record").first().textContent(), /\+09:00.*7999.*A-12999/);
  await search(page, " a-11231 ", "Found 1.");
  await page.locator("td.value").click();
  await see(page, '"city": "東京"');
  await see(page, "no table orders");
  await look(page, "opened");
  await audit(page);
  await click(page, "Edit and resend");
  const value = page.locator("#question textarea[name=value]");
  await value.fill((await value.inputValue()).replace("failed", "retry"));
  await look(page, "resend");
  await click(page, "Resend");
  await see(page, "Sent to partition");
  const [original, resent] = klamm(`consume ${ORDERS} -e -o json --where A-11231`).trim().split("\n").map((it) => JSON.parse(it));
  assert.deepEqual(resent, { ...original, offset: resent.offset, timestamp: resent.timestamp, value: original.value.replace("failed", "retry") });

  await search(page, "東京", "Found 50 so far");
  await click(page, "Find more");
  await see(page, "Found 100 so far");
  await page.locator("td.place a").nth(80).click();
  await see(page, "Records from here");
  await page.goBack();
  await see(page, "Found 100 so far");
  await page.getByLabel("Choose a time for to").fill("2020-01-02T03:04");
  assert.equal(await page.getByLabel("Before").inputValue(), "2020-01-02 03:04+09:00");
  await search(page, "A-1", "No record matches");
}

async function changeTopic(page) {
  await page.goto(`${ui}/topic?name=shop.logs`);
  await page.getByRole("row", { name: /^retention\.ms/ }).getByRole("button").click();
  await page.getByLabel("New value").fill("36h");
  await click(page, "Change");
  await page.getByRole("row", { name: "retention.ms 7 d 36 h" }).waitFor();
  await look(page, "setting");
  await click(page, "Change the settings");
  await see(page, "Changed 1 setting");
  await click(page, "Delete");
  await see(page, "up to 20 in 2 partitions");
  await click(page, "Cancel");
  await click(page, "Empty");
  await see(page, "up to 20 records");
  await page.getByLabel("Type the topic's name").fill("shop.logs");
  klamm("produce shop.logs", "later\n");
  await click(page, "Empty the topic");
  await see(page, "Emptied shop.logs");
  assert.equal(klamm("consume shop.logs -e"), "later\n");
}

const PAGES = {
  overview: "Brokers up",
  "brokers?q=retention": "log.retention.ms",
  flow: "shop.zz-settlement",
  connectors: "SQLException: no table orders",
  mirrors: "Mirrors",
  "topics?sort=Lag": ORDERS,
  "topics/deleted": "Recently deleted",
  [`topic?name=${ORDERS}`]: "shop.zz-settlement",
  "topic?name=shop.archive": "Offsets in the bucket",
  [`records?topic=${ORDERS}`]: "Zürich",
  "records?topic=shop.documents": "Found 12.",
  "records?topic=shop.logs": "ERROR request 19",
  "records?topic=shop.payments": "hidden by an open transaction",
  "records?topic=shop.archive": "Found 1.",
  "record?topic=shop.documents&partition=0&offset=0": '"pages": [',
  "groups?sort=Lag": "shop.zz-settlement",
  "group?id=shop.workers": "東京",
  schemas: "shop.typed-value",
  "schema?subject=shop.typed-value": "field40",
  transactions: "stuck",
  users: "alice",
  acls: "User:alice",
  quotas: "Quotas",
};

fill();
const adminPassword = klamm("user create root --generate").split("\n")[0];
klamm("acl add --user root --topic * --group * --transactional-id * --cluster-resource --operation All");
klamm("acl add --user alice --topic shop. --group shop. --prefixed --operation All");
await withBrowser(async (newPage) => {
  const options = { timezoneId: "Asia/Tokyo", viewport: { width: 1280, height: 900 } };
  const [admin, team] = [await newPage(options), await newPage(options)];
  for (const [page, ...login] of [[admin, "root", adminPassword], [team, "alice", password]]) {
    await page.goto(`${ui}/quotas`);
    await logIn(page, ...login);
    await page.waitForURL(`${ui}/quotas`);
  }
  for (const [path, text] of Object.entries(PAGES)) {
    await admin.goto(`${ui}/${path}`);
    await see(admin, text);
    await look(admin, path);
  }
  await admin.close();
  await findAndResend(team);
  await changeTopic(team);
});
