// Tests the dashboard's logs in a browser. The nodes' archive and search are real; only Docker is simulated.

import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { DASHBOARD_HOST, shareDashboard } from "#test/dashboard/shared-dashboard.ts";
import { NodeLogs, type TimedText } from "#test/fakes/node-logs.ts";
import { expectText, navigate, visit } from "./chromium.ts";
import { expectUsableAtAllSizes } from "./screenshots.ts";
import { createShopOpener, type Shop } from "./shop.ts";

const openShop = createShopOpener();
const HOUR_MS = 3_600_000;

/** Gives every node a current agent. Returns a function that sets the output of an attempt of the service's task. */
function useLogsOf({ backend }: Shop, service: string) {
  const { state } = backend.model;
  for (const id of state.node.keys()) backend.nodeLogs.set(id, new NodeLogs());
  backend.logsOf = () => ({ lines: [] });
  const task = [...state.task.values()].find(({ serviceId }) => state.service.get(serviceId)?.name === service);
  const node = backend.nodeLogs.get(task?.nodeId ?? "");
  if (task === undefined || node === undefined) throw new Error(`${service} has no task on a node`);
  const write = (attempt: number, output: readonly TimedText[]) =>
    node.add(
      { service, serviceId: task.serviceId, stack: "shop", taskId: task.id, slot: 1, version: 1, attempt },
      output,
    );
  return { task, node, write };
}

const requests = (count: number, startMs: number, padding = ""): TimedText[] =>
  Array.from({ length: count }, (_, index) => [startMs + index, `GET /item/${index} 200${padding}`]);

async function shownNumbers(page: Page): Promise<readonly number[]> {
  const text = await page.getByRole("log").innerText();
  return [...text.matchAll(/item\/(\d+)/g)].map(([, number]) => Number(number));
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, index) => from + index);

test("the logs page searches all kept lines, goes back in time, limits the time range and downloads", async () => {
  const shop = await openShop();
  const { page, main } = shop;
  const { node, write } = useLogsOf(shop, "shop_cache");
  const nightMs = Date.now() - 8 * HOUR_MS;
  await node.remove(write(1, [[nightMs, "FATAL (oom): out of memory"]]));
  write(2, requests(1_200, Date.now() - HOUR_MS / 2));
  const [log, search] = [page.getByRole("log"), page.getByLabel("Search the logs")];
  await navigate(page, "services/shop_cache/logs");
  await expectText(main, "500 lines shown, live");
  expect(await shownNumbers(page)).toEqual(range(700, 1_200));
  for (const count of ["1000 lines shown", "1201 lines, stopped"]) {
    await page.getByRole("button", { name: "Earlier lines" }).click();
    await expectText(main, count);
  }
  expect(await shownNumbers(page)).toEqual(range(0, 1_200));

  await search.fill("fatal (oom");
  await expectText(main, /1 line, live.*out of memory/);
  await page.getByLabel("Regular expression").check();
  await expectText(page.getByRole("alert"), "regular expression");
  await search.fill("fatal|item/7 ");
  await expectText(main, "2 lines, live");
  await page.getByLabel("Time range").selectOption("Last hour");
  await expectText(main, /1 line, live.*item\/7 /);
  await page.getByLabel("Time range").selectOption("From … to …");
  const to = new Date(nightMs + HOUR_MS - new Date().getTimezoneOffset() * 60_000);
  await page.getByLabel("To", { exact: true }).fill(to.toISOString().slice(0, 16));
  await expectText(log, /out of memory$/);
  const sharedUrl = page.url();
  await page.reload();
  await expectText(main, /1 line.*out of memory$/);
  expect(await page.getByLabel("To", { exact: true }).inputValue()).toBe(to.toISOString().slice(0, 16));
  await expectUsableAtAllSizes(page, "logs-search");
  await search.fill("nothing");
  await expectText(log, "No line matches.");
  await page.goto(sharedUrl);
  await expectText(log, /out of memory$/);
  expect(await search.inputValue()).toBe("fatal|item/7 ");
});

