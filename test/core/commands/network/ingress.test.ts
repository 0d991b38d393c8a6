// Tests the commands for ingress: validation of routes, conflicts between services, certificates and maintenance mode.

import { describe, expect, test } from "vitest";
import type { CommandContext } from "#core/commands/base/command.ts";
import { findIngressConflicts, validateIngress } from "#core/commands/checks/check-ingress.ts";
import {
  validateCertificateReferences,
  putCertificate,
  removeCertificate,
  renewCertificate,
} from "#core/commands/network/certificates.ts";
import { joinDifferences, describeSpecChange } from "#core/commands/services/describe-change.ts";
import { setMaintenance } from "#core/commands/services/maintenance.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, emptyState, type MutableState } from "#core/model/world.ts";
import { serviceOf } from "#test/fakes/stacks.ts";

const CONTEXT = { nowMs: 1_800_000_000_000 } as CommandContext;

function spec(name: string, ingress: readonly Partial<IngressSpec>[], more: Partial<ServiceSpec> = {}): ServiceSpec {
  const routes = ingress.map((route): IngressSpec => ({
    host: "a.example.com",
    path: "/",
    port: 80,
    tls: "auto",
    ...route,
  }));
  return { ...serviceOf("shop", "web"), name, ingress: routes, ...more };
}

const messagesOf = (faults: readonly { readonly message: string }[]): readonly string[] =>
  faults.map(({ message }) => message);

describe("ingress routes", () => {
  test.each([
    [{ host: `${"a".repeat(500)}.com` }, "has 504 characters"],
    [{ host: "2001:db8::1" }, "is an IPv6 address"],
    [{ host: "*" }, "has a * that is not exactly the first label"],
    [{ redirectTo: "b.test\n  bind :1" }, "has a port"],
    [{ redirectTo: "%[env(x)]" }, "is not a host name"],
    [{ port: 0 }, "port 0 is not from 1 to 65535"],
    [{ path: "/../x" }, "has a '.' or '..' segment"],
    [{ requestHeaders: { "X-A": "a\r\nb" } }, "X-A has a value with several lines"],
    [{ users: [{ name: "ann", hash: "secret" }] }, "users: 'ann' must be NAME:HASH"],
    [{ deny: ["2001:db8::/129"] }, "is not an IP address"],
    [{ allow: ["::/0"] }, "would also match IPv4 clients"],
    [{ deny: ["10.0.0.256"] }, "is not an IP address"],
    [{ allow: ["010.0.0.09/8"] }, "is not an IP address"],
    [{ errorPages: { "503": "x".repeat(9_000) } }, "a page has at most"],
    [{ errorPages: { "503": "é".repeat(8_000) } }, "in 15000 bytes"],
    [{ maintenancePage: "" }, "the page is empty"],
    [{ protocol: "tcp" }, "protocol tcp needs the containers to handle TLS"],
    [{ protocol: "tcp", tls: "off", path: "/a" }, "routed by host name only"],
    [{ protocol: "tcp", tls: "off", maxBodyBytes: 1 }, "not possible with 'max_body'"],
    [{ tunnelTimeoutMs: 2_592_000_000 }, "tunnel_timeout: must be from 10ms to 576h"],
    [{ rateLimit: { requests: 0, perMs: 1_000 } }, "rate_limit.requests: 0"],
  ] as const)("the ingress route %o is rejected with a clear message", (route, fault) => {
    expect(messagesOf(validateIngress(spec("web", [route]))).join()).toContain(fault);
  });

  test("two services cannot have ingress routes for the same host name and path, whether or not they are in the same stack", () => {
    const [web, api] = [spec("shop_web", [{}]), spec("shop_api", [{}, { path: "/api" }])];
    expect(messagesOf(findIngressConflicts([web, api], [], false))).toEqual([
      "ingress a.example.com/: shop_web already has this route",
    ]);
    expect(messagesOf(findIngressConflicts([api], [web], false))).toEqual([
      "ingress a.example.com/: shop_web already has this route",
    ]);
    expect(findIngressConflicts([spec("shop_api", [{ path: "/api" }])], [web], false)).toEqual([]);
  });

  test("a host name that is routed by SNI cannot also have path-based ingress routes to another service", () => {
    const tcp = spec("shop_db", [{ protocol: "tcp", tls: "off" }]);
    expect(validateIngress(tcp)).toEqual([]);
    const message = "ingress a.example.com/api: shop_db already gets all connections to a.example.com (protocol tcp)";
    expect(messagesOf(findIngressConflicts([tcp], [spec("shop_api", [{ path: "/api" }])], false))).toEqual([message]);
    expect(messagesOf(findIngressConflicts([spec("shop_api", [{ path: "/api" }])], [tcp], false))).toEqual([message]);
    expect(findIngressConflicts([spec("shop_api", [{ host: "b.example.com", path: "/api" }])], [tcp], false)).toEqual(
      [],
    );
  });

  test("a wildcard host needs the ACME challenge dns-01 or an internal certificate", () => {
    expect(messagesOf(findIngressConflicts([spec("web", [{ host: "*.example.org" }])], [], false)).join()).toContain(
      "needs the ACME challenge dns-01",
    );
    expect(findIngressConflicts([spec("web", [{ host: "*.example.org" }])], [], true)).toEqual([]);
    expect(findIngressConflicts([spec("web", [{ host: "*.example.org", tls: "internal" }])], [], false)).toEqual([]);
  });

  test("an ingress route conflicts with a service that publishes port 443, whichever was deployed first", () => {
    const web = spec("shop_web", [{}]);
    const template = web.template;
    const taker = {
      ...web,
      name: "other_proxy",
      template: {
        ...template,
        ports: [{ target: 80, published: { from: 443, to: 443 }, protocol: "tcp", mode: "host" }],
      },
    } as ServiceSpec;
    const { ingress: _ingress, ...without } = taker;
    expect(messagesOf(findIngressConflicts([without], [web], false)).join()).toContain(
      "publishes tcp port 443, which the ingress routes of shop_web need",
    );
    expect(messagesOf(findIngressConflicts([web], [without], false)).join()).toContain("publishes tcp port 443");
    expect(findIngressConflicts([without], [], false)).toEqual([]);
  });

  test("the deploy plan lists added, changed and removed ingress routes", () => {
    const before = spec("web", [{}, { host: "b.example.com" }]);
    const plain = joinDifferences(describeSpecChange(before, spec("web", [{}, { host: "c.example.com" }])));
    expect(plain).toBe("ingress -b.example.com/ +c.example.com/");
    expect(
      joinDifferences(describeSpecChange(before, spec("web", [{ sticky: true }, { host: "b.example.com" }]))),
    ).toBe("ingress ~a.example.com/");
  });
});

