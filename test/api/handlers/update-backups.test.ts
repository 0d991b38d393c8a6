// Tests through the API how a request waits for the backup before an update, and who may roll back data.

import { describe, expect, test } from "vitest";
import { BACKUP_FOLLOWED_HEADER, BACKUP_HEADER } from "#contract/base/constants.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { dangersOf } from "#core/base/dangers.ts";
import { backedUpShop, composeStack, on, shopServices } from "#test/fakes/backed-up-cluster.ts";
import { confinedTo } from "../confined/set-up.ts";
import { deploy, refusal, serve } from "../serving.ts";

const SHOP = { name: "shop" };

async function serveShop(web: Parameters<typeof backedUpShop>[0] = {}) {
  const serving = await serve({ model: backedUpShop(web) });
  const { client, backend, url } = serving;
  const token = await serving.tokenOf("admin");
  const shop = (version: string) => composeStack("shop", shopServices(version, web));
  /** Deploys v2 as a client that is not davit's. */
  const put = async (backup?: string, query = "", hasFollowed = false) => {
    const response = await fetch(`${url}/v1/stacks/shop${query}`, {
      method: "PUT",
      headers: {
        authorization: `Bearer ${token}`,
        "content-type": "application/json",
        ...(backup && { [BACKUP_HEADER]: backup }),
        ...(hasFollowed && { [BACKUP_FOLLOWED_HEADER]: "true" }),
      },
      body: JSON.stringify(shop("v2")),
    });
    return { ...((await response.json()) as Partial<DeployView>), status: response.status };
  };
  const image = async () => (await client("GET /v1/services/{ref}", { ref: "shop_web" })).spec.template.container.image;
  const backupEvents = () => backend.history.map(({ type }) => type).filter((type) => type.endsWith("backed_up"));
  return { ...serving, repository: backend.clusterRepository, shop, put, image, backupEvents };
}

describe("the backup before an update", () => {
  test("by default a request waits for it, and gets its warnings", async () => {
    const { put, image, backupEvents, repository } = await serveShop();
    repository.warnings.set("shop", "a hook has failed");
    expect(await put()).toMatchObject({ status: 200, warnings: ["a hook has failed"] });
    expect([await image(), backupEvents()]).toEqual(["web:v2", ["stack.backed_up"]]);
    expect(repository.updateBackupOf("shop")).toBeUndefined();
  });

  test.each([
    ["error", "no_backup"],
    ["delay", "backup_pending"],
  ] as const)("by default a request changes nothing after its %s", async (field, kind) => {
    const { put, image, backupEvents, repository } = await serveShop();
    repository[field] = "the cause";
    expect(await put()).toMatchObject({ status: 409, kind });
    expect([await image(), backupEvents()]).toEqual(["web:v1", []]);
  });

  test("consent to a failed backup covers only the code that was refused", async () => {
    const { put, client, shop, backupEvents, repository } = await serveShop();
    repository.error = "the cause";
    const consent = (await put()).dangers?.map(({ id }) => id) ?? [];
    const send = (version: string) => client("PUT /v1/stacks/{name}", { ...SHOP, body: shop(version) }, { consent });
    expect((await refusal(send("v3"))).kind).toBe("no_backup");
    await send("v2");
    expect(backupEvents()).toEqual(["stack.not_backed_up"]);
  });

  test("a dry run, an unknown header and skip all begin none, and only skip deploys", async () => {
    const { put, image, repository } = await serveShop();
    expect([(await put(undefined, "?dryRun=1")).status, (await put("later")).status]).toEqual([200, 400]);
    expect(await image()).toBe("web:v1");
    expect(await put("skip")).toMatchObject({ status: 200, warnings: [] });
    expect([await image(), repository.updates]).toEqual(["web:v2", []]);
  });

  test("with report, a request is refused and changes nothing until the backup is done", async () => {
    const { put, image, client, backupEvents } = await serveShop();
    const read = () => client("GET /v1/stacks/{name}/update-backup", SHOP);
    expect(await read()).toMatchObject({ stage: "none" });
    expect(await put("report")).toMatchObject({ status: 409, kind: "backup_pending" });
    expect([await image(), backupEvents(), (await read()).stage]).toEqual(["web:v1", [], "done"]);
    expect(await put("report", "", true)).toMatchObject({ status: 200 });
    expect([await image(), backupEvents()]).toEqual(["web:v2", ["stack.backed_up"]]);
  });

  test.each(["report", undefined])("a request (%s) does not use the backup of an interrupted one", async (header) => {
    const { put, client, repository } = await serveShop();
    await put("report");
    expect(await client("GET /v1/stacks/{name}/update-backup", SHOP)).toMatchObject({ stage: "done" });
    await put(header);
    expect(repository.updates).toHaveLength(2);
  });

  test("with report, a failed backup is a danger, and a new request begins another one", async () => {
    const { put, client, repository } = await serveShop();
    repository.error = "the cause";
    await put("report");
    const view = await client("GET /v1/stacks/{name}/update-backup", SHOP);
    expect(view).toMatchObject({ stage: "failed", trouble: "the cause" });
    expect(await put("report", "", true)).toMatchObject({ status: 409, kind: "no_backup" });
    expect([(await put("report")).status, repository.updates.length]).toEqual([409, 2]);
  });

  test("an update of one service is backed up too", async () => {
    const { client, backupEvents } = await serveShop();
    await client("POST /v1/services/{ref}/update", { ref: "shop_db", body: { image: "db:v2" } });
    expect(backupEvents()).toEqual(["stack.backed_up"]);
  });

  test("a token for another stack cannot follow it", async () => {
    const client = await (await serveShop()).clientOf("deployer", "wiki");
    expect((await refusal(client("GET /v1/stacks/{name}/update-backup", SHOP))).code).toBe("forbidden");
  });

  test.each(["error", "warnings"] as const)("a confined token does not learn the text of its %s", async (field) => {
    const serving = await serveShop();
    const { repository, shop } = serving;
    const { ci } = await confinedTo(serving, "shop");
    const text = "nas.example does not answer";
    if (field === "error") repository.error = text;
    else repository.warnings.set("shop", text);
    const views: unknown[] = [];
    const backup = async (_: string, read: () => Promise<unknown>) => void views.push(await read());
    const answer = await ci("PUT /v1/stacks/{name}", { ...SHOP, body: shop("v2") }, { backup }).catch(dangersOf);
    if (field === "error") views.push(answer);
    expect(views).not.toEqual([]);
    for (const view of views) expect(JSON.stringify(view)).toContain("only an admin may read");
    views.push(await ci("GET /v1/stacks/{name}/deployments", SHOP), serving.backend.history);
    expect(JSON.stringify(views)).not.toMatch(/\bnas\b/);
    expect(repository.updates.map(({ images }) => images)).toEqual([[]]);
  });
});

