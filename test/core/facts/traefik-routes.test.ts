// Tests the translation of Traefik's labels into routes of the ingress.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { serviceWarnings } from "#core/commands/warnings/deploy-warnings.ts";
import { ingressLineOf } from "#core/facts/network/traefik-routes.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { web } from "#test/compose/harness.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

test("routers for HTTP and HTTPS become one route, and what has no translation is named", () => {
  const line = ingressLineOf({
    "traefik.http.routers.a.rule": "Host(`a.test`) && PathPrefix(`/api`)",
    "traefik.http.routers.a.tls.certResolver": "le",
    "traefik.http.routers.a.middlewares": "auth",
    "traefik.http.routers.b.rule": "Host(`a.test`) && PathPrefix(`/api`)",
    "traefik.http.routers.c.rule": "Host(`c.test`) && ClientIP(`10.0.0.1`)",
  });
  expect(line).toBe(
    'x-davit: {ingress: [{host: a.test, path: /api, port: PORT, users: ["NAME:HASH"]}]} (this leaves out traefik.http.routers.a.middlewares, traefik.http.routers.c.rule)',
  );
});

test("any list of hosts becomes YAML with a route for each, to the port of the router's service", async () => {
  const hostLists = fc.uniqueArray(fc.domain(), { minLength: 1 });
  const property = fc.property(hostLists, fc.constantFrom("`, `", "`) || Host(`"), (hosts, separator) => {
    const line = ingressLineOf({
      "traefik.http.routers.a.rule": `Host(\`${hosts.join(separator)}\`)`,
      "traefik.http.routers.a.service": "web@docker",
      "traefik.http.services.admin.loadbalancer.server.port": "81",
      "traefik.http.services.web.loadbalancer.server.port": "80",
    });
    expect(parse(line ?? "")).toEqual({
      "x-davit": { ingress: hosts.map((host) => ({ host, port: 80, tls: "off" })) },
    });
  });
  await fc.assert(property, { seed: 1 });
});

const LABELS =
  'labels: ["traefik.http.routers.a.rule=Host(`a.test`)", traefik.http.services.a.loadbalancer.server.port=81]';

function withImage(image: string): ServiceSpec {
  const { template, ...spec } = web("init: true");
  return { ...spec, template: { ...template, container: { ...template.container, image } } };
}

test.each([LABELS, `deploy: { ${LABELS} }`])("a deployment shows the routes while no Traefik reads %s", (keys) => {
  const model = new WorldModel();
  const warningsOf = (...services: readonly ServiceSpec[]): string => serviceWarnings(model.state, services).join();
  const line = "x-davit: {ingress: [{host: a.test, port: 81, tls: off}]}";
  expect(warningsOf(web(keys), withImage("traefik/whoami"))).toContain(line);
  expect(warningsOf({ ...web(line), ...web(keys) })).not.toContain("Traefik");
  expect(warningsOf(web(keys.replace("[", "[traefik.enable=false, ")))).not.toContain("Traefik");
  expect(warningsOf(web(keys), withImage("traefik:v3"))).not.toContain("Traefik");
  model.deploy("proxy", { kind: "replicated", replicas: 1 }, withImage("traefik:v3").template);
  expect(warningsOf(web(keys))).not.toContain("Traefik");
});

test.each([
  ["basicauth.users", true],
  ["ipallowlist.sourcerange", true],
  ["redirectscheme.scheme", false],
])("whether the route for a middleware with %s asks for users: %s", (setting, asks) => {
  const line = ingressLineOf({
    "traefik.http.routers.a.rule": "Host(`a.test`)",
    "traefik.http.routers.a.middlewares": "m@docker",
    [`traefik.http.middlewares.m.${setting}`]: "x",
  });
  expect(line?.includes("users:")).toBe(asks);
});
