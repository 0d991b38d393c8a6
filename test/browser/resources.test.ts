// Tests the dashboard's pages for stacks, functions, routes, secrets, images and backups in a real browser.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { recordRunFailure } from "#core/commands/backups/backup-results.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { encodeExecFrame, EXEC_FRAME } from "#core/protocol/exec-frames.ts";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { deploy } from "#test/api/serving.ts";
import { runDashboard } from "#test/dashboard/serving.ts";
import { composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { expectText, navigate, submitDialog, terminalOf, visit } from "./chromium.ts";
import {
  addResources,
  finishBackup,
  finishDownload,
  finishTransfer,
  requestedRun,
  useCurrentAgents,
} from "./resources.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();

test("the dashboard groups services by stack, shows a function under its own name, and links to routes", async () => {
  const shop = await openShop();
  const { page, main } = shop;
  await addResources(shop);
  const functions = page.getByRole("region", { name: "Functions" });
  await expectText(functions, /hellohealthyfunction on n\d/);
  const addressOf = (name: string): Promise<string | null> => page.getByRole("link", { name }).getAttribute("href");
  expect(await addressOf("hello.example.com")).toBe("http://hello.example.com/api");
  expect(await addressOf("shop.example.com")).toBe("http://shop.example.com/");
  await functions.getByRole("link").first().click();
  await expectText(page.getByRole("heading", { level: 1 }), /^hello$/);
  await expectText(page.getByRole("cell"), /^hello\.1$/);
  await navigate(page, "stacks");
  await expectText(page.getByRole("row"), /^shopdown: 1 of 8 services/);
  expect(await main.innerText()).not.toContain("hello");
});

test("a stack's page lists its deployments, and rolls back the newest one after showing the plan", async () => {
  const { page, main, client, backend } = await openShop("deployer");
  await page.getByRole("link", { name: "Stack shop" }).click();
  await expectText(main, /shop_data.*shop_worker.*Jobs.*shop_report/);
  await page.getByRole("link", { name: "Deployments" }).click();
  const deployments = page.getByRole("article");
  await expectText(deployments.first(), /in progress.*by owner.*shop_apiv1 → v2image api:3.1 → api:3.2/);
  await expectText(deployments.last(), /failed: shop_mail.*shop_cacheaddedimage redis:7/);
  expect(await page.getByRole("button", { name: "Roll back" }).count()).toBe(0);
  const { deployment } = backend.model.state;
  for (const one of deployment.values()) if (one.number === 1) deployment.set(one.id, { ...one, outcome: "succeeded" });
  await page.reload();
  await page.getByRole("button", { name: "Roll back" }).click();
  await expectText(page.getByRole("dialog"), "shop_api: version 2 → 1");
  expect((await client("GET /v1/services/{ref}", { ref: "shop_api" })).version).toBe(2);
  await page.getByRole("dialog").getByRole("button", { name: "Roll back" }).click();
  await expectText(deployments.first(), /\(rollback to 1\).*shop_apiv2 → v1/);
  expect(await page.getByRole("button", { name: "Roll back" }).count()).toBe(0);
});

test("secrets can be created, changed and removed in the dashboard, which never shows a value", async () => {
  const shop = await openShop("deployer");
  const { page, main, client, backend } = shop;
  const dialog = page.getByRole("dialog");
  const rowOf = (name: string): typeof main => page.getByRole("row", { name });
  const storedValueId = (name: string): string | undefined =>
    [...backend.model.state.secret.values()].find((secret) => secret.name === name)?.value;
  await navigate(page, "secrets");
  await expectText(main, "There are no secrets");
  await submitDialog(main, "Create secret", { Name: "volume_backup_password", Value: "hunter2\nzwölf" });
  expect(storedValueId("volume_backup_password")).toBe(
    backend.encryptSecret("volume_backup_password", Buffer.from("hunter2\nzwölf")).id,
  );
  await addResources(shop);
  await expectText(rowOf("volume_backup_password"), "backups of shop_data");
  await expectText(rowOf("smtp_password").getByRole("link"), /^hello$/);
  expect(await main.getByRole("button", { name: "Remove" }).count()).toBe(0);
  await submitDialog(rowOf("smtp_password"), "Change value", { Value: "hunter2, changed" });
  expect((await client("GET /v1/services/{ref}", { ref: "fn-hello_hello" })).version).toBe(2);

  await page.getByRole("button", { name: "Create secret" }).click();
  const expectRefusal = async (name: string, text: string): Promise<void> => {
    await dialog.getByLabel("Name").fill(name);
    await page.keyboard.press("Enter");
    await expectText(dialog.getByRole("alert"), text);
  };
  const chooseFile = (buffer: Buffer): Promise<void> =>
    dialog.getByLabel("from a file").setInputFiles({ name: "key", mimeType: "application/octet-stream", buffer });
  await expectRefusal("key", "the value is empty");
  await chooseFile(Buffer.alloc(600_000));
  await expectRefusal("key", "smaller than 500 KB");
  await chooseFile(Buffer.from([0, 255, 10]));
  await expectRefusal("smtp_password", 'press "Change value"');
  await expectRefusal("..", "needs letters or digits");
  await expectRefusal("<b>a/b</b>", "<b>a/b</b>");
  expect(await dialog.getByRole("alert").locator("p", { hasText: "<b>a/b</b>" }).count()).toBe(1);
  await dialog.getByLabel("Value").fill("hunter2");
  await expectRefusal("key", "both a value and a file");
  await dialog.getByLabel("Value").fill("");
  await page.keyboard.press("Enter");
  await expectText(rowOf("key"), "nothing");
  expect(storedValueId("key")).toBe(backend.encryptSecret("key", Buffer.from([0, 255, 10])).id);
  await submitDialog(rowOf("key"), "Remove");
  await rowOf("key").waitFor({ state: "detached" });
  expect(await page.content()).not.toContain("hunter2");
});

test("the dashboard lists images, checks the registry for newer ones on request, and removes a stored one", async () => {
  const shop = await openShop();
  const { page, main, client, backend } = shop;
  await navigate(page, "images");
  await expectText(main, /postgres:17.*shop_db.*There are no stored images/);
  backend.registry?.set("redis:8", `sha256:${"1".repeat(64)}`);
  await client("POST /v1/services/{ref}/update", { ref: "shop_cache", body: { image: "redis:8" } });
  await addResources(shop);
  backend.registry?.set("redis:8", `sha256:${"2".repeat(64)}`);
  await page.getByRole("button", { name: "Check for newer images" }).click();
  await expectText(page.getByRole("row"), /^redis:8.*111111111111.*newer image available/);
  await expectText(page.getByRole("row"), /^postgres:17.*cannot be checked/);
  await submitDialog(page.getByRole("row", { name: "tools:1" }), "Remove");
  await expectText(main, "There are no stored images");
});

test("the dashboard starts a backup, shows its progress and result, and reports a repository that cannot be read", async () => {
  const shop = await openShop("deployer");
  const { page, main, backend } = shop;
  const operation = page.getByLabel("Last operation");
  await navigate(page, "backups");
  await submitDialog(main, "Back up now", { Repository: "n2:/srv/backups" });
  await expectText(main, "backing up");
  expect(await shop.client("GET /v1/audit", { last: 1 })).toMatchObject([
    { action: "volume.backup", subject: "shop_data" },
  ]);
  await page.getByLabel("Snapshots of shop_data").click();
  await expectText(main, /The backup is running.*There are no snapshots/);
  expect(await main.getByRole("button").count()).toBe(0);
  await finishBackup(shop, "1a2b3c4d");
  await expectText(main, /The backup is complete.*1 MiB of 5 MiB were new.*1a2b3c4d5.0 MiB/);

  await submitDialog(main, "Back up now");
  await backend.mutate(recordRunFailure(await requestedRun(shop), "n2 does not answer", false));
  await expectText(operation, /is running.*n2 does not answer/);
  const { snapshotsOf } = backend;
  backend.snapshotsOf = () => {
    throw new DavitError("unavailable", "the repository is not mounted");
  };
  await backend.mutate(recordRunFailure(await requestedRun(shop), "<b>no room</b>", true));
  await expectText(main, /<b>no room<\/b>.*The backup failed/);
  await expectText(page.getByRole("alert"), "the repository is not mounted");
  backend.snapshotsOf = snapshotsOf;
  await page.getByRole("button", { name: "Try again" }).click();
  await expectText(page.getByRole("row"), "1a2b3c4d");
});

test("a volume restore in the dashboard says what it will replace, uses the chosen snapshot, and reports success only once the data is in place", async () => {
  const shop = await openShop("deployer");
  const { page, main, client, backend } = shop;
  const operation = page.getByLabel("Last operation");
  await addResources(shop);
  await client("POST /v1/volumes/{ref}/backup", { ref: "shop_data", body: {} });
  await finishBackup(shop, "99999999");
  await navigate(page, "volumes/shop_data");
  const olderSnapshot = page.getByRole("row", { name: "1a2b3c4d" });
  await olderSnapshot.getByRole("button", { name: "Restore" }).click();
  await expectText(page.getByRole("dialog"), /replaces all data of shop_data.*1a2b3c4d.*stops shop_db.*old data/);
  // the focus is on Cancel, so a second press of Enter replaces nothing
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  expect((await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).backup?.run).toBeUndefined();

  await submitDialog(olderSnapshot, "Restore");
  await backend.mutate(recordRunFailure(await requestedRun(shop), "no room on n1", true));
  await expectText(main, /no room on n1.*The restore failed/);
  await submitDialog(olderSnapshot, "Restore");
  await expectText(operation, "The restore is running");
  await finishDownload(shop);
  await expectText(operation, "Putting the new data in place");
  await finishTransfer(shop);
  await expectText(operation, /The restore is complete.*backup 1a2b3c4d.*stays as volume shop_data.replaced-5e6f/);
  await page.reload();
  await expectText(main, /The restore is complete.*Old data.*shop_data.replaced-5e6f/);
  await submitDialog(main, "Switch back");
  await expectText(operation, "Putting the new data in place");
});

test("the overview names the data without a backup, and each stack shows its last run of the cluster's backup", async () => {
  const { page, main, client, backend } = await openShop();
  await deploy(client, composeStack("wiki", { app: { ...on("n1", "/srv/wiki:/wiki"), image: "stateful:1" } }));
  backend.run(10_000);
  await expectText(
    main,
    /without a backup: shop_data, \/srv\/wiki on n1, wiki_app:\/data.*davit backup --to REPOSITORY/,
  );
  await navigate(page, "stacks");
  backend.clusterRepository.failures.set("shop", "no space");
  await client("PATCH /v1/cluster-backup", { body: { repository: "/mnt/nas" } });
  await client("POST /v1/cluster-backup/runs", { body: {} });
  backend.clusterRepository.work();
  await client("PATCH /v1/cluster-backup", { body: {} });
  await expectText(page.getByRole("row"), /^wiki.*backed up.*8\.0 KiB/);
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expectText(main, /Last backupbackup failed.*no space/);
});

test("a stack's page lists its backups, and restores the chosen one with all its data", async () => {
  const { page, main, client, backend } = await openShop();
  const { clusterRepository: repository } = backend;
  await deploy(client, composeStack("wiki", { app: on("n1", "data:/wiki") }));
  backend.run(10_000);
  repository.createVolumes();
  await client("PATCH /v1/cluster-backup", { body: { repository: "/mnt/nas" } });
  for (const _ of [1, 2]) {
    await client("POST /v1/cluster-backup/runs", { body: {} });
    repository.work();
    backend.run(1_000);
  }
  const [older] = await client("GET /v1/stacks/{name}/snapshots", { name: "wiki" });
  await navigate(page, "stacks/wiki/backups");
  const row = page.getByRole("row", { name: older?.id ?? expect.fail("there is no backup") });
  await row.getByRole("button", { name: "Restore" }).click();
  await expectText(page.getByRole("dialog"), /kept as old data.*The backup from .* replaces wiki_data/);
  await page.getByRole("dialog").getByRole("button", { name: "Restore" }).click();
  await expectText(page.getByLabel("Last restore"), new RegExp(`Backup ${older?.id} .*Nothing is stopped yet`));
  for (let second = 0; second < 30; second++) {
    repository.workOnRollbacks();
    backend.run(1_000);
  }
  // The fake changes the records without a commit, so the page gets an event only from another change.
  await deploy(client, composeStack("blog", { app: {} }));
  await expectText(main, /The data is back\..*kept as wiki_data\.replaced-/);
});

test("a finished migration is not a missing task", async () => {
  const { page, main, client, backend } = await openShop();
  await deploy(client, composeStack("blog", { web: {}, migrate: { restart: "no" } }));
  backend.run(30_000);
  const [task] = backend.model.tasks(resolveService(backend.model.state, "blog_migrate").id);
  backend.model.status(task?.id ?? expect.fail("no task"), { state: "complete", exitCode: 0, exhausted: true });
  backend.run(10_000);
  await navigate(page, "stacks/blog");
  await expectText(main, /Healthy tasks\s*1 of 1/);
  expect(await main.innerText()).not.toContain("0 of");
});

test("with a confined token, the list of stacks works without asking for the cluster's backups", async () => {
  const shop = await openShop();
  const { ci } = await confinedTo(shop, "ci");
  await deploy(ci, composeStack("ci", { app: {} }));
  await shop.client("PATCH /v1/cluster-backup", { body: { repository: "/mnt/nas" } });
  const { page, faults } = await visit(shop.browser, (await runDashboard({ client: ci })).link());
  await expectText(page.getByRole("main"), "Services");
  await navigate(page, "stacks");
  await expectText(page.getByRole("row"), /^ci/);
  await navigate(page, "stacks/ci");
  await expectText(page.getByRole("main"), "Healthy tasks");
  expect(await page.getByRole("main").innerText()).not.toContain("backup");
  await page.context().close();
  const refused = (await shop.client("GET /v1/audit")).filter(({ action }) => action === "getClusterBackup");
  expect([faults, refused]).toEqual([[], []]);
});

test("if a volume's node is lost, the dashboard asks for the node to which the backup is restored, and warns if a service may not run there", async () => {
  const shop = await openShop();
  const { page, client, backend } = shop;
  await addResources(shop);
  const [lostNode = ""] = (await client("GET /v1/volumes/{ref}", { ref: "shop_data" })).nodes;
  const constraints = [{ attribute: "node.hostname", operator: "==", value: lostNode }] as const;
  const placement = { constraints, spreadOver: [], maxPerNode: 0, platforms: [] };
  const body = stackOf("shop", [
    serviceOf("shop", "db", { replicas: 1, volume: "shop_data", template: { placement } }),
  ]);
  await client("PUT /v1/stacks/{name}", { name: "shop", body, partial: true });
  backend.run(20_000);
  backend.model.lose(asId(lostNode));
  backend.run(3_000);
  useCurrentAgents(shop);
  await expectText(shop.main, `${lostNode} is lost`);
  await navigate(page, "volumes/shop_data");
  await page.getByRole("button", { name: "Restore" }).click();
  await expectText(page.getByRole("dialog"), `It stays on ${lostNode} as old data`);
  const [node] = await page.getByLabel("Restore it to").selectOption({ index: 1 });
  const warning = `shop_db cannot run on ${node}, because it has the constraint node.hostname == ${lostNode}`;
  await expectText(page.getByRole("dialog"), warning);
  await page.getByRole("button", { name: "Replace the data" }).click();
  const { id } = await requestedRun(shop);
  expect(node).not.toBe(lostNode);
  expect(backend.model.state.volumeBackup.get(id)?.run).toMatchObject({ nodeId: node, snapshot: "1a2b3c4d" });
  await finishDownload(shop);
  await finishTransfer(shop);
  await expectText(shop.main, new RegExp(`${warning}.*The restore is complete`));
});

test("the volume list shows a lost node, and its button promotes the second copy after naming a newer backup", async () => {
  const shop = await openShop();
  const { page, client, backend } = shop;
  const snapshotAtMs = backend.model.nowMs;
  await addResources(shop);
  const { id, nodes } = await client("GET /v1/volumes/{ref}", { ref: "shop_data" });
  const other = nodes[0] === "n2" ? "n1" : "n2";
  await navigate(page, "volumes");
  await expectText(page.getByRole("row"), /^shop_data\s*no problems/);
  const replica = {
    id: asId<"volume">(id),
    volumeIds: [asId<"volume">(id)],
    nodeId: asId<"node">(other),
    snapshotAtMs,
  };
  backend.model.state.volumeReplica.set(id, replica);
  backend.model.lose(asId(nodes.join()));
  backend.run(3_000);
  await page.reload();
  await expectText(page.getByRole("row"), `${nodes.join()} is lost`);
  await page.getByRole("button", { name: "Promote the second copy" }).click();
  await expectText(page.getByRole("dialog"), "the last backup is");
  await page.getByRole("button", { name: "Use the copy" }).click();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  expect((await client("GET /v1/volumes/{ref}", { ref: id })).nodes).toEqual([other]);
});

test("a viewer sees deployments, secrets, images and snapshots in the dashboard, but gets no buttons to change them", async () => {
  const shop = await openShop("viewer");
  const { page, main } = shop;
  await addResources(shop);
  const texts = {
    "stacks/shop/deployments": "api:3.2",
    secrets: "smtp_password",
    images: "tools:1",
    backups: "n2:/srv/backups",
    "volumes/shop_data": "1a2b3c4d",
    deploy: "Viewers cannot deploy",
  };
  for (const [path, text] of Object.entries(texts)) {
    await navigate(page, path);
    await expectText(main, text);
    expect(await main.getByRole("button").allInnerTexts()).toEqual(path === "images" ? ["Check for newer images"] : []);
  }
});

test("underscores are visible in the dashboard's shell", async () => {
  const { page, backend } = await openShop();
  const { execOf } = backend;
  backend.execOf = (request) => {
    const shell = execOf(request);
    shell.push(encodeExecFrame(EXEC_FRAME.stdout, Buffer.from("\r\n\r\n________\r\n\r\n\r\n\r\nend")));
    return shell;
  };
  await navigate(page, "services/shop_web");
  await page.getByLabel("Shell in shop_web.1").click();
  await expectText(terminalOf(page), "end");
  const pictureOfRow = (index: number): Promise<Buffer> => terminalOf(page).locator("> div").nth(index).screenshot();
  const [underscores, empty] = [await pictureOfRow(2), await pictureOfRow(4)];
  expect(underscores.equals(empty)).toBe(false);
});
