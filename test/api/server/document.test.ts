// Validates a real response of every operation against the published OpenAPI document, because clients are generated
// from it. The validator is independent of the schemas in the code.

import addFormats from "ajv-formats";
import { Ajv2020, type ValidateFunction } from "ajv/dist/2020.js";
import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { startReceiver } from "#test/fakes/http-receiver.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { configOf, digestOf } from "#test/images/archives.ts";
import { setList } from "#test/set-list.ts";
import { addExportableStack } from "../exportable-stack.ts";
import { addRebuild, populateCluster, ownCertificate } from "../populate-cluster.ts";
import { serve, type Serving } from "../serving.ts";

type Content = Readonly<Record<string, unknown>>;
type Operation = {
  readonly operationId: string;
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>;
};
type Document = { readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>> };

type Call = readonly [method: string, path: string, body?: unknown];

/** A pseudo-method that sends no request. It lets the simulated agents run for the given number of milliseconds. */
const ADVANCE_TIME = "PASS";

const CONFIG = Buffer.from(configOf([]));

/** Lists one call per operation, ordered so that the records that each call needs exist. */
function everyCall(receiverUrl: string): readonly Call[] {
  const web = serviceOf("shop", "web", { image: "web:v3" });
  const canary = { kind: "canary", canaries: { tasks: 1 }, weight: 10 } as const;
  const trial = { ...web, update: { ...web.update, strategy: canary } };
  const seed = {
    ...serviceOf("shop", "seed", { mode: { kind: "global-job" } }),
    job: { ...JOB, overlap: "replace" as const },
  };
  const patch = { image: "web:v4" };
  return [
    ["GET", "/v1/health"],
    ["GET", "/v1/version"],
    ["GET", "/v1/status"],
    ["GET", "/v1/audit"],
    ["GET", "/v1/backup"],
    ["GET", "/v1/recovery"],
    ["GET", "/v1/events?past=1"],
    ["GET", "/v1/progress?service=shop_store"],
    ["GET", "/v1/nodes"],
    ["GET", "/v1/nodes/n1"],
    ["GET", "/v1/nodes/n1/tasks"],
    ["GET", "/v1/nodes/n1/dangers?remove=true"],
    ["GET", "/v1/nodes/n1/state"],
    ["PATCH", "/v1/nodes/n1", { labels: { disk: null } }],
    ["POST", "/v1/nodes/n1/check?peer=n3"],
    ["POST", "/v1/standby/accept"],
    ["POST", "/v1/standby", { node: "n3" }],
    ["GET", "/v1/standby"],
    ["GET", "/v1/standby/members"],
    ["POST", "/v1/standby/switch"],
    ["DELETE", "/v1/standby/n3"],
    ["POST", "/v1/nodes/n2/adopt-folder", { path: "/srv/db" }],
    ["POST", "/v1/nodes/n2/confirm-dead"],
    ["POST", "/v1/unknown-hosts/n9/confirm-dead"],
    ["DELETE", "/v1/nodes/n2?force=1"],
    ["GET", "/v1/joins"],
    ["GET", "/v1/removed-nodes"],
    ["DELETE", "/v1/removed-nodes/n2"],
    ["GET", "/v1/services"],
    ["GET", "/v1/services/shop_web"],
    ["GET", "/v1/services/shop_web/tasks?all=1"],
    ["GET", "/v1/services/shop_web/endpoints"],
    ["GET", "/v1/services/shop_web/explain"],
    ["GET", "/v1/services/shop_web/logs"],
    ["GET", "/v1/services/shop_web/access-log"],
    ["POST", "/v1/services/shop_web/scale", { replicas: 3 }],
    ["POST", "/v1/services/shop_web/maintenance", { on: true }],
    ["POST", "/v1/services/shop_store/restart"],
    ["POST", "/v1/services/shop_store/stop"],
    ["POST", "/v1/services/shop_store/start"],
    ["GET", "/v1/logs?stack=shop"],
    ["GET", "/v1/jobs"],
    ["GET", "/v1/jobs/shop_seed"],
    ["POST", "/v1/jobs/shop_seed/suspend"],
    ["POST", "/v1/jobs/shop_seed/resume"],
    ["GET", "/v1/jobs/shop_seed/logs"],
    ["GET", "/v1/rollouts"],
    ["GET", "/v1/rollouts/shop_web"],
    ["GET", "/v1/tasks"],
    ["GET", "/v1/tasks/shop_store.1"],
    ["GET", "/v1/tasks/shop_store.1/logs"],
    ["GET", "/v1/ingress"],
    ["GET", "/v1/ingress/stats"],
    ["GET", "/v1/metrics"],
    ["GET", "/v1/usage"],
    ["GET", "/v1/usage/history?service=shop_web"],
    ["GET", "/v1/stacks"],
    ["GET", "/v1/stacks/shop"],
    [ADVANCE_TIME, "60000"],
    ["PUT", "/v1/stacks/shop", { ...stackOf("shop", [trial, seed]), project: { machine: "a", folder: "/shop" } }],
    ["GET", "/v1/stacks/shop/project"],
    ["GET", "/v1/stacks/shop/deployments"],
    [ADVANCE_TIME, "10000"],
    ["POST", "/v1/jobs/shop_seed/run"],
    ["POST", "/v1/jobs/shop_seed/cancel"],
    ["POST", "/v1/rollouts/shop_web/pause"],
    ["POST", "/v1/rollouts/shop_web/resume"],
    ["POST", "/v1/rollouts/shop_web/promote"],
    [ADVANCE_TIME, "60000"],
    ["POST", "/v1/services/shop_web/update", patch],
    [ADVANCE_TIME, "10000"],
    ["POST", "/v1/rollouts/shop_web/abort"],
    [ADVANCE_TIME, "60000"],
    ["POST", "/v1/services/shop_web/rollback", { to: 1 }],
    ["POST", "/v1/services/shop_web/update", { image: "web:v5.1" }],
    ["POST", "/v1/stacks/shop/rollback?dryRun=1"],
    ["POST", "/v1/stacks/shop/run-templates", stackOf("shop", [serviceOf("shop", "tool")])],
    ["GET", "/v1/tokens"],
    ["POST", "/v1/tokens", { name: "new", role: "viewer" }],
    ["PUT", "/v1/dashboard", { host: "davit.test" }],
    ["GET", "/v1/dashboard"],
    ["POST", "/v1/tokens/new/invitation", {}],
    ["DELETE", "/v1/dashboard"],
    ["DELETE", "/v1/tokens/new"],
    ["PUT", "/v1/registries/registry.test", { username: "ann", password: "x" }],
    ["GET", "/v1/registries"],
    ["DELETE", "/v1/registries/registry.test"],
    ["PATCH", "/v1/log-retention", { maxBytes: 1_000_000 }],
    ["GET", "/v1/log-retention"],
    ["PUT", "/v1/ipv6", { enabled: true }],
    ["GET", "/v1/ipv6"],
    ["PUT", "/v1/ingress/trust", { addresses: [], proxyProtocol: false }],
    ["GET", "/v1/ingress/trust"],
    ["PATCH", "/v1/limits?stack=shop", { tasks: 3_000 }],
    ["GET", "/v1/limits"],
    ["PATCH", "/v1/grants/shop", { add: ["port=8080"] }],
    ["GET", "/v1/grants"],
    ["POST", "/v1/cluster-backup/preview", { repository: "/mnt/all" }],
    ["PATCH", "/v1/cluster-backup", { repository: "/mnt/all" }],
    ["POST", "/v1/cluster-backup/runs", {}],
    [ADVANCE_TIME, "500"],
    ["GET", "/v1/cluster-backup"],
    ...undoCalls(),
    ["DELETE", "/v1/cluster-backup"],
    ["POST", "/v1/rebuild", { repository: "/mnt/all", login: {}, successors: { old: "n1" }, areOldHostsOff: true }],
    ["GET", "/v1/rebuild"],
    ["DELETE", "/v1/restore-warnings"],
    ["POST", "/v1/notification-channels", { kind: "webhook", address: receiverUrl }],
    ["POST", "/v1/notification-channels/webhook/test"],
    ["GET", "/v1/notification-channels"],
    ["GET", "/v1/notifications"],
    ["DELETE", "/v1/notification-channels/webhook"],
    ["PUT", "/v1/secrets/token", { data: "eA==" }],
    ["GET", "/v1/secrets"],
    ["GET", "/v1/secrets/token"],
    ["DELETE", "/v1/secrets/token"],
    ["POST", "/v1/image-uploads", { digests: [digestOf(CONFIG)] }],
    ["PUT", `/v1/image-uploads/${digestOf(CONFIG)}?size=${CONFIG.length}`, CONFIG],
    ["POST", "/v1/images", { name: "app", config: digestOf(CONFIG) }],
    ["GET", "/v1/images"],
    ["GET", "/v1/image-checks"],
    ["GET", "/v1/stacks/shop/unmounted-volumes"],
    ["GET", "/v1/stacks/shop/local-paths"],
    ["DELETE", "/v1/images/app"],
    ["GET", "/v1/certificates"],
    ["GET", "/v1/authority"],
    ["PUT", "/v1/certificates/other", ownCertificate()],
    ["DELETE", "/v1/certificates/other"],
    ["POST", "/v1/certificates/auto.example.com/renew"],
    ["GET", "/v1/networks"],
    ...SINGLE_OBJECT_REQUESTS,
    ["GET", "/v1/volumes"],
    ["GET", "/v1/volumes/shop_data"],
    ["GET", "/v1/volume-sizes?volume=shop_data"],
    ["GET", "/v1/volume-risks"],
    ["DELETE", "/v1/volumes/shop_data/old-copies"],
    ["POST", "/v1/volumes/shop_data/use", { node: "n1" }],
    ["GET", "/v1/volumes/shop_data/backups"],
    ["GET", "/v1/volumes/shop_data/snapshots"],
    ["POST", "/v1/volumes/old_data/snapshots/search", { from: { repository: "/mnt/nas" } }],
    ["POST", "/v1/stacks/shop/earlier-backups", { volumes: [] }],
    ["POST", "/v1/volumes/shop_data/backup/verify"],
    ["POST", "/v1/volumes/shop_data/backup", {}],
    ["POST", "/v1/volumes/shop_data/restore", {}],
    ["DELETE", "/v1/volumes/shop_data/restore"],
    ["GET", "/v1/volumes/shop_data/data"],
    ["GET", "/v1/volumes/shop_data/listing?node=n1"],
    ["POST", "/v1/volumes/shop_data/listing?node=n1", { paths: ["index"] }],
    ["GET", "/v1/volumes/shop_data/sent-files"],
    ["POST", "/v1/volumes/shop_data/move", { node: "n1" }],
    ["PUT", "/v1/volumes/shop_data/data?allowEmpty=1", new Uint8Array(1_024)],
    ["POST", "/v1/rebalance?dryRun=1", {}],
    ["DELETE", "/v1/services/shop_web"],
    ["DELETE", "/v1/stacks/shop"],
    ["GET", "/v1/volume-deletions"],
    ["POST", "/v1/volumes/shop_data/forget", {}],
    ["POST", "/v1/volumes/shop_data/promote?dryRun=true"],
    ["POST", "/v1/volumes/shop_data/promote"],
    ["DELETE", "/v1/volumes/shop_data"],
    ["POST", "/v1/nodes", JOIN],
    ["POST", "/v1/node-invitations", { name: "pi1" }],
    ["GET", "/v1/node-invitations"],
    ["DELETE", "/v1/node-invitations/pi1"],
    ["POST", "/v1/nodes/n1/upgrade", {}],
  ];
}

