// Open pages report that a broker, or all of them, are down, and recover without a click.

import { click, klamm, origin, see, withBrowser } from "./harness.mjs";

/** Asks the test to kill or start brokers, and waits until it has. */
function request(command) {
  console.log(command);
  return new Promise((resolve) => process.stdin.once("data", resolve));
}

await withBrowser(async (newPage) => {
  const [overview, live, late] = [await newPage(), await newPage(), await newPage()];
  await overview.goto(origin);
  await see(overview, "3 of 3");
  await live.goto(`${origin}/ui/records?topic=orders`);
  await click(live, "Follow live");
  await see(live, "Waiting for new records");

  await request("kill 1");
  await see(overview, "2 of 3");
  await see(overview, "restart broker 1");
  await request("kill 2 3");
  await see(overview, "This page is not current. The cluster does not respond");
  await see(live, "The cluster does not respond");
  await late.goto(`${origin}/ui/topics`);
  await see(late, "The cluster does not respond");

  await request("start 1 2 3");
  await late.getByRole("link", { name: "orders", exact: true }).waitFor();
  await overview.locator("#offline").waitFor({ state: "hidden" });
  await overview.locator(".stat").filter({ hasText: "3 of 3" }).waitFor();
  klamm("produce orders", "after the outage\n");
  await see(live, "after the outage");
});
process.stdin.destroy();
