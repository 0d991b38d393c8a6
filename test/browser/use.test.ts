// Tests user workflows and error handling of the dashboard in a real browser.

import { mkdtempSync, readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deploy } from "#test/api/serving.ts";
import { runDashboard } from "#test/dashboard/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { submitDialog, expectText, navigate, terminalOf, visit } from "./chromium.ts";
import { expectUsableAtAllSizes } from "./screenshots.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();

test("a dashboard user can fix a wrong image, open a shell and leave it with the keyboard alone", async () => {
  const { page, main, backend } = await openShop();
  const { keyboard } = page;
  const enter = async (text: string): Promise<void> => {
    for (let tabs = 0; tabs < 40 && (await page.evaluate("document.activeElement.textContent")) !== text; tabs++)
      await keyboard.press("Tab");
    await keyboard.press("Enter");
  };
  await expectText(page.getByLabel("Problem of shop_mail"), /Why: image mailer:1.O was not found.*What to do/);
  await enter("Change image");
  await keyboard.press("Enter");
  await expectText(page.getByRole("alert"), "has this image already");
  await keyboard.press("Control+a");
  await keyboard.type("mailer:1.0\n");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  backend.run(20_000);
  await expectText(main, "no problems");
  await keyboard.type("/mail");
  // the first link leads to the stack
  await keyboard.press("Tab");
  await keyboard.press("Tab");
  await keyboard.press("Enter");
  await expectText(main, "shop_mail.1");
  await enter("Shell");
  await expectText(terminalOf(page), "/app");
  await keyboard.press("Shift+Tab");
  await expectText(page.locator("button:focus"), "New shell");
});

test("an update can be paused, resumed, promoted and rolled back from the dashboard's overview", async () => {
  const { page, backend } = await openShop("deployer");
  const update = page.getByLabel("Update of shop_api");
  for (const [verb, text] of Object.entries({
    Pause: ", paused",
    Resume: "Promote",
    Promote: "of 6 done",
    "Roll back": /rollback from version 2 to 1.* of 6 done/,
  })) {
    await submitDialog(update, verb);
    backend.run(500);
    await expectText(update, text);
  }
});

test("the dashboard's buttons for services, nodes and jobs change the cluster, and a rejected change shows its error in the dialog", async () => {
  const { page, main, client, backend } = await openShop();
  await navigate(page, "services/shop_web/versions");
  await submitDialog(main, "Scale", { Replicas: "2" });
  await submitDialog(main, "Change environment", { "Name 1": "SECRET", "Name 2": "LINES", "Value 2": "a\nb" });
  await expectText(main, "− environment.PASSWORD: ••••••");
  await submitDialog(main, "Show maintenance page");
  const { spec, maintenance, desired } = await client("GET /v1/services/{ref}", { ref: "shop_web" });
  expect([spec.template.container.env, maintenance, desired]).toEqual([{ SECRET: "hunter2", LINES: "a\nb" }, true, 2]);
  await submitDialog(main, "End maintenance");
  await submitDialog(page.getByLabel("Version 1"), "Roll back");
  await expectText(page.getByLabel("Version 1"), "current");
  await submitDialog(main, "Restart");
  await page.getByRole("button", { name: "Scale" }).click();
  await page.getByLabel("Replicas").fill("99999999");
  await page.keyboard.press("Enter");
  await expectText(page.getByRole("dialog").getByRole("alert"), "replicas");
  await page.keyboard.press("Escape");
  await navigate(page, "services/shop_cache/settings");
  await submitDialog(main, "Change command", { "Command, as a list in JSON": '["serve", "a b"]' });
  await expectText(main, 'command["serve", "a b"]');
  await navigate(page, "nodes/n2");
  await submitDialog(main, "Change labels", { "Name 1": "disk", "Value 1": "ssd" });
  await submitDialog(main, "Drain");
  await expectText(main, /drained.*disk=ssd/);
  await navigate(page, "jobs/shop_report");
  await submitDialog(main, "Run now");
  backend.run(2_000);
  await expectText(main, /Logs of run 1.*listening/);
  await navigate(page, "audit");
  await expectText(main, "service.restart");
  await client("POST /v1/jobs/{ref}/suspend", { ref: "shop_report" });
  await expectText(main, "job.suspend");
});

