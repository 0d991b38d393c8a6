// Tests that the Docker API refuses by name what davit cannot do, and answers bad requests with 400.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { isRecord } from "#docker-api/shapes.ts";
import { deployStack, plainService, serveDocker } from "./serving.ts";

const container = (fields: object): object => plainService("web", fields);

const REFUSALS: readonly (readonly [route: string, body: unknown, text: string])[] = [
  ["GET /containers/json", undefined, "davit ps"],
  ["POST /containers/create", {}, "davit run"],
  ["POST /build", {}, "davit deploy --build"],
  ["GET /swarm", undefined, "davit node add"],
  ["GET /services?filters={", undefined, "filters is not JSON"],
  ['GET /services?filters={"colour":["red"]}', undefined, "'colour'"],
  ['GET /events?filters={"type":["container"]}', undefined, "'container'"],
  ["GET /services/%", undefined, "not correctly encoded"],
  ["POST /services/web/update", {}, "version"],
  ["POST /services/create", "{", "not JSON"],
  ["POST /services/create", " ".repeat(3_000_000), "larger than 2 MiB"],
  ["POST /services/create", {}, "needs an Image"],
  ["POST /services/create", container({ Colour: "red" }), "TaskTemplate.ContainerSpec has the field 'Colour'"],
  ["POST /services/create", container({ Env: "A=1" }), "TaskTemplate.ContainerSpec.Env must be a list"],
  ["POST /services/create", container({ Env: ['A={{index .Service.Labels "a"}}'] }), "the placeholder"],
  ["POST /services/create", container({ Isolation: "hyperv" }), "TaskTemplate.ContainerSpec.Isolation"],
  ["POST /services/create", container({ Privileges: { CredentialSpec: { File: "x" } } }), "CredentialSpec"],
  ["POST /services/create", container({ Mounts: [{ Type: "cluster", Target: "/d" }] }), "not 'cluster'"],
  ["POST /services/create", container({ Mounts: [{ Source: "d", Target: "/d" }] }), "Source must be an absolute"],
  ["POST /services/create", container({ Mounts: [{ Type: "volume", Source: "{{.X}}", Target: "/d" }] }), "per_replica"],
  ["POST /services/create", container({ Healthcheck: { Test: ["true"] } }), "Healthcheck.Test"],
  ["POST /services/create", container({ Healthcheck: { Interval: 1e6 } }), "the minimum is 100ms"],
  ["POST /services/create", plainService("Web"), "is not a service name"],
  ["POST /services/create", plainService("web", {}, { EndpointSpec: { Ports: [{ Protocol: "sctp" }] } }), "'sctp'"],
  ["POST /networks/create", { Name: "a", Driver: "macvlan" }, "-d overlay"],
  ["POST /networks/create", { Name: "a", IPAM: { Config: [{ Subnet: "10.0.0.0/24" }] } }, "IPAM.Config"],
  ["POST /networks/create", { Name: "a", Options: { mtu: "1" } }, "'mtu'"],
  ["POST /secrets/create", { Name: "a", Driver: { Name: "vault" } }, "Driver"],
  ["POST /configs/create", { Name: "a", Data: "eA==", Templating: { Name: "golang" } }, "Templating"],
  ["POST /configs/create", { Name: "a", Data: "?" }, "not base64"],
  ["POST /configs/create", { Name: "a b", Data: "eA==" }, "a name has"],
];

test.each(REFUSALS.map(([route, body, text]) => ({ route, body, text })))(
  "$route is refused with a message that has $text",
  async ({ route, body, text }) => {
    const { docker, backend } = await serveDocker();
    const answer = await docker.refusal(route, body);
    expect([answer.slice(0, 3), backend.revision()]).toEqual(["400", 0]);
    expect(answer).toContain(text);
  },
);

test("an error has the exact content type that docker 20.10 needs to print its message", async () => {
  const { docker } = await serveDocker();
  expect((await docker.send("GET /services/web")).headers.get("content-type")).toBe("application/json");
});

test("field names may have any case and null values, as Docker's Python library sends them", async () => {
  const { docker, client } = await serveDocker();
  const spec = { name: "web", Mode: { replicated: { Replicas: 2 } }, Labels: null };
  await docker.call("POST /services/create", {
    ...spec,
    TaskTemplate: { ContainerSpec: { Image: "web", Args: null } },
  });
  expect(await client("GET /v1/services")).toMatchObject([{ name: "web", desired: 2 }]);
});

type Path = readonly string[];

function pathsIn(value: unknown): readonly Path[] {
  if (typeof value !== "object" || value === null) return [[]];
  const children = Object.entries(value).flatMap(([key, child]) => pathsIn(child).map((path) => [key, ...path]));
  return [[], ["Extra"], ...children];
}

function withValueAt(value: unknown, [key, ...rest]: Path, replacement: unknown): unknown {
  if (key === undefined) return replacement;
  if (isRecord(value)) return { ...value, [key]: withValueAt(value[key], rest, replacement) };
  return (value as unknown[]).map((item, index) =>
    String(index) === key ? withValueAt(item, rest, replacement) : item,
  );
}

const ODD_VALUES = fc.oneof(
  fc.jsonValue({ maxDepth: 2 }),
  fc.constantFrom<unknown>(undefined, "", "..", "a/b", "\0", "\ud800", "__proto__", -1, 0.5, 2 ** 53, 2 ** 63, 1e308),
  fc.constantFrom<unknown>("x".repeat(300), "x".repeat(200_000), Array.from({ length: 2_000 }, String), [null], [{}]),
);

test("a missing, extra, huge or wrongly typed field never causes a server error", async () => {
  const { docker, errors, backend } = await serveDocker();
  const service = { ...(await deployStack(docker, "shop")), EndpointSpec: { Ports: [{ TargetPort: 80, Name: "a" }] } };
  const data = { Name: "a", Labels: { a: "b" }, Data: "eA==" };
  const requests = Object.entries({
    "/services/create": { ...service, Name: "shop_other" },
    "/services/shop_web/update": service,
    "/networks/create": { Name: "a", Driver: "overlay", IPAM: { Config: [] }, Options: {}, Labels: { a: "b" } },
    "/secrets/create": data,
    "/configs/create": data,
    "/nodes/n1/update": { Labels: { a: "b" }, Role: "worker", Availability: "active" },
  }).flatMap(([path, body]) => pathsIn(body).map((field) => ({ path, body, field })));
  await fc.assert(
    fc.property(fc.constantFrom(...requests), ODD_VALUES, async ({ path, body, field }, value) => {
      const isUpdate = path.endsWith("/update");
      const read = isUpdate ? await docker.call<{ Version: { Index: number } }>(`GET ${path.slice(0, -7)}`) : undefined;
      const changed = JSON.stringify(withValueAt(body, field, value)) ?? "";
      const response = await docker.send(`POST ${path}?version=${read?.Version.Index}`, changed);
      expect(`${response.status} ${await response.text()}`).toMatch(/^(20[01]|40[049]) /);
      // Whatever was accepted can be planned and shown.
      if (!response.ok) return;
      backend.run(1);
      await docker.call("GET /services?status=true");
      await docker.send("DELETE /services/shop_other");
    }),
    { numRuns: 400 },
  );
  expect(errors).toEqual([]);
});
