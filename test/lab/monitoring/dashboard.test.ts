// Tests the built binary's dashboard in a browser with real hosts: fixing a failing service, then an update and a
// rollback, and a colleague's login through the ingress.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { AuditView } from "#contract/cluster/system.ts";
import { submitDialog, expectText, navigate, startChromium, terminalOf, visit } from "#test/browser/chromium.ts";
import { serialOf } from "../harness/clients/ingress-callers.ts";
import { BINARY, type Cluster, sharedCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

const lab = testLab();
let cluster: Cluster;
let browser: Browser;
let dashboard: ChildProcess;
let link: string;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  browser = await startChromium(lab.ip("n2"));
  const child = spawn(BINARY, ["dashboard", "--no-open"], {
    cwd: "/",
    env: cluster.coordinator.environment,
    stdio: ["ignore", "pipe", "inherit"],
  });
  dashboard = child;
  link = String(await once(child.stdout, "data")).trim();
});
afterAll(async () => {
  dashboard.kill("SIGINT");
  await browser.close();
  await cluster.down();
});

const COMPOSE = `
name: shop
services:
  web:
    image: ${lab.registry}/web:v1
    deploy: { replicas: 2 }
    x-davit: { ingress: [{ host: dashboard.test, port: 8080 }] }
  mail:
    image: ${lab.registry}/web:v1
    command: [sh, -c, 'test "$$SMTP" || { echo "<b>SMTP</b> is not set"; exit 3; }; exec /bin/serve']
`;

test("in the dashboard a user deploys, fixes a service, reads logs, uses a shell, updates, rolls back and renews a certificate", async () => {
  const { page, faults } = await visit(browser, link);
  const main = page.getByRole("main");
  const expectVersionInShell = async (version: string): Promise<void> => {
    await navigate(page, "services/shop_web");
    await page.getByRole("row", { name: "healthy" }).getByLabel("Shell in shop_web.1").click();
    await expectText(terminalOf(page), "#");
    await page.keyboard.type("echo runs-$WEB_VERSION; exit 7\n");
    await expectText(terminalOf(page), `runs-${version}`);
    await expectText(main, "ended with code 7");
  };
  await page.getByRole("link", { name: "Deploy", exact: true }).click();
  await page.getByLabel("Compose file").fill(COMPOSE);
  await page.getByRole("button", { name: "Show the plan" }).click();
  await page.getByRole("button", { name: "Deploy shop" }).click();
  const problem = page.getByLabel("Problem of shop_mail");
  await expectText(problem, "<b>SMTP</b> is not set");
  await submitDialog(problem, "Change environment", { "Name 1": "SMTP", "Value 1": "mail" });
  await expectText(main, /no problems.*shop_mailhealthy.*shop_webhealthy/);

  await navigate(page, "events");
  await page.getByRole("link", { name: "Last lines of shop_mail.1, attempt 1", exact: true }).last().click();
  await expectText(page.getByRole("log"), "<b>SMTP</b> is not set");

  await navigate(page, "services/shop_web/logs");
  for (const slot of [1, 2]) await expectText(page.getByRole("log"), new RegExp(`shop_web.${slot} n\\d web v1 ready`));
  await submitDialog(main, "Change image", { Image: `${lab.registry}/web:v2` });
  await expectText(page.getByRole("log"), "web v2 ready");
  await expectText(main, /Version2.*Last update/);
  await expectVersionInShell("v2");

  await navigate(page, "services/shop_web");
  await expectText(main, /Memorypeak [1-9]/);
  await navigate(page, "services/shop_web/logs");
  await page.getByLabel("Search the logs").fill("READY");
  await expectText(main, "4 lines, live");
  await cluster.coordinator.stop();
  await expectText(page.getByRole("alert"), "last known state");
  await cluster.coordinator.start();
  await expectText(page.getByRole("banner"), "live");
  await submitDialog(main, "Roll back");
  await expectText(main, /Version1.*Last update/);
  await expectText(main, "6 lines, live");
  await expectVersionInShell("v1");

  const serial = (): Promise<string> => serialOf(lab.ip("n1"), "dashboard.test");
  const before = await serial();
  await navigate(page, "certificates");
  await submitDialog(page.getByRole("row", { name: "dashboard.test" }), "Renew");
  await waitUntil("another certificate is served", 60_000, async () => (await serial()) !== before);
  expect(faults).toEqual([]);
});

test("an invited user reaches the dashboard through the ingress, stays logged in across a coordinator restart, and loses access when the token is revoked", async () => {
  const { coordinator } = cluster;
  const host = "davit.test";
  await coordinator.must(["dashboard", "enable", host]);
  onTestFinished(async () => {
    await coordinator.must(["dashboard", "disable"]);
  });
  const invitation = await coordinator.must(["dashboard", "invite", "ann", "--role", "deployer", "--stack", "shop"]);
  const { page, faults } = await visit(browser, invitation.trim());
  await page.getByRole("button", { name: "Log in" }).click();
  await expectText(page.getByRole("banner"), "ann: deployer of shop · live");
  await navigate(page, "deploy");
  await page.getByLabel("Compose file").fill(COMPOSE.replace("dashboard.test", `${host}, path: /session`));
  await page.getByRole("button", { name: "Show the plan" }).click();
  await expectText(page.getByRole("main"), "the dashboard needs this host name");

  await coordinator.kill();
  await expectText(page.getByRole("alert"), "last known state");
  await coordinator.start();
  await expectText(page.getByRole("banner"), "live");
  await coordinator.must(["token", "revoke", "ann"]);
  await expectText(page.getByRole("main"), "Log in to davit");

  // The client cannot choose the address by which its failures are counted.
  const resolve = `${host}:443:${lab.ip("n2")}`;
  const guess = ["-ks", "--noproxy", "*", "--resolve", resolve, "-H", `origin: https://${host}`, "-d", "guess"];
  await runOrThrow(["curl", ...guess, "-H", "x-forwarded-for: 192.0.2.1", `https://${host}/session/login`]);
  const logins = (await coordinator.get<readonly AuditView[]>("/v1/audit")).filter(
    ({ action }) => action === "dashboard.login",
  );
  const subject = lab.registry.split(":")[0];
  expect(logins).toMatchObject([
    { actor: "ann", outcome: "ok", subject },
    { outcome: "refused", subject },
  ]);
  expect(faults).toEqual([]);
});
