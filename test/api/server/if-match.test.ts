// Tests If-Match on every endpoint that changes something. The header is enforced if the record has an index and
// refused if it has none. It is never ignored.

import { describe, expect, test } from "vitest";
import { ENDPOINTS } from "#contract/api.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { deploy, refusal, serve, type Serving } from "../serving.ts";

const SHOP = stackOf("shop", [serviceOf("shop", "web"), serviceOf("shop", "store", { replicas: 1, volume: "data" })]);

async function serveWithRecords(): Promise<Serving> {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  const seed = { ...serviceOf("shop", "seed", { mode: { kind: "global-job" } }), job: JOB };
  await deploy(client, { ...SHOP, services: [...SHOP.services, seed] });
  await client("POST /v1/tokens", { body: { name: "ci", role: "viewer" } });
  await client("PUT /v1/secrets/{name}", { name: "token", body: { data: "eA==" } });
  await client("PUT /v1/configs/{name}", { name: "site", body: { data: "eA==" } });
  await client("PUT /v1/registries/{host}", { host: "registry.example.com", body: { username: "ann", password: "x" } });
  backend.model.state.certificate.set("mine", { id: "mine", index: 3, source: "own", hosts: ["a.example.com"] });
  return serving;
}

const REFS: Readonly<Record<string, string>> = {
  "unknown-hosts": "n9",
  certificates: "mine",
  configs: "site",
  networks: "front",
  grants: "shop",
  jobs: "shop_seed",
  "node-invitations": "pi1",
  nodes: "n1",
  "notification-channels": "ntfy",
  registries: "registry.example.com",
  "removed-nodes": "n9",
  rollouts: "shop_web",
  secrets: "token",
  images: "app",
  "image-uploads": `sha256:${"0".repeat(64)}?size=1`,
  services: "shop_web",
  stacks: "shop",
  standby: "n1",
  tokens: "ci",
  volumes: "data",
};
const BODIES: Readonly<Record<string, unknown>> = {
  useVolume: { node: "n1" },
  searchSnapshots: { from: { repository: "/mnt/nas" } },
  findEarlierBackups: { volumes: [] },
  listVolumePaths: { paths: [] },
  checkNode: undefined,
  createToken: { name: "x", role: "viewer" },
  createInvitation: {},
  enableDashboard: { host: "davit.test" },
  deployStack: SHOP,
  addOneOffTemplate: SHOP,
  addNotificationChannel: { kind: "ntfy", address: "https://ntfy.example.org/ops" },
  addStandby: { node: "n1" },
  forgetVolume: {},
  moveVolume: { node: "n1" },
  inviteNode: { name: "pi1" },
  joinNode: {
    user: "root",
    host: "n7",
    port: 22,
    identities: [],
    jump: [],
    knownHosts: [],
    acceptNewHostKey: true,
  },
  putCertificate: { certificatePem: "x", keyPem: "x" },
  putRegistry: { username: "ann", password: "y" },
  putSecret: { data: "eQ==" },
  putStackSecret: { name: "shop_key", data: "eQ==" },
  putConfig: { data: "eQ==" },
  createNetwork: { name: "front" },
  createService: { spec: serviceOf("shop", "new") },
  replaceService: { spec: serviceOf("shop", "web") },
  findMissingBlobs: { digests: [] },
  addImage: { name: "app", config: `sha256:${"0".repeat(64)}` },
  rebalanceNodes: {},
  requestDataRollback: {},
  rollbackService: {},
  scaleService: { replicas: 3 },
  setMaintenance: { on: true },
  changeGrants: {},
  setIngressTrust: { addresses: [], proxyProtocol: false },
  setIpv6: { enabled: true },
  updateLimits: {},
  updateLogRetention: {},
  updateNode: { labels: { a: "b" } },
  upgradeNode: {},
  adoptFolder: { path: "/srv/db" },
  backUpVolume: {},
  previewClusterBackup: {},
  changeClusterBackup: {},
  runClusterBackup: {},
  startRebuild: { repository: "/mnt/nas", login: {}, successors: {}, areOldHostsOff: false },
  restoreStack: {},
  restoreVolume: {},
  updateService: { image: "web:v2" },
};