test("a confined token can take its stack down, and only new code then waits for a backup", async () => {
  const serving = await serveShop();
  const { repository, shop } = serving;
  const { ci } = await confinedTo(serving, "shop");
  const backupsAfter = async (version: string) => {
    await ci("DELETE /v1/stacks/{name}", SHOP);
    await deploy(ci, shop(version));
    return repository.updates.length;
  };
  expect([await backupsAfter("v1"), await backupsAfter("v2")]).toEqual([0, 1]);
});

test("a deployment is refused if a rollback of data would undo it, or has stopped the stack", async () => {
  const { put, client, shop, repository } = await serveShop();
  const reasonFor = async (version: string) => (await refusal(deploy(client, shop(version)))).message;
  await put();
  await client("POST /v1/stacks/{name}/data-rollback", { ...SHOP, body: {} });
  expect(await reasonFor("v2")).toContain("shop is being rolled back with its data");
  repository.workOnRollbacks();
  expect(await reasonFor("v3")).toContain("shop is being rolled back with its data");
});

describe("who may roll back data", () => {
  const ROUTE = "POST /v1/stacks/{name}/data-rollback";

  test("a deployer of the stack may, but no viewer, confined token or deployer of another stack", async () => {
    const serving = await serveShop();
    const { put, clientOf } = serving;
    await put();
    const { ci } = await confinedTo(serving, "shop");
    for (const client of [await clientOf("viewer"), await clientOf("deployer", "wiki"), ci])
      expect((await refusal(client(ROUTE, { ...SHOP, body: {}, dryRun: true }))).code).toBe("forbidden");
    expect((await refusal(serving.client("GET /v1/stacks/{name}/data-rollback", SHOP))).code).toBe("not_found");
    const { rollback } = await (await clientOf("deployer", "shop"))(ROUTE, { ...SHOP, body: {} });
    expect(await serving.client("GET /v1/stacks/{name}/data-rollback", SHOP)).toEqual(rollback);
    expect((await refusal(ci("GET /v1/stacks/{name}/data-rollback", SHOP))).code).toBe("forbidden");
  });

  test("a deployer restores its own stack, and only an admin copies another one's data or a host's folder", async () => {
    const serving = await serveShop(on("n2", "/srv/files:/files"));
    const { clientOf, client } = serving;
    await client("POST /v1/cluster-backup/runs", { body: {} });
    serving.repository.work();
    const [restore, request] = ["POST /v1/stacks/{name}/restore", { ...SHOP, body: {}, dryRun: true }] as const;
    const { ci } = await confinedTo(serving, "shop");
    for (const other of [await clientOf("viewer"), await clientOf("deployer", "wiki"), ci]) {
      expect((await refusal(other(restore, request))).code).toBe("forbidden");
      expect((await refusal(other("GET /v1/stacks/{name}/snapshots", SHOP))).code).toBe("forbidden");
    }
    const deployer = await clientOf("deployer");
    expect((await deployer(restore, request)).staying).toEqual([expect.stringContaining("only an admin returns")]);
    expect((await client(restore, request)).staying).toEqual([]);
    const copy = { name: "staging", body: { fromStack: "shop" } };
    expect((await refusal(deployer(restore, copy))).message).toContain(
      "only an admin copies the data of another stack",
    );
  });

  test("only an admin returns a host's folder", async () => {
    const { put, clientOf, client } = await serveShop(on("n2", "/srv/files:/files"));
    await put();
    const [deployer, request] = [await clientOf("deployer"), { ...SHOP, body: { include: ["/srv/files"] } }];
    expect((await refusal(deployer(ROUTE, request))).message).toContain("only an admin returns a folder");
    expect((await refusal(deployer(ROUTE, { ...SHOP, body: {} }))).message).toContain("would keep its newer writes");
    expect((await client(ROUTE, request)).rollback.items).toHaveLength(2);
  });
});
