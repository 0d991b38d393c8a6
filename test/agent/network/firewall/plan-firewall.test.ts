// Tests the nftables table that a node renders from its network view. The lab tests load the same rules into nft and a
// real kernel.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { renderRuleset } from "#workers/agent/network/firewall/ruleset.ts";
import { activationsOf, endpoint, FACTS, inNetworks, service, taskAt, viewOf } from "./views.ts";

function chain(view: NetworkView, name: string): readonly string[] | undefined {
  return planFirewall(view, FACTS).chains.get(name)?.rules;
}

function elements(view: NetworkView, name: string): readonly string[] {
  const set = planFirewall(view, FACTS).sets.get(name);
  return [...(set?.elements ?? [])].map(([key, value]) => (value === "" ? key : `${key} : ${value}`));
}

const web = service(1, "web", [endpoint("10.210.1.10"), endpoint("10.210.2.10")], {
  ports: [
    { published: 8_000, target: 8_080, protocol: "tcp" },
    { published: 8_000, target: 9_000, protocol: "udp" },
    { published: 5_432, target: 8_080, protocol: "tcp", hostIp: "127.0.0.1" },
  ],
  networks: inNetworks("front", "internal-back"),
});
const db = service(2, "db", [endpoint("10.210.1.11")], {
  balance: "client",
  networks: inNetworks("internal-back"),
  policy: [{ from: asId("s1"), ports: [{ port: 5_432, protocol: "tcp" }] }],
});

describe("the nftables table", () => {
  test("the nftables table for a sample network configuration matches its golden file", async () => {
    const view = viewOf([web, db], {
      tasks: [
        taskAt("10.210.1.10", { hostPorts: [{ published: 9_100, target: 9_100, protocol: "tcp" }] }),
        taskAt("10.210.1.11", { hostPorts: [{ hostIp: "192.0.2.1", published: 53, target: 53, protocol: "udp" }] }),
      ],
    });
    await expect(renderRuleset(planFirewall(view, FACTS))).toMatchFileSnapshot("../../../golden/packet-rules.nft");
  });

  test("the assignment of a task that the routes already name changes no rule", () => {
    const before = viewOf([web], { tasks: [] });
    const after = viewOf([web], { tasks: [taskAt("10.210.1.10")] });
    expect(elements(before, "own")).toEqual(["10.210.1.10 . 10.210.1.10"]);
    expect(planFirewall(after, FACTS)).toEqual(planFirewall(before, FACTS));
  });

  test("the nftables table omits a port published on a specific IPv6 address, which would make the whole table invalid", () => {
    const ports = [{ published: 8_000, target: 80, protocol: "tcp", hostIp: "::1" }] as const;
    const hostPorts = [{ published: 9_000, target: 80, protocol: "tcp", hostIp: "::1" }] as const;
    const view = viewOf([{ ...web, ports }], { tasks: [taskAt("10.210.1.10", { hostPorts })] });
    expect(renderRuleset(planFirewall(view, FACTS))).not.toContain("::1");
    const open = viewOf([{ ...web, ports: [{ ...ports[0], hostIp: "::" }] }]);
    expect(elements(open, "published")).toEqual(["tcp . 8000 : goto tcp.8000"]);
  });

  test("planning a node's firewall rules fails while the node is not yet a member of the mesh network", () => {
    const view = viewOf([web]);
    const others = view.mesh.nodes.filter((node) => node.name !== "n1");
    expect(() => planFirewall({ ...view, mesh: { ...view.mesh, nodes: others } }, FACTS)).toThrow(
      "routes do not include node n1 yet",
    );
  });
});