test("the dashboard shows Compose errors with their line, accepts uploads from Windows, and discards a deploy plan when the Compose input changes", async () => {
  const { page, main } = await openShop();
  const showPlan = (): Promise<void> => page.getByRole("button", { name: "Show the plan" }).click();
  const upload = (buffer: Buffer): Promise<void> =>
    page.getByLabel("Or upload it").setInputFiles({ name: "a.yaml", mimeType: "text/plain", buffer });
  await navigate(page, "deploy");
  await upload(Buffer.from([0xc3, 0x28]));
  await expectText(page.getByRole("alert"), "is not valid UTF-8");
  await page.getByLabel("Compose file").fill("services:\n  web:\n    imag: web:v1\n");
  await showPlan();
  await expectText(page.getByRole("alert"), "line 3");
  await upload(Buffer.from("\ufeffname: blog\r\nservices:\r\n  web:\r\n    image: blog:${TAG:-1}\r\n"));
  await expectText(main, "The plan appears here");
  await showPlan();
  await expectText(main, /Plan for blog.*blog:1/);
  await page.getByLabel("Variables").fill("TAG=2");
  await expectText(main, "The plan appears here");
  await showPlan();
  await page.getByRole("button", { name: "Deploy blog" }).click();
  await expectText(page.getByRole("link", { name: /^blog_web ./ }), "blog:2");
});

