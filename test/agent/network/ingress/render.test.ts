// Tests the rendered HAProxy config. A golden file covers every option (the lab tests have HAProxy validate it), and
// hostile values must stay inside their quotes.

import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { createHasher } from "#system/hasher.ts";
import { FULL_ROUTE } from "#test/fakes/full-route.ts";
import { EMPTY_POOL, planBackendPool, SPARE_BACKENDS } from "#workers/agent/network/ingress/config/backend-pool.ts";
import type { ProxyRoute } from "#workers/agent/network/ingress/config/proxy-config.ts";
import { quoteWord } from "#workers/agent/network/ingress/config/quote.ts";
import {
  backendInput,
  DEFAULT_BACKEND_INPUT,
  renderBackendBody,
} from "#workers/agent/network/ingress/config/render-backend.ts";
import {
  backendSignature,
  globalSettingsFor,
  renderConfig,
} from "#workers/agent/network/ingress/config/render-config.ts";
import { DIRECTORY } from "./fake-proxy.ts";

const hasher = createHasher();
const hash = (text: string): string => hasher.hash(text);

const { redirectTo: _redirectTo, ...SERVED_ROUTE } = FULL_ROUTE;
const FULL: IngressSpec = {
  ...SERVED_ROUTE,
  host: "api.example.com",
  path: "/v1",
  port: 9090,
  tls: "internal",
  users: [{ name: "ann", hash: "$6$salt$0123456789" }],
  requestHeaders: { "X-From": "50% of 'it'" },
};

function proxyRoute(spec: IngressSpec, addresses: readonly string[]): ProxyRoute {
  const servers = addresses.map((address) => ({ address, port: spec.port, weight: 100 }));
  const key = `${spec.host}${spec.path === "/" ? "" : spec.path}/`;
  return { key, serviceId: asId("s1"), serviceName: "shop_web", spec, isInMaintenance: false, servers };
}

function backendPoolOf(routes: readonly ProxyRoute[]) {
  const demands = routes.map((route) => ({
    key: route.key,
    input: backendInput(route),
    serverCount: route.servers.length,
  }));
  return planBackendPool(
    EMPTY_POOL,
    demands,
    backendSignature(DEFAULT_BACKEND_INPUT, hash),
    (input) => backendSignature(input, hash),
    globalSettingsFor(routes),
  );
}

test("the HAProxy config for a plain route, a route with every option and a spare backend matches its golden file", async () => {
  const plain: IngressSpec = { host: "shop.example.com", path: "/", port: 8080, tls: "auto" };
  const routes = [proxyRoute(FULL, ["10.210.1.2", "10.210.2.2"]), proxyRoute(plain, ["10.210.1.3"])];
  const layout = backendPoolOf(routes);
  expect(layout.backends).toHaveLength(2 + SPARE_BACKENDS);
  const shown = { ...layout, backends: layout.backends.slice(0, 3) };
  const text = renderConfig({
    paths: { directory: DIRECTORY, runtimeDirectory: "/run/davit-ingress" },
    pool: shown,
    routes,
    hash,
  });
  await expect(text).toMatchFileSnapshot(join(import.meta.dirname, "../../../golden/haproxy.cfg"));
});

test("the HAProxy config for an SNI route, with its TCP frontend and passthrough backend, matches its golden file", async () => {
  const tcp: IngressSpec = {
    host: "db.example.com",
    path: "/",
    port: 5432,
    tls: "off",
    protocol: "tcp",
    tunnelTimeoutMs: 600_000,
    allow: ["10.0.0.0/8"],
  };
  const routes = [proxyRoute(tcp, ["10.210.1.2"])];
  const layout = backendPoolOf(routes);
  const shown = { ...layout, backends: layout.backends.slice(0, 1) };
  const paths = { directory: DIRECTORY, runtimeDirectory: "/run/davit-ingress" };
  const text = renderConfig({ paths, pool: shown, routes, hash });
  await expect(text).toMatchFileSnapshot(join(import.meta.dirname, "../../../golden/haproxy-tcp.cfg"));
});

test("directives that HAProxy 2.4 of Ubuntu 22.04 does not support appear only inside version conditions", () => {
  const routes = [proxyRoute(FULL, ["10.210.1.2"])];
  const text = renderConfig({
    paths: { directory: DIRECTORY, runtimeDirectory: "/run/davit-ingress" },
    pool: backendPoolOf(routes),
    routes,
    hash,
  });
  const always = text.replaceAll(/^\.if version_atleast\(.*\)\n[^]*?^\.endif\n/gm, "");
  expect(text).toContain("close-spread-time");
  expect(always).not.toMatch(/close-spread-time|host_only|set-var-fmt/);
});

test("an allow list that exceeds HAProxy's argument limit is split over several lines, and timeouts are rounded to integers", () => {
  const allow = Array.from({ length: 120 }, (_, at) => `10.0.0.${at}`);
  const spec: IngressSpec = { ...FULL, allow, responseTimeoutMs: 10.4 };
  const lines = renderBackendBody(backendInput(proxyRoute(spec, [])), hash);
  expect(Math.max(...lines.map((line) => line.split(" ").length))).toBeLessThanOrEqual(64);
  expect(lines.filter((line) => line.startsWith("acl allowed "))).toHaveLength(3);
  expect(lines).toContain("http-request deny deny_status 403 unless allowed");
  expect(lines).toContain("timeout server 10ms");
});

test("planning HAProxy backends again for the same ingress routes changes nothing, and a new route reuses an existing backend", () => {
  const [one, two] = [
    proxyRoute({ host: "a.test", path: "/", port: 1, tls: "off" }, []),
    proxyRoute({ host: "b.test", path: "/", port: 1, tls: "off" }, []),
  ];
  const plan = (before: ReturnType<typeof backendPoolOf>, routes: readonly ProxyRoute[]) =>
    planBackendPool(
      before,
      routes.map((route) => ({ key: route.key, input: backendInput(route), serverCount: 0 })),
      backendSignature(DEFAULT_BACKEND_INPUT, hash),
      (input) => backendSignature(input, hash),
      globalSettingsFor(routes),
    );
  const first = plan(EMPTY_POOL, [one]);
  expect(plan(first, [one])).toEqual(first);
  const second = plan(first, [two]);
  expect(second.next).toBe(first.next);
  expect(second.backends.map(({ name }) => name).sort()).toEqual(first.backends.map(({ name }) => name).sort());
});

/**
 * Parses one argument as HAProxy does: single quotes protect everything, and a backslash outside them escapes the next
 * character. Returns undefined if the text is not exactly one argument.
 */
function unquoted(text: string): string | undefined {
  if (/[\r\n]/.test(text)) return undefined;
  let word = "";
  let isInside = false;
  for (let at = 0; at < text.length; at++) {
    const char = text[at] ?? "";
    if (char === "'") isInside = !isInside;
    else if (char === "\\" && !isInside) word += text[++at] ?? "";
    else if (!isInside && /[\s#"]/.test(char)) return undefined;
    else word += char;
  }
  return isInside ? undefined : word;
}

test("HAProxy parses any quoted value as exactly one argument", () => {
  const words = fc.oneof(fc.string({ unit: "grapheme-ascii" }), fc.stringMatching(/^[' "#\\%$\r\n]*$/));
  const onOneLine = (text: string): string => text.replace(/\r\n?|\n/g, " ");
  const check = () => fc.assert(fc.property(words, (text) => unquoted(quoteWord(text)) === onOneLine(text)));
  expect(check).not.toThrow();
});