test("a log download from the dashboard contains every line, even if the log is larger than the buffers that it passes through", async () => {
  const shop = await openShop();
  const { page } = shop;
  useLogsOf(shop, "shop_cache").write(
    1,
    requests(10_000, Date.now() - HOUR_MS, ` \u001b[32mOK\u001b[0m${" padding".repeat(100)}`),
  );
  await navigate(page, "logs/shop_cache");
  await expectText(page.getByRole("main"), "500 lines shown, live");
  const download = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download" }).click();
  const lines = readFileSync(await (await download).path(), "utf8").split("\n");
  expect([(await download).suggestedFilename(), lines.length]).toEqual(["shop_cache.log", 10_001]);
  expect(lines[0]).toMatch(/^\S+Z shop_cache\.1 n\d GET \/item\/0 200 OK padding/);
});

test("the event of a crash leads to that attempt's last lines, and the logs of a removed service stay readable", async () => {
  const shop = await openShop();
  const { page, main, backend, client } = shop;
  const { task, node, write } = useLogsOf(shop, "shop_cache");
  await node.remove(write(1, [[Date.now() - 2_000, "panic: disk quota"]]));
  await node.remove(write(2, [[Date.now() - 1_000, "ready again"]]));
  const subject = { kind: "task", id: task.id, name: "shop_cache.1" };
  const crash = { type: "task.failed", subject, message: "exit code 2", data: { service: "shop_cache", attempt: 1 } };
  await backend.mutate(() => ({ changes: [], preconditions: [], events: [crash], audit: [], result: undefined }));
  await client("DELETE /v1/services/{ref}", { ref: "shop_cache" });
  backend.run(60_000);
  await navigate(page, "events");
  await page.getByRole("link", { name: "Last lines of shop_cache.1, attempt 1" }).click();
  await expectText(main, /1 line.*panic: disk quota$/);
  await expectUsableAtAllSizes(page, "logs-crash");
  await navigate(page, "logs");
  await expectText(main, /Removed services.*shop_cache/);
  await expectUsableAtAllSizes(page, "logs");
  await page.getByRole("link", { name: "shop_cache" }).click();
  await expectText(page.getByRole("log"), /disk quota.*\(attempt 2\) ready again/);
  await navigate(page, "logs/shop_typo");
  await expectText(page.getByRole("alert"), "there is no service 'shop_typo'");
});

test("the dashboard keeps following logs after the coordinator restarts or a node returns, and shows each line once", async () => {
  const shop = await openShop();
  await shop.page.close();
  const { task, node, write } = useLogsOf(shop, "shop_cache");
  const { port, restart } = await shareDashboard(shop, "https");
  const { page } = await visit(shop.browser, `https://${DASHBOARD_HOST}:${port}/#/logs/shop_cache`);
  onTestFinished(() => page.context().close());
  const main = page.getByRole("main");
  const startMs = node.clock.nowMs() - HOUR_MS;
  write(1, requests(600, startMs));
  await page.getByLabel("Token").fill(await shop.tokenOf("viewer"));
  await page.getByRole("button", { name: "Log in" }).click();
  await expectText(main, "500 lines shown, live");
  const { presence } = shop.backend.model;
  await restart(async () => {
    await expectText(main, /last known state.*500 lines shown, stopped.*item\/599/);
    write(1, requests(700, startMs));
    presence.set(task.nodeId ?? expect.fail(), "lost");
  });
  await expectText(main, /are missing: the node is down.*item\/599/);
  const secondTab = await page.context().newPage();
  await secondTab.goto(page.url());
  await expectText(secondTab.getByRole("log"), /Lines on n\d cannot be read now/);
  await secondTab.close();
  presence.set(task.nodeId ?? expect.fail(), "ready");
  shop.backend.notifyChange();
  await expectText(main, "600 lines shown, live");
  expect(await shownNumbers(page)).toEqual(range(100, 700));
  await main.getByText("are missing").waitFor({ state: "detached" });
});