describe("service chains", () => {
  test.each([
    ["is not ready", { standing: "waiting" }],
    ["was withdrawn", { standing: "out" }],
    ["has no weight", { weight: 0 }],
  ] as const)(
    "a service does not route to an unavailable endpoint, which still stays a member of its networks (case: the endpoint %s)",
    (_, changes) => {
      const view = viewOf([service(1, "web", [endpoint("10.210.1.10"), endpoint("10.210.2.10", changes)])]);
      expect(chain(view, "service.shop_web.s1")?.at(-1)).toBe("dnat to 10.210.1.10");
      expect(elements(view, "network.front")).toEqual(["10.210.1.10", "10.210.2.10"]);
    },
  );

  test("a service without a ready endpoint gets no rules for its published ports, and its address serves only its stack", () => {
    const view = viewOf([{ ...web, endpoints: [endpoint("10.210.1.10", { standing: "waiting" })] }]);
    for (const name of ["published", "published_at"]) expect(elements(view, name)).toEqual([]);
    expect(chain(view, "service.shop_web.s1")?.slice(1)).toEqual([
      "ip saddr != @stack.shop return",
      "dnat to 10.210.1.10",
    ]);
    const stranger = service(3, "x", [endpoint("10.210.1.12")], { stack: "blog" });
    expect(elements(viewOf([...view.services, db, stranger]), "stack.shop")).toEqual(["10.210.1.10", "10.210.1.11"]);
  });

  test("a sleeping service's connections are held while its task starts, and a draining task gets none", () => {
    const sleeper = service(1, "web", [endpoint("10.210.1.10", { standing: "waiting" })], { waking: [80] });
    const draining = service(2, "db", [endpoint("10.210.1.11", { standing: "out" })]);
    const view = viewOf([sleeper, draining], { wakeListeners: activationsOf([sleeper]) });
    expect(chain(view, "service.shop_web.s1")?.slice(1)).toEqual(["tcp dport 80 dnat ip to 10.210.1.1:41000"]);
    expect(chain(view, "service.shop_db.s2")).toBeUndefined();
  });

  test("a service without a virtual address gets no address rule, but its ports are still published", () => {
    const { address: _, ...dnsrr } = web;
    expect(elements(viewOf([dnsrr]), "service_addresses")).toEqual([]);
    expect(elements(viewOf([dnsrr]), "published")).toHaveLength(2);
  });

  test("a port that is published on one host address is not published on any other", () => {
    expect(elements(viewOf([web]), "published_at")).toEqual([
      "127.0.0.1 . tcp . 5432 : goto tcp.5432.127/2e/0/2e/0/2e/1",
    ]);
    expect(elements(viewOf([web]), "published")).toEqual(["tcp . 8000 : goto tcp.8000", "udp . 8000 : goto udp.8000"]);
  });
});

describe("network isolation", () => {
  test("a container whose networks are all internal has no outbound access", () => {
    expect(chain(viewOf([web, db]), "from.internal-back")?.at(-1)).toBe("goto refused");
    expect(chain(viewOf([web, db]), "from.front.internal-back")?.at(-1)).toBe("goto outward");
  });

  test("a container cannot reach containers in networks that its service has not joined", () => {
    expect(chain(viewOf([web, db]), "from.internal-back")).toEqual([
      "ip daddr @network.internal-back goto passed",
      "goto refused",
    ]);
  });

  test("a service with a network policy accepts only the callers and ports that the policy lists", () => {
    const rules = chain(viewOf([web, db]), "to.shop_db.s2");
    expect(rules?.slice(1)).toEqual(["ip saddr @caller.s1 tcp dport { 5432 } return", "goto refused"]);
    expect(elements(viewOf([web, db]), "caller.s1")).toEqual(["10.210.1.10", "10.210.2.10"]);
    const { policy: _, ...open } = db;
    expect(elements(viewOf([web, open]), "narrowed")).toEqual([]);
    const closed = viewOf([web, { ...db, policy: [] }]);
    expect(chain(closed, "to.shop_db.s2")?.slice(1)).toEqual(["goto refused"]);
  });

  test("networks whose names differ in only one character get separate, validly named nftables sets", () => {
    const names = ["a.b", "a-b", "a_b", "a/b", "a b", "A.b", `${"x".repeat(300)}1`, `${"x".repeat(300)}2`];
    const view = viewOf(names.map((name, at) => service(at, `s${at}`, [], { networks: inNetworks(name) })));
    const sets = [...planFirewall(view, FACTS).sets.keys()].filter((name) => name.startsWith("network."));
    expect(new Set(sets).size).toBe(names.length);
    for (const name of sets) expect(name).toMatch(/^[a-zA-Z][a-zA-Z0-9/_.-]{0,254}$/);
  });
});

