// Tests that the API's OpenAPI document and responses match its contracts.

import { z } from "@hono/zod-openapi";
import { describe, expect, test } from "vitest";
import { progressView } from "#api/views/services/progress.ts";
import { ENDPOINTS } from "#contract/api.ts";
import { progressSchema } from "#contract/cluster/system.ts";
import { addExportableStack } from "../exportable-stack.ts";
import { addDataRollback, addRebuild, populateCluster, ownCertificate } from "../populate-cluster.ts";
import { serve } from "../serving.ts";

type Operation = {
  readonly operationId: string;
  readonly parameters?: readonly { readonly name: string; readonly in: string }[];
  readonly responses: Readonly<Record<string, unknown>>;
};
type Document = {
  readonly openapi: string;
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, unknown>> };
};

describe("the OpenAPI document", () => {
  test("the OpenAPI document lists every endpoint with a unique ID, its path parameters and an error response", async () => {
    const { client } = await serve();
    const document = (await client.openapi()) as unknown as Document;
    expect(document.openapi).toBe("3.1.0");
    const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => ({ path, method, ...operation })),
    );
    expect(operations.map((operation) => operation.operationId).sort()).toEqual([...ENDPOINTS.keys()].sort());
    expect(new Set(operations.map((operation) => operation.operationId)).size).toBe(operations.length);
    for (const { path, parameters = [], responses } of operations) {
      const inPath = [...path.matchAll(/\{(\w+)\}/g)].map((match) => match[1]);
      expect(parameters.filter((parameter) => parameter.in === "path").map((parameter) => parameter.name)).toEqual(
        inPath,
      );
      expect(Object.keys(responses)).toContain("default");
    }
  });

  test("every reference in the OpenAPI document resolves to a schema", async () => {
    const { client } = await serve();
    const document = (await client.openapi()) as unknown as Document;
    const references = [...JSON.stringify(document).matchAll(/"\$ref":"#\/components\/schemas\/(\w+)"/g)].map(
      (match) => match[1] ?? "",
    );
    expect(references.length).toBeGreaterThan(20);
    for (const name of references) expect(Object.keys(document.components.schemas)).toContain(name);
  });
});

describe("API responses", () => {
  const reads = [...ENDPOINTS.values()].filter(
    ({ method, sends }) => method === "GET" && sends !== "events" && sends !== "socket",
  );
  test("every GET endpoint responds with exactly the fields of its contract", async () => {
    const serving = await serve();
    await populateCluster(serving);
    await serving.client("PUT /v1/configs/{name}", { name: "site", body: { data: "eA==" } });
    await serving.client("PATCH /v1/cluster-backup", { body: { repository: "/mnt/nas" } });
    await serving.client("POST /v1/cluster-backup/runs", { body: {} });
    serving.backend.clusterRepository.work();
    addRebuild(serving);
    addDataRollback(serving);
    const exportPaths = await addExportableStack(serving);
    const refs: Readonly<Record<string, string>> = {
      nodes: "n1",
      services: "shop_web",
      jobs: "shop_seed",
      rollouts: "shop_web",
      tasks: "shop_web.1",
      stacks: "shop",
      volumes: "shop_data",
      secrets: "shared",
      configs: "site",
    };
    for (const { path: pattern, answer } of reads) {
      const path = exportPaths[pattern] ?? pattern.replace(/\{\w+\}/, () => refs[pattern.split("/")[2] ?? ""] ?? "");
      const response = await fetch(`http://localhost${path}`, { unix: serving.socketPath });
      expect([path, response.status]).toEqual([path, 200]);
      const isJson = response.headers.get("content-type")?.startsWith("application/json") === true;
      const body: unknown = isJson ? await response.json() : await response.text();
      expect([path, answer.parse(body)]).toEqual([path, body]);
    }
  });

  test("the certificate and maintenance endpoints check the caller's role and explain why a request is refused", async () => {
    const serving = await serve();
    await populateCluster(serving);
    const { client } = serving;
    const viewer = await serving.clientOf("viewer");
    await expect(
      viewer("POST /v1/services/{ref}/maintenance", { ref: "shop_web", body: { on: true } }),
    ).rejects.toThrow("viewer");
    await expect(viewer("PUT /v1/certificates/{name}", { name: "other", body: ownCertificate() })).rejects.toThrow(
      "viewer",
    );
    expect(await viewer("GET /v1/ingress")).toMatchObject([
      { host: "shop.example.com", certificate: "valid", options: ["sticky"] },
    ]);
    await client("POST /v1/services/{ref}/maintenance", { ref: "shop_web", body: { on: true } });
    expect(await client("GET /v1/ingress")).toMatchObject([{ maintenance: true }]);
    await expect(client("DELETE /v1/certificates/{name}", { name: "mine" })).rejects.toThrow(
      "uses it for shop.example.com",
    );
    await expect(client("POST /v1/certificates/{name}/renew", { name: "mine" })).rejects.toThrow(
      "you added it yourself",
    );
    await expect(
      client("PUT /v1/certificates/{name}", { name: "bad", body: { certificatePem: "x", keyPem: "y" } }),
    ).rejects.toThrow("add certificate bad");
    await client("PUT /v1/certificates/{name}", { name: "*.example.com", body: ownCertificate() });
    await client("DELETE /v1/certificates/{name}", { name: "*.example.com" });
    expect((await client("GET /v1/certificates")).map(({ name }) => name)).toEqual(["mine"]);
    const events = JSON.stringify(serving.backend.model.state.certificate.get("mine"));
    expect(events).not.toContain("PRIVATE KEY");
  });

  test("a service's progress view matches its schema", async () => {
    const serving = await serve();
    await populateCluster(serving);
    const { id } = await serving.client("GET /v1/services/{ref}", { ref: "shop_web" });
    const view: unknown = JSON.parse(JSON.stringify(progressView(serving.backend.world(), id, false)));
    expect(progressSchema.parse(view)).toEqual(view);
  });

  test("the ETag of an API response for one object is that object's version number", async () => {
    const serving = await serve();
    await populateCluster(serving);
    const etagOf = async (path: string): Promise<string | null> =>
      (await fetch(`http://localhost${path}`, { unix: serving.socketPath })).headers.get("etag");
    expect(await etagOf("/v1/services/shop_web")).toBe('"2"');
    expect(await etagOf("/v1/nodes/n1")).toBe('"1"');
    expect(
      z
        .string()
        .nullable()
        .parse(await etagOf("/v1/nodes")),
    ).toBeNull();
  });
});
