// Tests the cluster's DNS zone, whose answers depend on the client: services in shared networks, task names, aliases,
// named ports and reverse lookups.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { type DnsClient, Zone } from "#workers/agent/network/dns/zone.ts";
import { inNetworks, viewOf } from "../firewall/views.ts";
import { endpoint, meshOf, serviceRoutes } from "../network-fixtures.ts";

const shopWeb = serviceRoutes("shop", "web", {
  address: "10.210.224.1",
  networks: [
    { network: "shop_default", aliases: [] },
    { network: "proxy", aliases: ["Store.example"] },
  ],
  namedPorts: [{ name: "http", port: 8080, protocol: "tcp" }],
  endpoints: [
    endpoint(1, 10),
    endpoint(2, 10, { slot: 2 }),
    endpoint(3, 10, { slot: 3, standing: "waiting" }),
    endpoint(3, 11, { slot: 4, standing: "out" }),
  ],
});
const shopDb = serviceRoutes("shop", "db", { endpoints: [endpoint(2, 20)] });
const blogWeb = serviceRoutes("blog", "web", {
  address: "10.210.224.2",
  networks: [
    { network: "blog_default", aliases: [] },
    { network: "proxy", aliases: [] },
  ],
  endpoints: [endpoint(1, 30)],
});
const gate = serviceRoutes("gate", "proxy", {
  address: "10.210.224.3",
  networks: [{ network: "proxy", aliases: [] }],
  endpoints: [endpoint(3, 40)],
});
const zone = new Zone(
  { mesh: meshOf(3), services: [shopWeb, shopDb, blogWeb, gate], node: { nodeId: asId<"node">("n1") } as never },
  (items) => items,
);
const inShop = zone.identifyClient("10.210.2.20");
const inBlog = zone.identifyClient("10.210.1.30");
const inGate = zone.identifyClient("10.210.3.40");

function addresses(asker: DnsClient, name: string, asked = zone): readonly string[] | string {
  const answer = asked.answer(asker, name, "A");
  return answer.kind === "found"
    ? answer.records.map((record) => (record.type === "A" ? record.address : "?"))
    : answer.kind;
}

