// Tests strings of a specification that end up in a file, rule or command on a node. The API rejects strings that could
// be misinterpreted there. Invalid strings stored by an earlier release are not sent to nodes.

import { describe, expect, test } from "vitest";
import type { DavitError } from "#core/base/errors.ts";
import { findIgnoredSettings } from "#core/commands/checks/ignored-settings.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import type { IngressSpec } from "#core/model/network/ingress.ts";
import { bindablePorts } from "#core/model/network/published-port.ts";
import type { ContainerSpec, PortSpec, ServiceSpec, TaskTemplate } from "#core/model/services/service-spec.ts";
import { applyChanges, type MutableState } from "#core/model/world.ts";
import { buildIngressSection } from "#core/routes/ingress-routes.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { networkOf, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { initialState } from "#test/fakes/world-model.ts";

const ROUTE: IngressSpec = { host: "a.example.com", path: "/", port: 80, tls: "off" };
const INJECTED = "503 content-type text/html string x\nbackend evil";

function port(hostIp: string): PortSpec {
  return { target: 80, published: { from: 8_080, to: 8_080 }, protocol: "tcp", mode: "ingress", hostIp };
}

function withTemplate(template: Partial<TaskTemplate>): ServiceSpec {
  return serviceOf("shop", "web", { template });
}

function withContainer(container: Partial<ContainerSpec>): ServiceSpec {
  const spec = serviceOf("shop", "web");
  return { ...spec, template: { ...spec.template, container: { ...spec.template.container, ...container } } };
}

/** Returns the message with which a deploy rejects the service, or "" if it is accepted. */
function deployError(spec: ServiceSpec): string {
  try {
    deployStack(stackOf("shop", [spec]))(initialState(), commandContext(1_000));
    return "";
  } catch (error) {
    return (error as DavitError).message;
  }
}

describe("validation of strings that reach nodes", () => {
  test.each([
    ["an IPv6 host address", withTemplate({ ports: [port("::1")] }), "'::1' is IPv6"],
    ["a host name as host address", withTemplate({ ports: [port("localhost")] }), "not an IPv4 address"],
    ["a rule as host address", withTemplate({ ports: [port("1.2.3.4 }; flush ruleset; #")] }), "not an IPv4 address"],
    ["an address with a leading zero", withTemplate({ ports: [port("010.0.0.1")] }), "not an IPv4 address"],
    [
      "an error page for no status",
      { ...withTemplate({}), ingress: [{ ...ROUTE, errorPages: { [INJECTED]: "x" } }] },
      "this status cannot have a custom page: use one of 400",
    ],
    [
      "a control character in a user's name",
      { ...withTemplate({}), ingress: [{ ...ROUTE, users: [{ name: "a\u0000b", hash: "$6$salt$0123456789" }] }] },
      "must be NAME:HASH",
    ],
    ["an escape sequence in an image's name", withContainer({ image: "web:v1\u001b[2J" }), "not the name of an image"],
    [
      "a line break in a search domain",
      withContainer({ runtime: { dnsSearch: ["a\nnameserver 192.0.2.1"] } }),
      "dns_search: has a line break",
    ],
    [
      "a line break in the name of a variable",
      withContainer({ env: { "A=1\nB": "2" } }),
      "a name in environment: has a line break",
    ],
    [
      "a port that wakes a service and is none",
      { ...withTemplate({}), scale: { min: 0, idleMs: 600_000, ports: [70_000] } },
      "port 70000 is not from 1 to 65535",
    ],
  ])("the API rejects %s with a clear message", (_, spec, message) => {
    expect(deployError(spec)).toContain(message);
  });

  test("the API rejects a network name that contains an escape sequence", () => {
    const networks = [networkOf("shop", "a\u001b[2J")];
    expect(() => deployStack(stackOf("shop", [], networks))(initialState(), commandContext(1_000))).toThrow(
      "is not a network name",
    );
  });
});

test("an empty host address, 0.0.0.0 and :: all mean every address of the host, and :: is sent to nodes as 0.0.0.0", () => {
  for (const hostIp of ["", "0.0.0.0", "::"]) expect(deployError(withTemplate({ ports: [port(hostIp)] }))).toBe("");
  expect(bindablePorts([port("::")])).toEqual([port("0.0.0.0")]);
  expect(deployError(withTemplate({ ports: [port("::"), { ...port("127.0.0.1"), target: 81 }] }))).toContain("twice");
});

describe("values stored by an earlier release", () => {
  /** Returns a state with a service that was stored without validation. */
  function stored(template: Partial<TaskTemplate>, ingress: readonly IngressSpec[]): MutableState {
    const state = initialState();
    applyChanges(state, deployStack(stackOf("shop", [withTemplate({})]))(state, commandContext(1_000)).changes);
    const [version] = state.serviceVersion.values();
    if (version === undefined) throw new Error("nothing was deployed");
    const spec = { ...version.spec, template: { ...version.spec.template, ...template }, ingress };
    applyChanges(state, [{ op: "put", kind: "serviceVersion", record: { ...version, spec } }]);
    return state;
  }

  test("when a stored value would break a node's firewall or proxy, it is omitted with a reason and the remaining configuration is still sent", () => {
    const pages = { [INJECTED]: "x", "503": "<p>sorry</p>" };
    const state = stored({ ports: [port("::1"), { ...port("::"), published: { from: 81, to: 81 } }] }, [
      { ...ROUTE, errorPages: pages },
    ]);
    const [service] = state.service.values();
    if (service === undefined) throw new Error("nothing was deployed");
    expect(buildServiceSection(state, service.id, [])?.ports).toEqual([{ published: 81, target: 80, protocol: "tcp" }]);
    expect(buildIngressSection(state, service.id, [])?.routes).toEqual([
      { ...ROUTE, errorPages: { "503": "<p>sorry</p>" } },
    ]);
    expect(findIgnoredSettings(state).map(({ service: name, reason }) => `${name}: ${reason.slice(0, 40)}`)).toEqual([
      "shop_web: port 8080: host address '::1' is IPv6, a",
      "shop_web: ingress a.example.com/: '503 content-typ",
    ]);
  });

  test("valid values stored by an earlier release are sent to nodes unchanged", () => {
    const ports = [port("127.0.0.1")];
    const state = stored({ ports }, [ROUTE]);
    expect(bindablePorts(ports)).toEqual(ports);
    expect(findIgnoredSettings(state)).toEqual([]);
  });
});
