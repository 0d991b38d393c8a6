// Tests the packet rules in the kernels of three hosts: service addresses, published ports that keep the client
// address, isolation, and recovery after rules are flushed. The agent's own network code creates the rules from views
// that the tests write.

import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { ServiceRoutes } from "#core/model/network/routes.ts";
import { anyServices } from "#test/agent/network/firewall/any-services.ts";
import { activationsOf, endpoint, FACTS, inNetworks, service, viewOf } from "#test/agent/network/firewall/views.ts";
import { planFirewall } from "#workers/agent/network/firewall/plan-firewall.ts";
import { renderDifference, renderRuleset } from "#workers/agent/network/firewall/ruleset.ts";
import { waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { type Answer, NetworkHosts } from "../harness/network/hosts.ts";
import { ALL, closed, db, one, other, spread, web } from "../harness/network/services.ts";
import { runOrThrow, runCommand } from "../harness/run-command.ts";

const lab = testLab();
const hosts = new NetworkHosts(lab, 3);
function make(services: readonly ServiceRoutes[] = ALL): Promise<readonly number[]> {
  return hosts.applyView(services, ["internal"]);
}

beforeAll(async () => {
  await hosts.up();
  await hosts.startKeeping();
  // These hosts have no join that waits for the mesh. In turn, each one finds the earlier ones ready for its handshake.
  await hosts.applyViewInTurn([]);
  await make();
  await Promise.all([web, other, one, closed, db].map((each) => hosts.run(each)));
});
afterAll(() => lab.down());

async function many(count: number, ask: () => Promise<Answer>): Promise<readonly Answer[]> {
  const answers: Answer[] = [];
  for (let at = 0; at < count; at++) answers.push(await ask());
  return answers;
}

describe("service addresses", () => {
  test("connections from containers and hosts to a service address reach every endpoint, and the endpoint sees the caller's address", async () => {
    const answers = await many(24, () => hosts.from("one-n3", "10.210.224.1", 8_080));
    expect(new Set(answers.map(({ host }) => host))).toEqual(new Set(["web-n1", "web-n2", "web-n3"]));
    expect(new Set(answers.map(({ client }) => client))).toEqual(new Set(["10.210.3.12"]));
    for (const name of hosts.names) expect((await hosts.fromHost(name, "10.210.224.3", 8_080)).host).toBe("one-n3");
    expect((await hosts.from("web-n1", "10.210.224.3", 9_000, "udp")).host).toBe("one-n3");
  });

  test("a container reaches itself through its own service address", async () => {
    expect((await hosts.from("one-n3", "10.210.224.3", 8_080)).host).toBe("one-n3");
    expect((await hosts.from("one-n3", "10.210.224.3", 9_000, "udp")).host).toBe("one-n3");
  });

  test("with load balancing by client address, a caller reaches the same endpoint from every source port", async () => {
    const answers = await many(8, () => hosts.from("other-n1", "10.210.224.2", 8_080));
    expect(new Set(answers.map(({ host }) => host)).size).toBe(1);
    expect(answers[0]?.said).toBe("answered");
  });

  test("a service address without endpoints refuses connections immediately, from containers and from hosts", async () => {
    const found = [
      await hosts.from("web-n1", "10.210.224.6", 8_080),
      await hosts.from("web-n1", "10.210.224.6", 8_080, "udp"),
      await hosts.fromHost("n1", "10.210.224.6", 8_080),
      // for UDP, the kernel reports to a host process that its packet was blocked
      await hosts.fromHost("n1", "10.210.224.6", 8_080, "udp"),
    ];
    expect(found.map(({ said }) => said)).toEqual(["refused", "refused", "refused", "unreachable"]);
    expect(Math.max(...found.map(({ tookMs }) => tookMs))).toBeLessThan(500);
  });

  test("a service address distributes connections according to the endpoint weights", async () => {
    const [first, second] = [endpoint("10.210.1.10", { weight: 90 }), endpoint("10.210.2.10", { weight: 10 })];
    await make([{ ...web, endpoints: [first, second, endpoint("10.210.3.10", { weight: 0 })] }, one]);
    const script = "for i in $(seq 300); do origin call tcp 10.210.224.1 8080; done | cut -d' ' -f1 | sort | uniq -c";
    const counts = Object.fromEntries(
      (await lab.on("n2", script)).split("\n").map((line) => line.trim().split(" host=").toReversed()),
    ) as Readonly<Record<string, string>>;
    expect(counts["web-n3"]).toBeUndefined();
    expect(Number(counts["web-n2"])).toBeGreaterThan(10);
    expect(Number(counts["web-n2"])).toBeLessThan(60);
    await make();
  });
});

describe("isolation", () => {
  const ADDRESSES = { web: "10.210.224.1", other: "10.210.224.2", closed: "10.210.224.4", db: "10.210.224.5" } as const;

  test.each([
    ["web-n1", web, "answered"],
    ["web-n1", other, "refused"],
    ["other-n2", other, "answered"],
    ["other-n2", web, "refused"],
    ["closed-n1", closed, "answered"],
    ["closed-n1", web, "refused"],
    ["web-n2", closed, "refused"],
    ["web-n1", db, "answered"],
    ["one-n3", db, "refused"],
  ] as const)(
    "network isolation applies equally to calls from %s to the service address and to task addresses on any host (case %#)",
    async (from, to, expected) => {
      const addresses = [
        ...to.endpoints.map(({ address }) => address),
        ADDRESSES[to.shortName as keyof typeof ADDRESSES],
      ];
      const found = await Promise.all(addresses.map((address) => hosts.from(from, address, 8_080)));
      expect(found.map(({ said }) => said)).toEqual(addresses.map(() => expected));
    },
  );

  test("a network policy that allows a caller on certain ports keeps the service's other ports closed to that caller", async () => {
    expect((await hosts.from("web-n1", "10.210.2.14", 9_000, "udp")).said).toBe("refused");
    expect((await hosts.from("one-n3", "10.210.2.12", 9_000, "udp")).said).not.toBe("answered");
  });

  test("containers on an internal network cannot connect outside the cluster, but other containers can", async () => {
    expect((await hosts.from("web-n1", lab.gateway, 5_000)).said).not.toMatch(/refused|silent|unreachable/);
    expect((await hosts.from("closed-n1", lab.gateway, 5_000)).said).toBe("refused");
  });

  test("containers cannot reach unpublished ports of a host, such as SSH, on any of its addresses", async () => {
    await lab.on("n1", "systemd-run --quiet --collect --unit=listener origin; systemctl is-active listener");
    for (const address of ["10.210.1.1", "10.210.0.1", lab.ip("n1")]) {
      for (const port of [22, 8_080]) expect((await hosts.from("web-n1", address, port)).said).toBe("refused");
    }
    for (const address of ["10.210.0.2", "10.210.2.1"]) {
      expect((await hosts.from("web-n1", address, 22)).said).toBe("refused");
    }
    expect((await hosts.fromOutside(lab.ip("n1"), 8_080)).said).toBe("answered");
    await lab.on("n1", "systemctl stop listener");
  });

  test("a packet with a spoofed source address is not delivered", async () => {
    const spoof = (source: string, to: string) => lab.on("n1", `docker exec web-n1 origin spoof ${source} ${to} 9000`);
    const heard = async (name: string) => await lab.on(name.split("-").at(-1) ?? "", `docker logs ${name} 2>&1`);
    expect(await spoof("10.210.1.10", "10.210.2.10")).toBe("sent");
    await waitUntil("the true one arrives", 5_000, async () =>
      (await heard("web-n2")).includes("spoofed as 10.210.1.10"),
    );
    await hosts.untilPortsBound("n1");
    // the last address belongs to a container on the same host that is allowed to call the target
    for (const source of ["10.210.1.1", "10.210.0.1", "10.210.2.11", "192.0.2.1", "10.210.1.14"]) {
      await spoof(source, "10.210.2.10");
      await spoof(source, "10.210.1.11");
    }
    await spoof("10.210.1.10", "10.210.2.10");
    await waitUntil(
      "a later true one arrives",
      5_000,
      async () => (await heard("web-n2")).split("spoofed").length >= 3,
    );
    expect(await heard("web-n2")).not.toMatch(/spoofed as (?!10\.210\.1\.10(\n|$))/);
    expect(await heard("other-n1")).not.toContain("spoofed");
  });

  test.each(["n1", "n3"])(
    "a container on %s cannot take over the IP address of another container on its host, even after restarts",
    async (node) => {
      const [own, victim, address] = [`other-${node}`, `web-${node}`, `10.210.${node.slice(1)}.10`];
      const trueMac = await hosts.macOf(victim);
      await hosts.untilPortsBound(node);
      // control case: without the anti-spoofing rules the claim must succeed, or the checks below would prove nothing
      await lab.on(node, "systemctl stop keep-view; nft delete table bridge davit");
      await waitUntil("it is believed", 20_000, async () => (await hosts.claim(own, address)) !== trueMac);
      await hosts.keepOn(node);
      await hosts.untilPortsBound(node);
      for (let at = 0; at < 3; at++) expect(await hosts.claim(own, address)).toBe(trueMac);
      await lab.on(node, "nft delete table bridge davit");
      await hosts.untilPortsBound(node);
      await lab.on(node, `docker restart -t 0 ${own}`);
      await hosts.untilPortsBound(node);
      expect(await hosts.claim(own, address)).toBe(trueMac);
      expect((await hosts.from(own, "10.210.224.2", 8_080)).said).toBe("answered");
    },
  );

  test("a host with outdated firewall rules drops traffic from a new container until its rules are updated", async () => {
    await lab.on("n2", "systemctl stop keep-view");
    const late = spread(7, "late", 17, {}, [1]);
    await hosts.run(late);
    await lab
      .on("n1", "docker exec late-n1 origin call tcp 10.210.2.10 8080")
      .then((line) => expect(line).toMatch(/^silent/));
    await hosts.keepOn("n2");
    await make([...ALL, late]);
    expect((await hosts.from("late-n1", "10.210.2.10", 8_080)).said).toBe("answered");
    await lab.on("n1", "docker rm -f late-n1");
    await make();
  });
});

describe("published ports", () => {
  test.each(["tcp", "udp"] as const)(
    "a published %s port responds on every node, and the container sees the external client's address",
    async (protocol) => {
      const [spreadPort, onePort] = protocol === "tcp" ? [8_000, 8_003] : [9_000, 9_003];
      for (const name of hosts.names) {
        const answers = await many(9, () => hosts.fromOutside(lab.ip(name), spreadPort, protocol));
        expect(new Set(answers.map(({ client }) => client))).toEqual(new Set([lab.gateway]));
        const far = await hosts.fromOutside(lab.ip(name), onePort, protocol);
        expect([far.host, far.client]).toEqual(["one-n3", lab.gateway]);
      }
    },
  );

  test.each(["tcp", "udp"] as const)(
    "when a node connects to a published %s port, the container sees the address of either the calling node or the called node",
    async (protocol) => {
      for (const from of hosts.names) {
        for (const to of hosts.names) {
          const answer = await hosts.fromHost(from, lab.ip(to), protocol === "tcp" ? 8_003 : 9_003, protocol);
          const number = to.slice(1);
          expect(answer.host).toBe("one-n3");
          expect([lab.ip(from), `10.210.0.${number}`, `10.210.${number}.1`]).toContain(answer.client);
        }
      }
    },
  );

  test("a container can reach a published port on any node, including its own service's port, and keeps its source address on its own node", async () => {
    for (const container of ["web-n1", "other-n1", "other-n3"]) {
      const number = container.slice(-1);
      const answer = await hosts.from(container, lab.ip(`n${number}`), 8_003);
      expect([answer.host, answer.client]).toEqual([
        "one-n3",
        `10.210.${number}.${container.startsWith("web") ? 10 : 11}`,
      ]);
    }
    expect((await hosts.from("web-n1", lab.ip("n2"), 8_003)).host).toBe("one-n3");
    expect((await hosts.from("one-n3", lab.ip("n3"), 8_003)).host).toBe("one-n3");
    expect((await hosts.from("one-n3", lab.ip("n1"), 8_003)).host).toBe("one-n3");
  });

  test("a port published on 127.0.0.1 is reachable only from the host itself", async () => {
    for (const name of hosts.names) {
      const answers = await many(6, () => hosts.fromHost(name, "127.0.0.1", 5_432));
      expect(answers.map(({ said }) => said)).toEqual(Array.from({ length: 6 }, () => "answered"));
      expect((await hosts.fromHost(name, "127.0.0.1", 9_003, "udp")).host).toBe("one-n3");
      expect((await hosts.fromHost(name, lab.ip(name), 5_432)).said).toBe("refused");
      expect((await hosts.fromOutside(lab.ip(name), 5_432)).said).toBe("refused");
    }
    expect((await hosts.from("web-n1", lab.ip("n1"), 5_432)).said).toBe("refused");
  });

  test("when a client connects from one source port to a published port on two nodes, both connections reach the same container separately", async () => {
    const [first, second] = [lab.ip("n1"), lab.ip("n2")];
    const script = `
import socket
def tcp(host):
    s = socket.socket(); s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); s.settimeout(5)
    s.bind(("", 45678)); s.connect((host, 8003)); return s
def ask(s):
    s.send(b"GET / HTTP/1.1\\r\\n\\r\\n"); return s.recv(1000).split()[-1].decode()
a, b = tcp("${first}"), tcp("${second}")
print(ask(a), ask(b), ask(a), ask(b))
u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); u.settimeout(5); u.bind(("", 45679))
for host in ("${first}", "${second}", "${first}"):
    u.sendto(b"who", (host, 9003)); print(u.recvfrom(1000)[1][0])
`;
    const said = await runOrThrow(["python3", "-c", script]);
    const clients = Array.from({ length: 4 }, () => `client=${lab.gateway}`).join(" ");
    expect(said.split("\n")).toEqual([clients, first, second, first]);
  });

  test("a published port refuses connections if its service has no endpoints, but responds if its service is on an internal network", async () => {
    expect((await hosts.fromOutside(lab.ip("n1"), 8_006)).said).toBe("refused");
    expect((await hosts.fromOutside(lab.ip("n3"), 8_004)).said).toBe("answered");
  });
});

describe("open connections", () => {
  test("open connections are counted on an endpoint's node, and an active UDP client is rerouted when its endpoint leaves load balancing", async () => {
    const script = `exec 3<>/dev/tcp/${lab.ip("n2")}/8003; sleep 6; exec 3>&-`;
    const holding = lab.on("n1", `bash -c '${script}'`);
    await waitUntil("it is counted", 10_000, async () => Number(await lab.on("n3", "keep-view open 10.210.3.12")) > 0);
    await holding;
    // the client keeps sending until a different endpoint responds
    const udp = `exec 3<>/dev/udp/${lab.ip("n1")}/9000; for i in $(seq 60); do echo x >&3; said=$(timeout 1 head -n 1 <&3); [ -z "$said" ] || [ "$said" = "\${first:=$said}" ] || break; sleep 0.5; done; echo "$first $said"`;
    const asking = lab.on("n2", `bash -c '${udp}'`);
    const flows = `conntrack -L -p udp --orig-src ${lab.ip("n2")} --orig-port-dst 9000 2>/dev/null | grep -o 'src=10.210[^ ]*' | head -n 1`;
    let soFar = "";
    await waitUntil("it is led somewhere", 20_000, async () => (soFar = await lab.on("n1", flows)) !== "");
    const left = soFar.replace("src=", "");
    await make([
      { ...web, endpoints: web.endpoints.map((each) => (each.address === left ? { ...each, standing: "out" } : each)) },
      one,
    ]);
    const [before, after] = (await asking).split(" ");
    expect([before, after]).toEqual([expect.stringMatching(/^host=web-/), expect.stringMatching(/^host=web-/)]);
    expect(after).not.toBe(before);
    await make();
  });
});

describe("connection attempts", () => {
  /** This folder comes first in the PATH of a host's services. */
  const SLOW_CONNTRACK = "/usr/local/sbin/conntrack";
  const deletedPath = join(lab.directory, "attempt-deleted");
  const only = (address: string): ServiceRoutes => ({ ...web, endpoints: [endpoint(address)] });
  const untilAttempted = (): Promise<number> =>
    waitUntil("it is on its way", 20_000, async () =>
      (await lab.on("n1", "conntrack -L -p tcp --state SYN_SENT --reply-src 10.210.3.10 2>/dev/null")).includes("8000"),
    );

  test("a retransmitted SYN is routed to another endpoint if the first one was removed before it responded", async () => {
    await make([only("10.210.3.10"), one]);
    await lab.on(
      "n3",
      `nft 'table ip hide { chain early { type filter hook prerouting priority -400; iifname "davit-vx" ip daddr 10.210.3.10 drop; }; }'`,
    );
    const script = `
import socket
s = socket.create_connection(("${lab.ip("n1")}", 8000), 60)
s.send(b"GET / HTTP/1.0\\r\\n\\r\\n"); print(s.makefile().read().split("host=")[1].split()[0])
`;
    const asking = runOrThrow(["python3", "-c", script]);
    await untilAttempted();
    await make([only("10.210.2.10"), one]);
    expect(await asking).toBe("web-n2");
    await lab.on("n3", "nft delete table ip hide");
    await make();
  });

  test("a connection succeeds if its endpoint responds just while the node deletes the unanswered attempt", async () => {
    await make([only("10.210.3.10"), one]);
    await lab.on(
      "n1",
      `nft 'table ip hide { chain early { type filter hook prerouting priority -400; ip saddr 10.210.3.10 drop; }; }'`,
    );
    await lab.copy(join(import.meta.dirname, "../harness/network/slow-conntrack.sh"), "n1", SLOW_CONNTRACK);
    // The client sends its request only after the deletion, so the connection is still open then.
    const script = `
import os, socket, time
s = socket.create_connection(("${lab.ip("n1")}", 8000), 60)
while not os.path.exists("${deletedPath}"): time.sleep(0.05)
s.send(b"GET / HTTP/1.0\\r\\n\\r\\n"); print(s.makefile().read().split("host=")[1].split()[0])
`;
    rmSync(deletedPath, { force: true });
    const asking = runCommand(["python3", "-c", script], { timeoutMs: 90_000 });
    await untilAttempted();
    try {
      await make([only("10.210.2.10"), one]);
    } finally {
      writeFileSync(deletedPath, "");
      await lab.on("n1", `rm ${SLOW_CONNTRACK}`);
    }
    expect(await asking).toMatchObject({ stdout: "web-n2\n", stderr: "" });
    // slow-conntrack.sh removes this table, so it has run
    expect(await lab.on("n1", "nft list tables")).not.toContain("hide");
    expect(await lab.on("n1", "nft list set ip davit abandoned")).not.toContain("elements");
    await make();
  });
});

describe("recovery of packet rules", () => {
  async function expectRulesIntact(): Promise<void> {
    expect((await hosts.fromOutside(lab.ip("n1"), 8_003)).client).toBe(lab.gateway);
    expect((await hosts.from("web-n1", "10.210.224.3", 8_080)).client).toBe("10.210.1.10");
    expect((await hosts.from("other-n1", "10.210.1.10", 8_080)).said).toBe("refused");
    expect((await hosts.from("web-n1", "10.210.224.1", 8_080)).said).toBe("answered");
  }

  test("davit's firewall rules are restored after the whole nftables ruleset is flushed", async () => {
    await lab.on("n1", "nft flush ruleset");
    await waitUntil("the table is there", 5_000, async () => / davit$/m.test(await lab.on("n1", "nft list tables")));
    await lab.on("n1", "systemctl restart docker && docker start web-n1 other-n1 closed-n1 db-n1");
    await waitUntil("the engine lets packets through", 10_000, async () =>
      (await lab.on("n1", "iptables -S DOCKER-USER")).includes("0x20000"),
    );
    await expectRulesIntact();
  });

  test.each(["ip davit", "bridge davit"])("davit's rules are restored after the table %s is emptied", async (table) => {
    const countLines = async (): Promise<string> => await lab.on("n1", `nft list table ${table} | wc -l`);
    const before = await countLines();
    await lab.on("n1", `nft flush table ${table}`);
    await waitUntil("the rules are back", 10_000, async () => (await countLines()) === before);
    await expectRulesIntact();
  });

  test("davit's bridge is set up again after another program sets it down", async () => {
    await lab.on("n1", "ip link set davit0 down");
    await waitUntil("the bridge is up", 5_000, async () => /state UP/.test(await lab.on("n1", "ip link show davit0")));
    await expectRulesIntact();
  });

  test("davit's rule in the DOCKER-USER chain is restored after that chain is flushed", async () => {
    await lab.on("n1", "iptables -F DOCKER-USER");
    await waitUntil("the rule is there", 5_000, async () =>
      (await lab.on("n1", "iptables -S DOCKER-USER")).includes("0x20000"),
    );
    await expectRulesIntact();
  });

  test("davit's firewall rules stay in force after the process that maintains them is killed, and the next process adopts them", async () => {
    await lab.on("n1", "systemctl kill -s KILL keep-view");
    await expectRulesIntact();
    await hosts.keepOn("n1");
    await make();
    await expectRulesIntact();
  });
});

describe("rendered rulesets", () => {
  async function expectAccepted(text: string): Promise<void> {
    const config = join(lab.directory, "ssh", "config");
    await runOrThrow(["ssh", "-F", config, "n2", "nft -c -f -"], { stdin: text });
  }

  test("nft accepts the golden files of davit's firewall rules", async () => {
    const golden = join(import.meta.dirname, "../../golden");
    for (const name of ["packet", "port"])
      await expectAccepted(readFileSync(join(golden, `${name}-rules.nft`), "utf8"));
  });

  test("nft accepts the rules of a service on 100 networks", async () => {
    const networks = inNetworks(...Array.from({ length: 100 }, (_, at) => `n${at}`));
    const view = viewOf([service(1, "web", [endpoint("10.210.1.10")], { networks })]);
    await expectAccepted(renderRuleset(planFirewall(view, FACTS)));
  });

  test("nft accepts the rulesets of random network configurations, and the diffs between them", async () => {
    const samples = await fc.sample(anyServices, { numRuns: 20 });
    const views = samples.map((services) => viewOf(services, { wakeListeners: activationsOf(services) }));
    for (const [at, view] of views.entries()) {
      const [old, next] = [planFirewall(view, FACTS), planFirewall(views[at + 1] ?? view, FACTS)];
      await expectAccepted(`${renderRuleset(old)}${renderDifference(old, next) ?? ""}`);
    }
  });
});

test("firewall rules for a thousand additional services are applied within 10 s, and an existing service stays reachable", async () => {
  const thousand = Array.from({ length: 1_000 }, (_, at) =>
    service(
      0,
      `bulk${at}`,
      [1, 2, 3].map((node) => endpoint(`10.210.${100 + node + 3 * Math.floor(at / 250)}.${2 + (at % 250)}`)),
      {
        serviceId: asId(`bulk${at}`),
        address: `10.210.${230 + Math.floor(at / 250)}.${2 + (at % 250)}`,
        networks: inNetworks(`net${at % 100}`),
      },
    ),
  );
  const whole = await make([...ALL, ...thousand]);
  const change = await make([{ ...web, endpoints: web.endpoints.slice(1) }, ...ALL.slice(1), ...thousand]);
  process.stdout.write(`1,000 services: ${whole.join(", ")} ms; one change: ${change.join(", ")} ms\n`);
  expect(Math.max(...whole, ...change)).toBeLessThan(10_000);
  expect((await hosts.fromOutside(lab.ip("n1"), 8_003)).host).toBe("one-n3");
  await make();
});

test("removing a node's network setup leaves no davit tables, rules or routes", async () => {
  await lab.on("n3", "systemctl stop keep-view; keep-view remove");
  expect(await lab.on("n3", "nft list tables")).not.toMatch(/davit/);
  expect(await lab.on("n3", "iptables -S DOCKER-USER; ip route; ip rule")).not.toMatch(/davit-|0x20000|10\.210\.224/);
});