describe("If-Match", () => {
  test("every write endpoint refuses a stale If-Match index with 412, or with 400 if it does not support If-Match", async () => {
    const { backend, socketPath } = await serveWithRecords();
    backend.encryptCertificate = () => ({
      hosts: ["a.example.com"],
      issuer: "x",
      notBeforeMs: 0,
      notAfterMs: 1,
      encryptedPem: "x",
    });
    const before = JSON.stringify(Object.values(backend.model.state).map((records) => [...records.values()]));
    const changes = [...ENDPOINTS].filter(([, { method }]) => method !== "GET");
    for (const [id, { method, path: pattern, ifMatch }] of changes) {
      const path = pattern.replace(/\{\w+\}/, () => REFS[pattern.split("/")[2] ?? ""] ?? "");
      const body = BODIES[id];
      const response = await fetch(`http://localhost${path}${id === "checkNode" ? "?peer=n1" : ""}`, {
        unix: socketPath,
        method,
        headers: { "if-match": '"99"', "content-type": "application/json" },
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      });
      expect([id, response.status]).toEqual([id, ifMatch ? 412 : 400]);
      expect(await response.text()).toContain(ifMatch ? "out_of_sequence" : "If-Match");
    }
    expect(
      changes
        .filter(([, { ifMatch }]) => !ifMatch)
        .map(([id]) => id)
        .sort(),
    ).toEqual([
      "abandonRemovedNode",
      "acceptStandbyState",
      "addImage",
      "addNotificationChannel",
      "addOneOffTemplate",
      "addStandby",
      "adoptFolder",
      "changeClusterBackup",
      "changeGrants",
      "checkNode",
      "confirmUnknownHostDead",
      "createInvitation",
      "createNetwork",
      "createService",
      "createToken",
      "disableDashboard",
      "dismissRestoreWarnings",
      "enableDashboard",
      "endClusterBackups",
      "findEarlierBackups",
      "findMissingBlobs",
      "inviteNode",
      "joinNode",
      "listVolumePaths",
      "previewClusterBackup",
      "putBlob",
      "putStackSecret",
      "rebalanceNodes",
      "removeImage",
      "removeNetwork",
      "removeNotificationChannel",
      "removeStandby",
      "requestDataRollback",
      "restoreStack",
      "revokeNodeInvitation",
      "runClusterBackup",
      "searchSnapshots",
      "setIngressTrust",
      "setIpv6",
      "startRebuild",
      "switchStandby",
      "testNotificationChannel",
      "updateLimits",
      "updateLogRetention",
    ]);
    expect(JSON.stringify(Object.values(backend.model.state).map((records) => [...records.values()]))).toBe(before);
  });

  test("a stack deploy or removal with a stale If-Match index does not overwrite a newer change", async () => {
    const { client } = await serveWithRecords();
    const { index } = await client("GET /v1/stacks/{name}", { name: "shop" });
    const planned = await deploy(client, SHOP, { dryRun: true });
    expect(planned.index).toBe(index);
    const first = await deploy(client, SHOP, { ifMatch: index });
    expect(await refusal(deploy(client, SHOP, { ifMatch: index }))).toMatchObject({ code: "out_of_sequence" });
    expect((await client("GET /v1/stacks/{name}", { name: "shop" })).index).toBe(first.index);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 4 } });
    expect(
      await refusal(client("DELETE /v1/stacks/{name}", { name: "shop" }, { ifMatch: first.index ?? 0 })),
    ).toMatchObject({
      code: "out_of_sequence",
    });
    const { index: last } = await client("GET /v1/stacks/{name}", { name: "shop" });
    await client("DELETE /v1/stacks/{name}", { name: "shop" }, { ifMatch: last });
    expect(await refusal(deploy(client, SHOP, { ifMatch: index }))).toMatchObject({
      message: "cannot change stack shop: it does not exist, and If-Match requires that it does",
    });
  });

  test("the index shown when listing tokens, registry logins, volumes or certificates is accepted as If-Match", async () => {
    const { client } = await serveWithRecords();
    const [login] = await client("GET /v1/registries");
    const next = await client(
      "PUT /v1/registries/{host}",
      { host: "registry.example.com", body: { username: "bob", password: "x" } },
      { ifMatch: login?.index ?? 0 },
    );
    expect(next.index).toBe(2);
    const [certificate] = await client("GET /v1/certificates");
    await client("DELETE /v1/certificates/{name}", { name: "mine" }, { ifMatch: certificate?.index ?? 0 });
    const [token] = await client("GET /v1/tokens");
    expect((await client("DELETE /v1/tokens/{ref}", { ref: "ci" }, { ifMatch: token?.index ?? 0 })).index).toBe(2);
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
    const [volume] = await client("GET /v1/volumes");
    await client("DELETE /v1/volumes/{ref}", { ref: "data" }, { ifMatch: volume?.index ?? 0 });
  });

  test("If-Match: * matches any existing stack and fails for a missing one", async () => {
    const { socketPath } = await serveWithRecords();
    const put = async (name: string): Promise<number> => {
      const response = await fetch(`http://localhost/v1/stacks/${name}`, {
        unix: socketPath,
        method: "PUT",
        headers: { "if-match": "*", "content-type": "application/json" },
        body: JSON.stringify(stackOf(name, [serviceOf(name, "web")])),
      });
      return response.status;
    };
    expect([await put("shop"), await put("blog")]).toEqual([200, 412]);
  });
});