test("the dashboard suggests adding a missing node label, and pressing Enter in the value field saves the label without a line break", async () => {
  const { page, main, client, backend } = await openShop();
  const constraints = [{ attribute: "node.labels.disk", operator: "==", value: "ssd" }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  await deploy(client, stackOf("fast", [serviceOf("fast", "db", { template: { placement } })]));
  backend.run(1_000);
  await expectText(main, "Give a node the label disk=ssd");
  await page.getByRole("link", { name: "See what each node lacks" }).click();
  await page.getByRole("button", { name: "Set label disk=ssd" }).first().click();
  await page.getByLabel("Value 1").press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  backend.run(5_000);
  await expectText(main, "fast_dbhealthy");
});

test("the dashboard lists a lost node as a problem, but not its services once they run on other nodes", async () => {
  const { page, main, client, backend } = await openShop();
  const [{ node = "" } = {}] = await client("GET /v1/tasks", { service: "shop_db" });
  backend.model.lose(asId(node));
  backend.run(3_000);
  await expectText(main, /n\d is lost.*shop_db has no task on a reachable node.*its data is on n\d/);
  expect(await page.getByLabel("Problem of shop_web").count()).toBe(0);
  await page.getByLabel(`Problem of ${node}`).getByRole("link").click();
  await submitDialog(main, "Confirm dead");
  await expectText(main, `${node} is confirmed dead`);
});

test("`davit dashboard` logs the browser in through a login file, and the login survives opening a second dashboard", async () => {
  const { client, browser } = await openShop();
  const home = mkdtempSync(join(tmpdir(), "davit-home-"));
  const [first, second] = [
    await runDashboard({ client, env: { HOME: home, BROWSER: "/bin/true" } }, []),
    await runDashboard({ client }),
  ];
  const tab = await browser.newPage();
  for (const address of [
    `file://${join(home, readdirSync(home).join())}`,
    second.link(),
    new URL(first.link()).origin,
  ]) {
    await tab.goto(address, { waitUntil: "commit" });
    await expectText(tab.getByRole("main"), "shop_web");
  }
  await tab.close();
});

test("the dashboard shows HTML in names, labels, reasons and logs as text", async () => {
  const { page, main, backend } = await openShop();
  const html = `"><img src=x onerror=alert(1)></a>%`;
  const { model } = backend;
  const { mode, template } = serviceOf("a", "b", { image: html });
  // Writes to the model directly, because the API rejects such names.
  model.node(html, { note: html });
  model.missing.add(html);
  model.deploy(html, mode, { ...template, container: { ...template.container, labels: { note: html } } });
  backend.logsOf = () => ({ lines: [{ stream: "stderr", at: "no time", text: `log \u001b[31m${html}` }] });
  backend.run(1_000);
  const name = encodeURIComponent(html);
  const texts = {
    "": "Why: image ",
    tasks: "image ",
    [`nodes/${name}`]: "note=",
    [`services/${name}/settings`]: "labels.note",
    [`services/${name}/logs`]: "log ",
  };
  for (const [path, before] of Object.entries(texts)) {
    await navigate(page, path);
    await expectText(main, before + html);
    expect(await main.locator("img").count()).toBe(0);
  }
});

test("eight dashboard tabs can follow logs at once, with the lines of all replicas merged by time", async () => {
  const { page } = await openShop();
  for (let tabs = 0; tabs < 8; tabs++) {
    const tab = await page.context().newPage();
    await tab.goto(`${page.url()}services/shop_search/logs`);
    await expectText(tab.getByRole("log"), /listening.*listening.*cart 200.*cart 200/);
  }
});

test("a viewer gets no buttons and no shell in the dashboard, and sees no data after the token is revoked", async () => {
  const { page, main, client } = await openShop("viewer");
  expect(await page.getByRole("button").count()).toBe(0);
  await navigate(page, "tasks");
  await expectText(main, "Logs");
  expect(await page.getByRole("link", { name: /Shell|Deploy|Audit/ }).count()).toBe(0);
  await client("DELETE /v1/tokens/{ref}", { ref: "viewer 1" });
  await expectText(page.getByRole("alert"), "revoked");
  expect(await main.innerText()).not.toContain("shop");
});

test("a second browser needs a new dashboard link, and both browsers show an alert when `davit dashboard` exits", async () => {
  const { page, browser, cli, link } = await openShop();
  const { page: other } = await visit(browser, cli.stdout.split("\n")[0] ?? "");
  await expectText(other.getByRole("alert"), "Each link works once");
  await other.goto(link());
  await expectText(other.getByRole("main"), "shop_web");
  cli.interrupt();
  for (const each of [page, other]) await expectText(each.getByRole("alert"), /run it again.*last known state/);
  await other.context().close();
});

test("the dashboard receives 1,000 new tasks without another request, shows only 50 rows, and can filter all tasks", async () => {
  const { page, main, client, backend } = await openShop();
  const asked: string[] = [];
  page.on("websocket", (socket) =>
    socket.on("framesent", ({ payload }) => asked.push(...(String(payload).match(/GET [^"]+/) ?? []))),
  );
  await navigate(page, "tasks");
  await page.reload();
  await expectText(main, "24 of 24");
  for (let number = 5; number <= 10; number++) backend.model.node(`n${number}`);
  await deploy(
    client,
    stackOf(
      "many",
      Array.from({ length: 50 }, (_, at) => serviceOf("many", `s${at}`, { replicas: 20 })),
    ),
  );
  backend.run(2_000);
  // The global service also has six more tasks.
  await expectText(main, "1030 of 1030");
  expect(await page.locator("tbody tr").count()).toBe(50);
  await page.getByLabel("Filter tasks").fill("s49.20");
  await expectText(main, /1 of 1030.*many_s49.20/);
  expect(asked).toEqual(["GET /v1/version", "GET /v1/watch"]);
});

test("a command in a remedy can be copied without the clipboard API, which plain HTTP lacks", async () => {
  const { page, main, backend } = await openShop();
  await navigate(page, "services/shop_web");
  await submitDialog(main, "Show maintenance page");
  backend.run(1_000);
  await navigate(page, "");
  await page.evaluate("delete Navigator.prototype.clipboard");
  const command = "davit service maintenance off shop_web";
  const notice = page.getByLabel("Problem of shop_web");
  await expectText(notice.getByRole("code"), command);
  await notice.getByRole("button", { name: "Copy command" }).click();
  await expectText(notice, "Copied");
  await expectUsableAtAllSizes(page, "copied-command");
  await page.getByRole("searchbox").press("Control+v");
  expect(await page.getByRole("searchbox").inputValue()).toBe(command);
});

test("on a phone the menu is folded, and folds again when a page is chosen", async () => {
  const { page, main } = await openShop();
  const [menu, button] = [page.getByLabel("Pages"), page.getByRole("button", { name: "Menu" })];
  await menu.waitFor();
  expect(await button.isVisible()).toBe(false);
  await page.setViewportSize({ width: 375, height: 812 });
  await menu.waitFor({ state: "hidden" });
  await button.click();
  await expectUsableAtAllSizes(page, "open-menu");
  await page.setViewportSize({ width: 375, height: 812 });
  await menu.getByRole("link", { name: "Nodes" }).click();
  await expectText(main, "Docker");
  await menu.waitFor({ state: "hidden" });
});