describe("certificates", () => {
  const encrypted = {
    hosts: ["a.example.com", "*.b.example.com"],
    issuer: "test",
    notBeforeMs: 0,
    notAfterMs: 1,
    encryptedPem: "v1.x",
  };

  function stateWith(ingress: readonly Partial<IngressSpec>[]): MutableState {
    const state = emptyState();
    const full = spec("shop_web", ingress);
    state.service.set("s1", { id: "s1", index: 3, name: "shop_web", version: 1 } as never);
    state.serviceVersion.set("s1/1", { id: "s1/1", serviceId: "s1", version: 1, spec: full } as never);
    return state;
  }

  test("an ingress route can only use a certificate that exists and covers the route's host name", () => {
    const state = stateWith([]);
    const faults = (host: string, certificate: string) =>
      messagesOf(validateCertificateReferences([spec("web", [{ host, tls: { certificate } }])], state)).join();
    expect(faults("a.example.com", "mine")).toContain("there is no certificate 'mine'");
    applyChanges(state, putCertificate("mine", encrypted)(state, CONTEXT).changes);
    expect(faults("a.example.com", "mine")).toBe("");
    expect(faults("x.b.example.com", "mine")).toBe("");
    expect(faults("x.y.b.example.com", "mine")).toContain("certificate mine is for a.example.com, *.b.example.com");
    expect(faults("a.example.com", "mini")).toContain("did you mean mine?");
  });

  test("a certificate cannot be removed while a route names it explicitly, even if an earlier route only matches the certificate by host name", () => {
    const state = stateWith([{}, { host: "x.b.example.com", tls: { certificate: "a.example.com" } }]);
    applyChanges(state, putCertificate("a.example.com", encrypted)(state, CONTEXT).changes);
    expect(() => removeCertificate("a.example.com")(state, CONTEXT)).toThrow("uses it for x.b.example.com");
  });

  test("while a route uses a certificate, the certificate cannot be removed or replaced by one that does not cover the route's host", () => {
    const state = stateWith([{ tls: { certificate: "mine" } }]);
    applyChanges(state, putCertificate("mine", encrypted)(state, CONTEXT).changes);
    expect(() => putCertificate("mine", { ...encrypted, hosts: ["c.example.com"] })(state, CONTEXT)).toThrow(
      "it does not cover a.example.com",
    );
    expect(() => removeCertificate("mine")(state, CONTEXT)).toThrow("shop_web uses it for a.example.com");
    expect(() => renewCertificate("mine")(state, CONTEXT)).toThrow("you added it yourself");
    expect(() => removeCertificate("nine")(state, CONTEXT)).toThrow("there is no certificate 'nine'");
    expect(() => putCertificate("no name", encrypted)(state, CONTEXT)).toThrow("is not a valid name");
  });

  test("maintenance mode can be turned on and off, is idempotent, and requires an ingress route", () => {
    const state = stateWith([{}]);
    const outcome = setMaintenance({ ref: "shop_web", isOn: true })(state, CONTEXT);
    applyChanges(state, outcome.changes);
    expect(outcome.result).toMatchObject({ maintenance: true, index: 4 });
    expect(setMaintenance({ ref: "shop_web", isOn: true })(state, CONTEXT).changes).toEqual([]);
    applyChanges(state, setMaintenance({ ref: "shop_web", isOn: false })(state, CONTEXT).changes);
    expect(state.service.get("s1")?.maintenance).toBeUndefined();
    const without = stateWith([]);
    expect(() => setMaintenance({ ref: "shop_web", isOn: true })(without, CONTEXT)).toThrow("it has no ingress route");
  });
});
