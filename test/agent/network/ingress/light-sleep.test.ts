// Tests that the proxy leaves the unused task of a service with light sleep alone.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { proxyConfig } from "#workers/agent/network/ingress/config/proxy-config.ts";
import { backendInput, renderBackendBody } from "#workers/agent/network/ingress/config/render-backend.ts";

function serverOptionsOf(flag: { readonly sleepsLightly?: true }): string | undefined {
  const routes = [{ host: "a.test", path: "/", port: 80, tls: "off" }] as const;
  const section = { kind: "ingress", serviceId: asId<"service">("a"), name: "a", maintenance: false, routes } as const;
  const config = proxyConfig({ services: [], ingress: [{ ...section, ...flag }], certificates: [], challenges: [] });
  return config.routes.flatMap((route) => renderBackendBody(backendInput(route), String)).at(-1);
}

test("the proxy neither checks the task of a service with light sleep nor keeps idle connections to it", () => {
  expect(serverOptionsOf({})).toContain(" check ");
  expect(serverOptionsOf({ sleepsLightly: true })).toBe("default-server weight 1 pool-max-conn 0");
});