const SINGLE_OBJECT_REQUESTS = [
  ["POST", "/v1/networks", { name: "front" }],
  ["DELETE", "/v1/networks/front"],
  ["PUT", "/v1/configs/site", { data: "eA==" }],
  ["GET", "/v1/configs"],
  ["GET", "/v1/configs/site"],
  ["DELETE", "/v1/configs/site"],
  ["POST", "/v1/stacks/blog/secrets", { name: "blog_key", data: "eA==" }],
  ["POST", "/v1/services", { spec: serviceOf("blog", "web") }],
  ["PUT", "/v1/services/blog_web?force=1", { spec: serviceOf("blog", "web") }],
] as const;

const JOIN = { user: "root", host: "h", port: 22, identities: [], jump: [], knownHosts: [], acceptNewHostKey: true };

class Checker {
  readonly #document: Document;
  readonly #ajv = new Ajv2020({ strict: false, allErrors: true });
  readonly #validators = new Map<string, ValidateFunction>();

  constructor(document: Document) {
    this.#document = document;
    (addFormats as unknown as (ajv: Ajv2020) => void)(this.#ajv);
    this.#ajv.addSchema(document, "davit");
  }

  get operationIds(): readonly string[] {
    return Object.values(this.#document.paths).flatMap((methods) =>
      Object.values(methods).map(({ operationId }) => operationId),
    );
  }

  /** Finds the operation that matches a request. */
  operationOf(method: string, path: string): { readonly template: string; readonly operation: Operation } {
    const [plain = ""] = path.split("?");
    const fits = (template: string): boolean => new RegExp(`^${template.replace(/\{\w+\}/g, "[^/]+")}$`).test(plain);
    const templates = Object.keys(this.#document.paths).filter(fits);
    const template = templates.find((one) => !one.includes("{")) ?? templates[0] ?? "";
    const operation = this.#document.paths[template]?.[method.toLowerCase()];
    if (operation === undefined) throw new Error(`${method} ${path} is not in the document`);
    return { template, operation };
  }

  /** Returns the ways in which a response violates the document, or an empty list. */
  async violations(method: string, path: string, response: Response): Promise<readonly string[]> {
    const { template, operation } = this.operationOf(method, path);
    const status = response.status in operation.responses ? String(response.status) : "default";
    const content = operation.responses[status]?.content;
    const type = (response.headers.get("content-type") ?? "").split(";")[0] ?? "";
    const text = await response.text();
    if (content === undefined) return text === "" ? [] : [`${status} has a body that is not in the document`];
    if (!(type in content)) return [`${status} has the type ${type}, the document ${Object.keys(content).join()}`];
    const escaped = [template, method.toLowerCase(), "responses", status, "content", type, "schema"].map((part) =>
      encodeURIComponent(part.replaceAll("~", "~0").replaceAll("/", "~1")),
    );
    const validate = this.#validator(`davit#/paths/${escaped.join("/")}`);
    const isPlain = (content[type] as { readonly schema?: { readonly type?: string } }).schema?.type === "string";
    return (isPlain ? [text] : valuesOf(type, text)).flatMap((value) =>
      validate(value) ? [] : (validate.errors ?? []).map((error) => `${error.instancePath} ${error.message ?? ""}`),
    );
  }

  #validator(reference: string): ValidateFunction {
    const known = this.#validators.get(reference) ?? this.#ajv.compile({ $ref: reference });
    this.#validators.set(reference, known);
    return known;
  }
}

/**
 * Returns the values to validate: the JSON body, or the data of each event in a stream. The `problem` and `end` events
 * are skipped because they are the same in all streams.
 */
function valuesOf(type: string, text: string): readonly unknown[] {
  if (type !== "text/event-stream") return [JSON.parse(text)];
  return text
    .split("\n\n")
    .filter((message) => /^event: (?!problem|end)/m.test(message))
    .map((message): unknown => JSON.parse(/^data: (.*)$/m.exec(message)?.[1] ?? ""));
}

function undoCalls(): readonly Call[] {
  const blog = (image: string) => composeStack("blog", { db: { ...on("n1", "db:/db"), image } });
  return [
    ["PUT", "/v1/stacks/blog", blog("db:v1")],
    [ADVANCE_TIME, "30000"],
    ["PUT", "/v1/stacks/blog", blog("db:v2.0")],
    ["GET", "/v1/stacks/blog/update-backup"],
    [ADVANCE_TIME, "30000"],
    ["GET", "/v1/stacks/blog/snapshots"],
    ["POST", "/v1/stacks/blog/restore?dryRun=true", {}],
    ["POST", "/v1/stacks/blog/data-rollback", {}],
    ["GET", "/v1/stacks/blog/data-rollback"],
  ];
}

function send({ socketPath }: Serving, [method, path, body]: Call): Promise<Response> {
  return fetch(`http://localhost${path}`, {
    method,
    unix: socketPath,
    ...(body === undefined
      ? {}
      : body instanceof Uint8Array
        ? { body }
        : {
            body: JSON.stringify(body),
            headers: {
              "content-type": "application/json",
              "idempotency-key": `${path} ${JSON.stringify(body).length}`,
            },
          }),
  });
}

describe("the published OpenAPI document", () => {
  test("a real response of every operation conforms to the published OpenAPI document", async () => {
    const serving = await serve();
    await populateCluster(serving);
    const { backend, client } = serving;
    backend.model.node("n3");
    addRebuild(serving);
    setList(backend.model.state, "unreportedHost", [{ name: "n9", host: "10.0.0.9" }]);
    for (const [id, cluster] of backend.model.state.cluster)
      backend.model.state.cluster.set(id, {
        ...cluster,
        restore: { missing: [], uncheckedServices: [], uncheckedNodes: [] },
      });
    backend.model.state.certificate.set("auto.example.com", {
      id: "auto.example.com",
      index: 1,
      source: "internal",
      hosts: ["auto.example.com"],
    });
    for (const { id } of backend.model.state.volume.values()) {
      const last = { atMs: 0, snapshot: "1a2b3c4d", bytes: 5 };
      backend.model.state.volumeBackup.set(id, { id, repository: "/mnt/nas", lastBackup: last });
    }
    backend.snapshotsOf = () => [{ id: "1a2b3c4d", atMs: 0 }];
    backend.logsOf = () => ({ lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text: "hello" }] });
    const [address, steps] = [{ host: "10.0.0.9", port: 2222 }, new Map([["engine", "install Docker"]])];
    backend.hostsJoining = [{ address, name: "n9", startedAtMs: 0, steps }];
    backend.joinSteps = [{ step: "look", state: "done", message: "looked", elapsedMs: 1 }];
    const checker = new Checker((await client.openapi()) as unknown as Document);
    const { volume, volumeReplica } = backend.model.state;
    for (const { id } of volume.values())
      volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n3"), snapshotAtMs: 1_000 });
    const knownFolders = [{ nodeId: asId<"node">("n2"), nodeName: "n2", path: "/srv/db", directory: "first" }];
    setList(backend.model.state, "knownFolder", knownFolders);
    const seen = new Set<string>();
    for (const call of everyCall(startReceiver().url)) {
      const [method, path] = call;
      if (method === ADVANCE_TIME) {
        backend.clusterRepository.work();
        backend.run(Number(path));
        if (seen.has("changeClusterBackup")) backend.clusterRepository.createVolumes();
        continue;
      }
      const response = await send(serving, call);
      const isDone = response.status < 300 ? "done" : await response.clone().text();
      const faults = await checker.violations(method, path, response);
      expect({ method, path, isDone, faults }).toEqual({ method, path, isDone: "done", faults: [] });
      seen.add(checker.operationOf(method, path).operation.operationId);
    }
    const exporting = await serve();
    exporting.backend.model.node("n1");
    for (const path of Object.values(await addExportableStack(exporting))) {
      const response = await send(exporting, ["GET", path]);
      expect([path, response.status, await checker.violations("GET", path, response)]).toEqual([path, 200, []]);
      seen.add(checker.operationOf("GET", path).operation.operationId);
    }
    const all = checker.operationIds;
    // OpenAPI cannot describe WebSockets. A watch never ends, so watch.test.ts checks its events.
    const unseen = all.filter((id) => !seen.has(id)).sort();
    expect(unseen).toEqual(["connectToTask", "copyTaskFiles", "execInTask", "readSnapshotFiles", "runOneOff", "watch"]);
  });

  test("the 401 response of every protected operation conforms to the published OpenAPI document", async () => {
    const serving = await serve();
    const checker = new Checker((await serving.client.openapi()) as unknown as Document);
    for (const call of everyCall(startReceiver().url)) {
      const [method, path] = call;
      if (method === ADVANCE_TIME || checker.operationOf(method, path).operation.operationId === "getHealth") continue;
      const response = await fetch(`${serving.url}${path}`, { method });
      expect([path, response.status, await checker.violations(method, path, response)]).toEqual([path, 401, []]);
    }
  });
});