describe("name lookups", () => {
  test("a service in the client's own stack resolves to its virtual address by short, full and qualified name", () => {
    for (const name of ["web", "shop_web", "web.shop"]) expect(addresses(inShop, name)).toEqual(["10.210.224.1"]);
  });

  test("when a host queries a service's full or qualified name, it gets that service, even if another stack uses the name as an alias", () => {
    const networks = [{ network: "other_default", aliases: ["shop_web", "web.shop", "cache"] }];
    const services = [serviceRoutes("other", "x", { address: "10.210.224.9", networks }), shopWeb];
    const mixed = new Zone({ mesh: meshOf(3), services, node: { nodeId: "n1" } as never }, (items) => items);
    const answerTo = (name: string): unknown => mixed.answer(mixed.identifyClient("10.210.1.1"), name, "A");
    for (const name of ["shop_web", "web.shop"])
      expect(answerTo(name)).toMatchObject({ records: [{ address: "10.210.224.1" }] });
    expect(answerTo("cache")).toMatchObject({ records: [{ address: "10.210.224.9" }] });
  });

  test.each([
    ["an alias", "other", "x", ["shop_web", "web.shop"]],
    ["the name of a service", "other", "shop_web", []],
  ])(
    "a task that queries a service's full name does not get a third stack that has it as %s",
    (_, stack, name, aliases) => {
      const networks = [{ network: "proxy", aliases }];
      const other = serviceRoutes(stack, name, { address: "10.210.224.9", networks, endpoints: [endpoint(1, 90)] });
      const services = [other, shopWeb, gate];
      const mixed = new Zone({ mesh: meshOf(3), services, node: { nodeId: "n1" } as never }, (items) => items);
      const answerTo = (from: string, query: string): unknown => mixed.answer(mixed.identifyClient(from), query, "A");
      for (const query of ["shop_web", "web.shop"])
        expect(answerTo("10.210.3.40", query)).toMatchObject({ records: [{ address: "10.210.224.1" }] });
      expect(answerTo("10.210.1.90", "shop_web")).toMatchObject({ records: [{ address: "10.210.1.90" }] });
    },
  );

  test.each([
    ["the service tasks of the stack bank", "other", "x", "10.210.224.8"],
    ["that service even if a third stack has a service bank", "other", "bank", "10.210.224.8"],
    ["the tasks of a service bank in the client's stack", "gate", "bank", "10.210.1.90"],
    ["the tasks of a service bank in the stack bank", "bank", "bank", "10.210.1.90"],
  ])("tasks.bank resolves to %s", (_, stack, name, address) => {
    const { networks } = gate;
    const services = [
      serviceRoutes("bank", "tasks", { address: "10.210.224.8", networks }),
      serviceRoutes(stack, name, { networks, endpoints: [endpoint(1, 90)] }),
      gate,
    ];
    const mixed = new Zone({ mesh: meshOf(3), services, node: { nodeId: "n1" } as never }, (items) => items);
    expect(mixed.answer(mixed.identifyClient("10.210.3.40"), "tasks.bank", "A")).toMatchObject({
      records: [{ address }],
    });
  });

  test.each([
    ["an alias", "tasks.web", ["10.210.1.30"], "x"],
    ["the name of a service", "tasks.web", ["10.210.1.30"], "web"],
    ["the name of a service", "web", ["10.210.224.2"], "web"],
    ["a service tasks in the stack web", "tasks.web", ["10.210.1.30"], "tasks"],
    ["the full name of a service on another network", "tasks.shop_db", "nxdomain", "shop_db"],
    ["a name that nobody else has", "tasks.api", ["10.210.1.90"], "api"],
  ])("when a confined stack claims it with %s, %s resolves to %j for other stacks", (_, query, expected, name) => {
    const networks = [{ network: "proxy", aliases: name === "x" ? ["web"] : [] }];
    const confined = serviceRoutes("web", name, { isConfined: true, networks, endpoints: [endpoint(1, 90)] });
    const services = [confined, blogWeb, shopDb, gate];
    const mixed = new Zone({ mesh: meshOf(3), services, node: { nodeId: "n1" } as never }, (items) => items);
    expect(addresses(inGate, query, mixed)).toEqual(expected);
    expect(addresses(mixed.identifyClient("10.210.1.90"), query, mixed)).toEqual(["10.210.1.90"]);
  });

  test("a short name that exists in two stacks resolves to the service in the client's own stack", () => {
    expect(addresses(inBlog, "web")).toEqual(["10.210.1.30"]);
  });

  test("a short name that exists in two other stacks resolves to both services, and the qualified name selects one", () => {
    expect(addresses(inGate, "web")).toEqual(["10.210.224.1", "10.210.224.2"]);
    expect(addresses(inGate, "web.blog")).toEqual(["10.210.224.2"]);
  });

  test("when a DNS client shares no network with a service, the service's name does not resolve and the query is not forwarded", () => {
    for (const name of ["db", "db.shop", "shop_db", "tasks.db", "tasks.db.shop"])
      expect(addresses(inGate, name)).toBe("nxdomain");
  });

  test("a service without a virtual address resolves to its ready tasks", () => {
    expect(addresses(inShop, "db")).toEqual(["10.210.2.20"]);
  });

  test("a network alias resolves only inside that network, regardless of letter case", () => {
    expect(addresses(inGate, "store.example")).toEqual(["10.210.224.1"]);
    expect(addresses(inShop, "store.example")).toBe("nxdomain");
  });

  test("a container_name resolves to its service unless another service has that name; for clients in other networks, a dotted name goes to upstream DNS", () => {
    const address = (last: number): string => `10.210.224.${last}`;
    const named = new Zone(
      {
        mesh: meshOf(3),
        services: [
          serviceRoutes("mail", "smtp", { address: address(1), names: ["Mailer", "db", "mail.example.com"] }),
          serviceRoutes("mail", "db", { address: address(2), endpoints: [endpoint(1, 50)] }),
          serviceRoutes("blog", "web", { address: address(3), endpoints: [endpoint(1, 51)] }),
        ],
        node: { nodeId: asId<"node">("n1") } as never,
      },
      (items) => items,
    );
    const [inMail, outside] = [named.identifyClient("10.210.1.50"), named.identifyClient("10.210.1.51")];
    const found = (asker: DnsClient, name: string): unknown => {
      const answer = named.answer(asker, name, "A");
      return answer.kind === "found"
        ? answer.records.map((record) => "address" in record && record.address)
        : answer.kind;
    };
    expect(found(inMail, "mailer")).toEqual([address(1)]);
    expect(found(inMail, "mail.example.com")).toEqual([address(1)]);
    expect(found(inMail, "db")).toEqual(["10.210.1.50"]);
    expect(found(outside, "mailer")).toBe("nxdomain");
    expect(found(outside, "mail.example.com")).toBe("forward");
  });

  test("a Compose link alias resolves only for the service that declares the link, and takes precedence over a service of that name", () => {
    const links = [{ name: "Db", service: "shop_store" }];
    const linked = new Zone(
      {
        mesh: meshOf(3),
        services: [
          serviceRoutes("shop", "web", { links, endpoints: [endpoint(1, 50)] }),
          serviceRoutes("shop", "api", { endpoints: [endpoint(1, 51)] }),
          serviceRoutes("shop", "store", { address: "10.210.224.1" }),
          serviceRoutes("shop", "db", { address: "10.210.224.2" }),
        ],
        node: { nodeId: asId<"node">("n1") } as never,
      },
      (items) => items,
    );
    const record = (asker: DnsClient): unknown => linked.answer(asker, "db", "A");
    expect(record(linked.identifyClient("10.210.1.50"))).toMatchObject({
      records: [{ name: "db", address: "10.210.224.1" }],
    });
    expect(record(linked.identifyClient("10.210.1.51"))).toMatchObject({
      records: [{ name: "db", address: "10.210.224.2" }],
    });
  });

  test("in DNS, tasks.NAME resolves to the ready tasks of service NAME, and N.tasks.NAME to its replica number N, ready or not", () => {
    expect(addresses(inShop, "tasks.web")).toEqual(["10.210.1.10", "10.210.2.10"]);
    expect(addresses(inShop, "tasks.web.shop")).toEqual(["10.210.1.10", "10.210.2.10"]);
    expect(addresses(inShop, "2.tasks.web")).toEqual(["10.210.2.10"]);
    expect(addresses(inShop, "3.tasks.web")).toEqual(["10.210.3.10"]);
    expect(addresses(inShop, "4.tasks.web")).toBe("nxdomain");
  });

  test("an unknown single-label name does not exist, while an unknown name with dots is left to upstream DNS servers", () => {
    expect(addresses(inShop, "nothing")).toBe("nxdomain");
    expect(addresses(inShop, "tasks.nothing")).toBe("nxdomain");
    expect(addresses(inShop, "example.org")).toBe("forward");
    expect(addresses(inShop, "")).toBe("nxdomain");
  });

  test("an AAAA lookup of a service finds the name but returns no records", () => {
    expect(zone.answer(inShop, "web", "AAAA")).toEqual({ kind: "found", records: [], additional: [] });
  });
});