describe("service chains with scale to zero", () => {
  const awake = service(3, "naps", [endpoint("10.210.2.12")], {
    waking: [8_080, 9_000],
    ports: [
      { published: 7_000, target: 8_080, protocol: "tcp" },
      { published: 7_001, target: 53, protocol: "udp" },
    ],
  });
  const asleep = { ...awake, endpoints: [] };
  const view = (one: typeof awake): NetworkView => viewOf([web, one], { wakeListeners: activationsOf([one]) });

  test("while a scale-to-zero service has endpoints, the firewall routes connections to them and marks those connections", () => {
    expect(chain(view(awake), "service.shop_naps.s3")?.slice(1)).toEqual([
      "ct mark set ct mark | 0x40000",
      "dnat to 10.210.2.12",
    ]);
    expect(chain(view(awake), "tcp.7000")?.[0]).toBe("ct mark set ct mark | 0x50000");
  });

  test("while a service is scaled to zero, only TCP connections to its activation ports are routed to the activator that wakes it", () => {
    expect(chain(view(asleep), "service.shop_naps.s3")?.slice(1)).toEqual([
      "tcp dport 8080 dnat ip to 10.210.1.1:41000",
      "tcp dport 9000 dnat ip to 10.210.1.1:41001",
    ]);
    expect(chain(view(asleep), "tcp.7000")).toEqual(["meta l4proto tcp dnat ip to 10.210.1.1:41000"]);
    expect(elements(view(asleep), "published")).not.toContain("udp . 7001 : goto udp.7001");
    expect(chain(view(asleep), "host_door")?.[1]).toBe(
      "ct status dnat ip daddr 10.210.1.1 tcp dport { 41000, 41001 } accept",
    );
    expect(chain(viewOf([web]), "host_door")?.[1]).toMatch(/^ip daddr 10.210.1.1 meta l4proto/);
  });

  test("in a stack that sleeps, only published ports lead to the activator, and no connection is marked", () => {
    const inStack = { ...awake, sleepsWithStack: true } as const;
    const starting = { ...inStack, endpoints: [endpoint("10.210.2.12", { standing: "waiting" })] };
    const { waking: _waking, sleepsWithStack: _sleeps, ...ordinary } = starting;
    expect(chain(view(inStack), "tcp.7000")?.[0]).toBe("ct mark set ct mark | 0x10000");
    expect(chain(view(starting), "tcp.7000")).toEqual(["meta l4proto tcp dnat ip to 10.210.1.1:41000"]);
    expect(chain(view(starting), "service.shop_naps.s3")).toEqual(chain(view(ordinary), "service.shop_naps.s3"));
    expect(chain(view({ ...inStack, endpoints: [] }), "service.shop_naps.s3")).toBeUndefined();
  });

  test("in a planned gap, the connections of a stack that sleeps wait like those of other services", () => {
    const updated = { ...asleep, sleepsWithStack: true, gap: { stoppingTaskIds: [] } } as const;
    expect(chain(view(updated), "tcp.7000")).toEqual(["tcp flags syn / syn,ack drop"]);
    expect(chain(view(updated), "service.shop_naps.s3")?.slice(1)).toEqual(["tcp flags syn / syn,ack drop"]);
  });

  test("a service's network policy still applies while it is scaled to zero, so only allowed callers on allowed ports can wake it", () => {
    const policy = [{ from: asId<"service">("s1"), ports: [{ port: 9_000, protocol: "tcp" }] }] as const;
    expect(chain(view({ ...asleep, policy }), "service.shop_naps.s3")?.slice(1)).toEqual([
      "ip saddr @caller.s1 tcp dport 9000 dnat ip to 10.210.1.1:41001",
      'iifname != "davit0" tcp dport 8080 dnat ip to 10.210.1.1:41000',
      'iifname != "davit0" tcp dport 9000 dnat ip to 10.210.1.1:41001',
    ]);
  });
});

test("with encryption off, tunnel traffic between containers is not marked as having entered through another node", () => {
  const view = viewOf([web]);
  const off = { ...view, mesh: { ...view.mesh, encryption: "off" } } as const;
  expect(chain(view, "mark_entries")?.[0]).toMatch(/^iifname "davit-vx" ct state new/);
  expect(chain(off, "mark_entries")?.[0]).toMatch(/^iifname "davit-vx" ip saddr != 10.210.0.0\/16 ct state new/);
});

test("a service on many networks gets one rule for each, because the kernel limits the length of a rule", () => {
  const names = Array.from({ length: 990 }, (_, at) => `n${at}`);
  const view = viewOf([{ ...web, networks: inNetworks(...names) }]);
  expect(chain(view, "service.shop_web.s1")?.[0]).toBe('iifname "davit0" jump clients.shop_web.s1');
  expect(chain(view, "clients.shop_web.s1")).toEqual([
    ...names.map((name) => `ip saddr @network.${name} return`),
    "accept",
  ]);
});

test.each([
  ["an ordinary task", {}, {}, true],
  ["a task that a confined token wrote", { isConfined: true }, {}, false],
  ["a task of a confined stack", {}, { isConfined: true }, false],
  ["a task with only internal networks", {}, { networks: inNetworks("internal-back") }, false],
  ["a task whose address another task has now", {}, { endpoints: [endpoint("10.210.1.10")] }, false],
] as const)("host-gateway opens the host only to trusted tasks: %s", (_, ofTask, ofService, isOpen) => {
  const task = taskAt("10.210.1.10", ofTask);
  const tasks = [{ ...task, container: { ...task.container, runtime: { extraHosts: ["host:host-gateway"] } } }];
  const view = viewOf([service(1, "web", [endpoint(task.address, { taskId: task.taskId })], ofService)], { tasks });
  const usual = chain(viewOf([]), "host_door") ?? [];
  const opening = [
    "meta l4proto { tcp, udp } th dport 7373-7376 goto refused",
    "udp dport 51820 goto refused",
    'iifname "davit0" ip saddr { 10.210.1.10 } accept',
  ];
  expect(chain(view, "host_door")).toEqual(usual.toSpliced(-1, 0, ...(isOpen ? opening : [])));
});
