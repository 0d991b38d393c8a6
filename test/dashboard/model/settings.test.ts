// Tests that the dashboard shows a service's settings, and the differences between its versions, in Compose's words.

import { expect, test } from "vitest";
import { KNOWN_KEYS } from "#compose/keys/table.ts";
import type { ServiceSpec } from "#contract/services/service-spec.ts";
import { diffServiceSettings } from "#dashboard/model/differences.ts";
import { serviceSettings } from "#dashboard/model/service-settings.ts";
import { load, services } from "#test/compose/harness.ts";
import { FULL } from "#test/kubernetes/full-stack.ts";

const FILES = { "nginx.conf": "a", "site/index.html": "<p>", password: "x", "hello.ts": "" };

function specOf(service: string, files: Record<string, string> = {}): ServiceSpec {
  const text = `services:\n  web: ${service}\nvolumes: { data: {} }\nsecrets: { db: { file: ./password } }`;
  return services(load(text, { name: "shop", files: { ...FILES, ...files } }))["web"] ?? expect.fail("no service");
}

function linesOf(spec: ServiceSpec): readonly string[] {
  return serviceSettings(spec).map(({ key, value }) => `${key}: ${value}`);
}

test("the dashboard shows a service's settings with the keys and units of a Compose file", () => {
  const spec = specOf(`
    image: web:v1
    command: [serve, a b]
    environment: { PASSWORD: hunter2 }
    ports: ["8080:80", "53:53/udp"]
    volumes: ["data:/data:ro", "/srv:/srv"]
    secrets: [db]
    healthcheck: { test: "curl localhost", interval: 1m30s }
    deploy:
      replicas: 2
      resources: { limits: { memory: 512M } }
      placement: { constraints: [node.labels.disk == ssd] }
      update_config: { order: start-first }
    x-davit: { ingress: [{ host: shop.example.com, port: 80, max_body: 10m }] }`);
  expect(linesOf(spec)).toMatchInlineSnapshot(`
    [
      "image: web:v1",
      "command: ["serve", "a b"]",
      "volumes: shop_data:/data:ro",
      "volumes: /srv:/srv",
      "secrets: {source: shop_db, target: /run/secrets/db, mode: 0444}",
      "environment.PASSWORD: ••••••",
      "stop_grace_period: 10s",
      "ports: 53:53/udp",
      "ports: 8080:80",
      "networks: shop_default",
      "healthcheck.test: curl localhost",
      "healthcheck.interval: 90s",
      "healthcheck.timeout: 30s",
      "healthcheck.retries: 3",
      "healthcheck.start_period: 0s",
      "healthcheck.start_interval: 1s",
      "deploy.resources.limits.memory: 512m",
      "deploy.placement.constraints: node.labels.disk == ssd",
      "deploy.restart_policy.condition: any",
      "deploy.restart_policy.delay: 1s",
      "deploy.replicas: 2",
      "deploy.update_config.order: start-first",
      "x-davit.ingress: {host: shop.example.com, path: /, port: 80, tls: auto, max_body: 10m}",
    ]
  `);
});

test("the dashboard shows a function's file and timeout in its settings, but no image", () => {
  const lines = linesOf(specOf("{ x-davit: { function: { file: ./hello.ts, timeout: 5s } } }"));
  expect(lines).toEqual(expect.arrayContaining(["x-davit.function.file: hello.ts", "x-davit.function.timeout: 5s"]));
  expect(lines.join("\n")).not.toMatch(/^image|^environment|parts/m);
});

test("the dashboard shows every setting of a fully configured service under a valid Compose key", () => {
  const isKnown = (key: string): boolean => {
    let path = key === "x-davit.idle" ? "" : "services.*";
    for (const part of key.split(".")) {
      // the rest of the key is a name that the user has chosen, such as that of a label
      if (KNOWN_KEYS.childrenOf(path).size === 0 && KNOWN_KEYS.pathOf(path, part) !== `${path}.*`) break;
      path = KNOWN_KEYS.pathOf(path, part);
    }
    return KNOWN_KEYS.definitionOf(path) !== undefined;
  };
  const [spec] = FULL.services;
  const { strategy: _onlyForUpdates, ...rollback } = spec.rollback;
  const keys = serviceSettings({ ...spec, rollback }).map(({ key }) => key);
  expect(keys.length).toBeGreaterThan(100);
  expect([...keys, "container.image", "deploy.mounts"].filter((key) => !isKnown(key))).toEqual([
    "container.image",
    "deploy.mounts",
  ]);
});

test("the dashboard's service settings hide password hashes and the values of environment variables and request headers", () => {
  const spec = specOf(`
    image: web:v1
    environment: { A: hunter2 }
    post_start: [{ command: [init], environment: { B: hunter2 } }]
    x-davit:
      ingress: [{ host: a.example.com, port: 80, users: ["ann:$$6$$salt$$hunter2"], request_headers: { C: hunter2 } }]`);
  expect(linesOf(spec).join("\n")).toMatch(/environment.A: •.*B: •.*ann.*C: •/s);
  expect(linesOf(spec).join("\n")).not.toContain("hunter2");
});

test("the dashboard's comparison of two service versions lists removed, added and changed settings, even those whose content is hidden", () => {
  const mount = 'volumes: ["./nginx.conf:/etc/nginx.conf:ro"]';
  const before = specOf(`{ image: "web:v1", environment: { A: a, C: c }, ${mount} }`);
  const after = specOf(`{ image: "web:v2", environment: { B: b, C: d }, ${mount}, scale: 3 }`, { "nginx.conf": "b" });
  expect(diffServiceSettings(before, after).map(({ kind, key }) => `${kind} ${key}`)).toEqual([
    "removed image",
    "added image",
    "removed environment.A",
    "changed configs",
    "added environment.B",
    "changed environment.C",
  ]);
});