describe("named ports", () => {
  test("an SRV lookup of a named port returns the service's name and port", () => {
    expect(zone.answer(inShop, "_http._tcp.web", "SRV")).toEqual({
      kind: "found",
      records: [{ type: "SRV", name: "_http._tcp.web", target: "web.shop", port: 8080 }],
      additional: [{ type: "A", name: "web.shop", address: "10.210.224.1" }],
    });
  });

  test("an SRV lookup of a port under tasks.NAME returns each ready task, under a name that resolves to only that task", () => {
    const answer = zone.answer(inShop, "_http._tcp.tasks.web", "SRV");
    expect(answer.kind === "found" && answer.records.map((record) => record.type === "SRV" && record.target)).toEqual([
      "1.tasks.web.shop",
      "2.tasks.web.shop",
    ]);
    expect(addresses(inShop, "2.tasks.web.shop")).toEqual(["10.210.2.10"]);
  });

  test("an SRV lookup of an unknown service port finds no such name, while SRV lookups in external domains go to upstream DNS", () => {
    expect(zone.answer(inShop, "_http._udp.web", "SRV").kind).toBe("nxdomain");
    expect(zone.answer(inShop, "_http._tcp.nothing", "SRV").kind).toBe("nxdomain");
    expect(zone.answer(inShop, "_ldap._tcp.example.org", "SRV").kind).toBe("forward");
    expect(zone.answer(inShop, "_dmarc.example.org", "TXT").kind).toBe("forward");
    expect(zone.answer(inShop, "_dmarc.web.shop", "TXT").kind).toBe("nxdomain");
  });
});

describe("reverse lookups", () => {
  test("a reverse lookup returns the name of the service or task only to clients that share a network with it", () => {
    const nameOf = (asker: DnsClient, name: string): unknown => {
      const answer = zone.answer(asker, `${name}.in-addr.arpa`, "PTR");
      return answer.kind === "found"
        ? answer.records.map((record) => record.type === "PTR" && record.target)
        : answer.kind;
    };
    expect(nameOf(inShop, "1.224.210.10")).toEqual(["web.shop"]);
    expect(nameOf(inShop, "10.2.210.10")).toEqual(["2.tasks.web.shop"]);
    expect(nameOf(inGate, "20.2.210.10")).toBe("nxdomain");
    expect(nameOf(inShop, "99.2.210.10")).toBe("nxdomain");
    expect(nameOf(inShop, "8.8.8.8")).toBe("forward");
  });
});

describe("DNS clients", () => {
  test("a node's own address can resolve all services, while any other address that belongs to no task is treated as an unknown or external DNS client", () => {
    expect(addresses(zone.identifyClient("10.210.1.1"), "db.shop")).toEqual(["10.210.2.20"]);
    expect(addresses(zone.identifyClient("10.210.0.3"), "db.shop")).toEqual(["10.210.2.20"]);
    expect(zone.identifyClient("10.210.1.77")).toEqual({ kind: "unknownInPool" });
    expect(zone.identifyClient("192.0.2.9")).toEqual({ kind: "outsidePool" });
  });

  test("a task that is not ready or is draining can still resolve the names in its networks", () => {
    expect(addresses(zone.identifyClient("10.210.3.10"), "db")).toEqual(["10.210.2.20"]);
    expect(addresses(zone.identifyClient("10.210.3.11"), "db")).toEqual(["10.210.2.20"]);
  });
});

test("a task whose networks are all internal resolves the cluster's names, and none of its queries leaves the cluster", () => {
  const services = [
    serviceRoutes("shop", "db", { networks: inNetworks("internal"), endpoints: [endpoint(1, 10)] }),
    serviceRoutes("shop", "web", { networks: inNetworks("internal", "front"), endpoints: [endpoint(1, 11)] }),
  ];
  const mixed = new Zone(viewOf(services), (items) => items);
  const [db, web] = [mixed.identifyClient("10.210.1.10"), mixed.identifyClient("10.210.1.11")];
  expect(addresses(db, "tasks.web", mixed)).toEqual(["10.210.1.11"]);
  for (const name of ["example.com", "_sip._tcp.example.com", "7.2.0.192.in-addr.arpa"])
    expect([addresses(db, name, mixed), addresses(web, name, mixed)]).toEqual(["nxdomain", "forward"]);
});
