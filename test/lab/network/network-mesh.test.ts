// Tests the mesh and DNS on three real hosts with Debian 12 and 13: reachability, encryption on the wire, a killed
// agent, reboots with and without a coordinator, and another program on port 53. Results come from the containers, not
// from davit.

import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import { capture } from "../harness/capture.ts";
import { describeEntry, LoadClient } from "../harness/clients/load-client.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { originImage, pushOrigin } from "../harness/network/origin-image.ts";
import { type CommandResult, runOrThrow } from "../harness/run-command.ts";
import { LabStack, type ServiceText } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let stack: LabStack;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3, newer: 2 });
  await pushResolvers();
  stack = new LabStack(cluster, "shop");
  const image = stack.image("v1");
  const quick = { stop_grace_period: "0s" };
  await stack.mustDeploy({
    web: { image, ...quick, deploy: { mode: "global" } },
    glibc: { image: `${lab.registry}/glibc:1`, ...quick, deploy: { mode: "global" } },
    musl: { image: `${lab.registry}/musl:1`, ...quick, deploy: { mode: "global" } },
  });
});
// many of these tests restart an agent
beforeEach(() => cluster.coordinator.untilConnected());
afterAll(async () => {
  await cluster.down();
});

/**
 * Pushes two images with a program that resolves names through glibc or musl. Without arguments the program just
 * sleeps.
 */
async function pushResolvers(): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "davit-resolvers-"));
  try {
    const source = join(folder, "resolve.c");
    writeFileSync(source, RESOLVE);
    for (const [library, compiler] of [
      ["musl", ["musl-gcc", "-static"]],
      ["glibc", ["gcc"]],
    ] as const) {
      const root = join(folder, library);
      mkdirSync(join(root, "bin"), { recursive: true });
      const program = join(root, "bin", "resolve");
      await runOrThrow([compiler[0], ...compiler.slice(1), "-o", program, source]);
      if (library === "glibc")
        for (const file of await librariesOf(program)) cpSync(file, join(root, file), { dereference: true });
      await lab.pushImage(`${library}:1`, root, ["/bin/resolve"]);
    }
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/**
 * `resolve NAME` prints the name's addresses. `resolve get ADDRESS` prints the page on port 8080. `resolve keep
 * ADDRESS` requests that page ten times within three seconds and prints a line for each failure.
 */
const RESOLVE = `#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>
static int get(const char *address, char *page, int room) {
  struct sockaddr_in to;
  struct timeval timeout = {2, 0};
  memset(&to, 0, sizeof to);
  to.sin_family = AF_INET;
  to.sin_port = htons(8080);
  if (inet_pton(AF_INET, address, &to.sin_addr) != 1) return 0;
  int fd = socket(AF_INET, SOCK_STREAM, 0), size = 0, got;
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  const char *ask = "GET / HTTP/1.0\\r\\n\\r\\n";
  if (connect(fd, (struct sockaddr *)&to, sizeof to) == 0 && write(fd, ask, strlen(ask)) > 0)
    while (size < room - 1 && (got = read(fd, page + size, room - 1 - size)) > 0) size += got;
  close(fd);
  page[size] = 0;
  return size;
}
int main(int argc, char **argv) {
  char page[4096];
  if (argc < 2) for (;;) pause();
  if (argc == 3 && strcmp(argv[1], "get") == 0) {
    if (get(argv[2], page, sizeof page) == 0) return 1;
    printf("%s", page);
    return 0;
  }
  if (argc == 3 && strcmp(argv[1], "keep") == 0) {
    for (int i = 0; i < 10; i++) { if (get(argv[2], page, sizeof page) == 0) puts("lost"); usleep(300000); }
    return 0;
  }
  struct addrinfo hints, *all, *one;
  memset(&hints, 0, sizeof hints);
  hints.ai_socktype = SOCK_STREAM;
  int fault = getaddrinfo(argv[1], "80", &hints, &all);
  if (fault != 0) { printf("%s\\n", gai_strerror(fault)); return 1; }
  for (one = all; one; one = one->ai_next) {
    char text[64];
    inet_ntop(one->ai_family, one->ai_family == AF_INET ? (void *)&((struct sockaddr_in *)one->ai_addr)->sin_addr
      : (void *)&((struct sockaddr_in6 *)one->ai_addr)->sin6_addr, text, sizeof text);
    printf("%s\\n", text);
  }
  return 0;
}
`;

/** Returns a program's shared libraries, plus those that glibc loads at run time for DNS lookups. */
async function librariesOf(program: string): Promise<readonly string[]> {
  const said = await runOrThrow(["ldd", program]);
  const loaded = [...said.matchAll(/(\/\S+) \(0x/g)].map((match) => match[1] ?? "");
  const folder = (loaded.find((file) => file.includes("libc.so")) ?? "").replace(/\/libc\.so.*/, "");
  return [...loaded, `${folder}/libnss_dns.so.2`, `${folder}/libnss_files.so.2`, `${folder}/libresolv.so.2`];
}

async function containerOf(node: string, service: string): Promise<string> {
  const [container] = await lab.containers(node, `davit.service=shop_${service}`);
  if (container === undefined) throw new Error(`no container of ${service} on ${node}`);
  return container.Id;
}

/** Runs a command with `docker exec` in a service's container on a node. */
async function inside(node: string, service: string, ...argv: readonly string[]): Promise<CommandResult> {
  const words = argv.map((word) => `'${word}'`).join(" ");
  return await lab.shell(node, `docker exec ${await containerOf(node, service)} ${words}`);
}

/** Fetches a web task's page from another service's container on a node. The page contains the client's address. */
function pageFrom(node: string, address: string | undefined): Promise<CommandResult> {
  return inside(node, "musl", "/bin/resolve", "get", address ?? "");
}

/** Addresses of a service's tasks by node. */
async function addressesOf(service: string): Promise<ReadonlyMap<string, string>> {
  const tasks = await stack.tasks(service);
  return new Map(tasks.map(({ node = "", address = "" }: TaskView): [string, string] => [node, address]));
}

describe("traffic between containers", () => {
  test("containers on three hosts with two Debian releases all reach each other and see each other's real address", async () => {
    const [addresses, askers] = [await addressesOf("web"), await addressesOf("musl")];
    for (const from of cluster.nodes)
      for (const to of cluster.nodes) {
        const page = await pageFrom(from, addresses.get(to));
        expect(page.stdout, `${from} to ${to}: ${page.stderr}`).toContain(`client=${askers.get(from)}`);
      }
  });

  test("traffic between containers on different hosts appears on the wire only as encrypted packets on the mesh's UDP port", async () => {
    const addresses = await addressesOf("web");
    const seen = await capture(lab, `host ${lab.ip("n1")} and host ${lab.ip("n2")}`, async () => {
      for (let at = 0; at < 5; at++) await pageFrom("n1", addresses.get("n2"));
    });
    const packets = seen.filter((line) => line.includes(" IP "));
    expect(packets.length).toBeGreaterThan(10);
    expect(packets.filter((line) => !/\.51820 > \S+\.51820: UDP/.test(line))).toEqual([]);
    expect(seen.join("\n")).not.toContain("version=v1");
  });

  test("traffic between containers continues while the agents on both sides are killed, and the WireGuard interface is not recreated", async () => {
    const addresses = await addressesOf("web");
    const before = await lab.on("n1", "cat /sys/class/net/davit-wg/ifindex");
    const requests = inside("n1", "musl", "/bin/resolve", "keep", addresses.get("n2") ?? "");
    await Promise.all(["n1", "n2"].map((node) => lab.on(node, "systemctl kill -s KILL davit-agent")));
    expect((await requests).stdout).toBe("");
    expect(await lab.on("n1", "cat /sys/class/net/davit-wg/ifindex")).toBe(before);
  });

  test("routing rules that another program deletes are restored long before the next periodic check", async () => {
    const listRules = (): Promise<string> => lab.on("n2", "ip rule | grep '^73' || true");
    const before = await listRules();
    expect(before).not.toBe("");
    // Two rounds, because the periodic check might restore the rules once by chance.
    for (let round = 0; round < 2; round++) {
      await lab.on("n2", "ip rule | grep -o '^73[0-9]*' | sed 's/^/rule del pref /' | ip -batch -");
      await waitUntil("the rules are back", 5_000, async () => (await listRules()) === before);
    }
  });

  test("the mesh's nftables table is restored soon after another program deletes it, and one nft process watches for that", async () => {
    await lab.on("n1", "nft delete table ip davit_mesh");
    await waitUntil("the table is back", 5_000, async () =>
      (await lab.on("n1", "nft list tables")).includes("davit_mesh"),
    );
    expect(await lab.on("n1", "pgrep -c -f '^nft monitor'")).toBe("1");
  });

  test("traffic between containers resumes within 10 s after the WireGuard process is killed", async () => {
    const addresses = await addressesOf("web");
    await lab.on("n3", "systemctl kill -s KILL davit-wireguard");
    const tookMs = await waitUntil("n3 is reached again", 15_000, async () => {
      return (await pageFrom("n1", addresses.get("n3"))).stdout.includes("version=v1");
    });
    expect(tookMs).toBeLessThan(10_000);
  });
});

describe("davit node check", () => {
  test("davit node check passes on a healthy mesh, fails with a hint while the UDP port is blocked, and passes again afterwards", async () => {
    await cluster.coordinator.must(["node", "check", "--all", "--throughput"], { timeoutMs: 120_000 });
    const close =
      "table ip shut { chain c { type filter hook input priority -400; udp dport 51820 drop; }; chain o { type filter hook output priority -400; udp dport 51820 drop; }; }";
    await lab.on("n2", `nft '${close}'`);
    try {
      await lab.on("n2", "systemctl restart davit-wireguard");
      const said = await cluster.coordinator.cli(["node", "check", "n1", "n2"], { timeoutMs: 120_000 });
      expect(said.exitCode).toBe(1);
      expect(said.stdout).toMatch(/packets to UDP \S+:51820 are lost|n1 gets no answer from n2/);
      expect(said.stdout).toContain("hint: ");
    } finally {
      await lab.on("n2", "nft delete table ip shut");
    }
    await waitUntil("the way is good again", 40_000, async () => {
      const said = await cluster.coordinator.cli(["node", "check", "n1", "n2"], { timeoutMs: 120_000 });
      return said.exitCode === 0;
    });
  });
});

describe("a path MTU below the link MTU", () => {
  test("when a network path drops large packets, `davit node check` reports it, and passes once the MTU is lowered as suggested", async () => {
    const link = (await lab.on("n1", `ip -o route get ${lab.ip("n2")}`)).match(/ dev (\S+)/)?.[1] ?? "";
    const before = await lab.on("n1", `cat /sys/class/net/${link}/mtu`);
    await lab.on(
      "n1",
      "nft 'table ip hole { chain o { type filter hook output priority -400; udp dport 51820 meta length > 1400 drop; }; }'",
    );
    const check = (): Promise<CommandResult> =>
      cluster.coordinator.cli(["node", "check", "n1", "n2"], { timeoutMs: 120_000 });
    try {
      const said = await check();
      expect(said.exitCode).toBe(1);
      expect(said.stdout).toMatch(/large packets \(\d+ bytes\) from n1 to n2 are lost, small ones arrive/);
      expect(said.stdout).toContain("ip link set dev LINK mtu 1400");
      await Promise.all(["n1", "n2"].map((node) => lab.on(node, `ip link set dev ${link} mtu 1400`)));
      await waitUntil("the mesh has followed", 90_000, async () => (await check()).exitCode === 0);
      // published ports need these neighbour entries to reach tasks on other nodes
      for (const node of ["n1", "n2"])
        expect((await lab.on(node, "ip neigh show dev davit-vx")).match(/PERMANENT/g), node).toHaveLength(2);
    } finally {
      await lab.on("n1", "nft delete table ip hole");
      await Promise.all(["n1", "n2"].map((node) => lab.on(node, `ip link set dev ${link} mtu ${before}`)));
    }
  });
});

describe("DNS", () => {
  test.each(["glibc", "musl"])(
    "the DNS client in %s resolves short, stack-qualified and tasks.* service names, and fails quickly for an unknown name",
    async (library) => {
      const all = [...(await addressesOf("web")).values()].toSorted();
      for (const name of ["web", "web.shop", "shop_web"])
        expect((await inside("n2", library, "/bin/resolve", name)).stdout.trim()).toMatch(/^10\.210\.2[2-5]\d\.\d+$/);
      for (const name of ["tasks.web", "tasks.web.shop"]) {
        const said = await inside("n2", library, "/bin/resolve", name);
        expect(said.stdout.trim().split("\n").toSorted(), `${library} ${name}`).toEqual(all);
      }
      const started = performance.now();
      const none = await inside("n2", library, "/bin/resolve", "nothing");
      expect(none.exitCode).toBe(1);
      expect(none.stdout).toMatch(/not known|does not resolve|No address/);
      expect(performance.now() - started).toBeLessThan(4_000);
    },
  );

  test("busybox resolves task names, and a reverse lookup of a task address returns the name", async () => {
    const addresses = await addressesOf("web");
    const said = await inside("n3", "web", "nslookup", "tasks.web");
    for (const address of addresses.values()) expect(said.stdout).toContain(`Address: ${address}`);
    expect((await inside("n3", "web", "nslookup", addresses.get("n1") ?? "")).stdout).toContain(
      "name = tasks.web.shop",
    );
  });

  test("queries to 127.0.0.11, as nginx often sends them, resolve davit's names and never those of other Docker containers", async () => {
    const addresses = await addressesOf("web");
    for (const node of ["n1", "n3"]) {
      const image = stack.image("v1");
      await lab.on(node, `docker run -d --name stranger --hostname strange --network davit0 ${image}`);
      try {
        const said = await inside(node, "web", "nslookup", "-type=a", "tasks.web", "127.0.0.11");
        for (const address of addresses.values()) expect(said.stdout, node).toContain(`Address: ${address}`);
        for (const name of ["stranger", "strange"])
          expect((await inside(node, "web", "nslookup", "-type=a", name, "127.0.0.11")).stdout, node).toContain(
            "NXDOMAIN",
          );
        const sockets = (await inside(node, "web", "cat", "/proc/net/udp")).stdout;
        const realPort = Number.parseInt(/ 0B00007F:(\w{4}) /.exec(sockets)?.[1] ?? expect.fail(sockets), 16);
        const direct = await inside(node, "web", "nslookup", "-timeout=1", "stranger", `127.0.0.11:${realPort}`);
        expect(direct.stdout, node).not.toContain("Name:");
      } finally {
        await lab.on(node, "docker rm -f stranger");
      }
    }
  });

  test("a container's first query to 127.0.0.11 resolves its own stack's names, and not those of other stacks", async () => {
    const early = new LabStack(cluster, "early");
    const ask = (name: string) => `nslookup -type=a ${name} 127.0.0.11 >/tmp/${name} 2>&1`;
    await early.mustDeploy({
      first: {
        image: early.image("v1"),
        entrypoint: ["sh", "-c", `${ask("first")}; ${ask("web")}; touch /tmp/done; sleep 999`],
        healthcheck: { test: "test -e /tmp/done", interval: "1s", start_period: "30s" },
        stop_grace_period: "0s",
        deploy: { mode: "global" },
      },
    });
    try {
      for (const node of ["n1", "n3"]) {
        const answerTo = (name: string) =>
          lab.on(node, `docker exec $(docker ps -qf label=davit.stack=early) cat /tmp/${name}`);
        const expectAnswers = async () => {
          expect(await answerTo("first"), node).toMatch(/Name:\s+first\nAddress: 10\./);
          expect(await answerTo("web"), node).toContain("NXDOMAIN");
        };
        await expectAnswers();
        // The agent's redirect may have come before those queries. Without it, the container is as at its start.
        const container = await lab.on(node, "docker ps -qf label=davit.stack=early");
        const network = await lab.on(node, `docker inspect -f '{{.NetworkSettings.SandboxKey}}' ${container}`);
        const remove = () => lab.shell(node, `nsenter --net=${network} nft delete table ip davit_names`);
        await waitUntil("the redirect is removed", 30_000, async () => (await remove()).exitCode === 0);
        await lab.on(node, `docker exec ${container} sh -c '${ask("first")}; ${ask("web")}; true'`);
        await expectAnswers();
      }
    } finally {
      await early.remove();
    }
  });

  test("service names still resolve through another node's DNS server while the local agent is killed and restarted", async () => {
    const script = "for i in 1 2 3 4 5 6 7 8; do nslookup web >/dev/null || echo lost; sleep 0.3; done";
    const asked = inside("n1", "web", "sh", "-c", script);
    await lab.on("n1", "systemctl kill -s KILL davit-agent");
    expect((await asked).stdout).toBe("");
  });

  test("names resolve on a node where another program has bound port 53 on all addresses", async () => {
    await lab.on("n3", "systemctl stop davit-agent");
    const release = await lab.holdPort("n3", "udp", 53);
    try {
      await lab.on("n3", "systemctl start davit-agent");
      await waitUntil("names are led past it", 15_000, async () =>
        (await lab.shell("n3", "nft list table ip davit_names")).stdout.includes("7353"),
      );
      const said = await inside("n3", "musl", "/bin/resolve", "tasks.web");
      expect(said.stdout.trim().split("\n")).toHaveLength(3);
    } finally {
      release();
    }
    await lab.on("n3", "systemctl restart davit-agent");
    await waitUntil("the port is taken back", 15_000, async () => (await lab.on("n3", "ss -lnu")).includes(":53 "));
  });
});

describe("reboot of a host under load", () => {
  const PORTS = { one: 8_101, some: 8_102, each: 8_103 } as const;

  function serviceOn(port: number, deploy: object): ServiceText {
    const health = { http: { port: 8080, path: "/" }, interval: "1s", start_interval: "200ms" };
    return { image: originImage(lab), ports: [`${port}:8080`], deploy, "x-davit": { health } };
  }

  /**
   * Reboots a host and sends requests through the other hosts until it has rejoined automatically. Expects that no
   * request fails.
   */
  async function reboot(home: string, orderly: LabStack): Promise<void> {
    const client = new LoadClient();
    for (const node of cluster.nodes.filter((name) => name !== home))
      for (const port of Object.values(PORTS))
        client.startRequests({ address: lab.ip(node), port, host: lab.ip(node) }, "new", 1, 10);
    const startMs = performance.now();
    try {
      await waitUntil("requests are answered", 20_000, () => client.count("new") > 200);
      await lab.reboot(home);
      await orderly.untilHealthy("each", 3);
      const asked = client.count("new");
      await waitUntil("requests are answered after it", 20_000, () => client.count("new") > asked + 200);
    } finally {
      await client.stop();
    }
    process.stdout.write(`reboot of ${home}: ${client.count("new")} requests, ${client.failures.length} failed\n`);
    expect(client.failures.map((entry) => describeEntry(entry, startMs))).toEqual([]);
  }

  test("a rebooting host first moves its tasks away, even a service's only replica, so no request fails (tested on two Debian releases)", async () => {
    await pushOrigin(lab);
    const orderly = new LabStack(cluster, "orderly");
    const one = serviceOn(PORTS.one, { replicas: 1 });
    // all hosts except n1 run the newer release
    await cluster.coordinator.must(["node", "pause", "n1"]);
    await orderly.mustDeploy({ one });
    await cluster.coordinator.must(["node", "activate", "n1"]);
    const some = serviceOn(PORTS.some, { replicas: 3 });
    await orderly.mustDeploy({ one, some, each: serviceOn(PORTS.each, { mode: "global" }) });
    const home = (await orderly.tasks("one"))[0]?.node ?? "";
    for (const host of [home, "n1"]) {
      await reboot(host, orderly);
      expect((await orderly.tasks("one"))[0]?.node).not.toBe(host);
    }
    const events = await cluster.coordinator.must(["events", "--json", "--since", "0"]);
    expect(events).toMatch(new RegExp(`${home} shuts down: moving [2-9] tasks away; [1-9] stay with it`));
    await orderly.remove();
  });
});

describe("the mesh without a coordinator", () => {
  test("a host that reboots while the coordinator is down rejoins the mesh and resolves names", async () => {
    const addresses = await addressesOf("web");
    await cluster.coordinator.stop();
    try {
      await lab.reboot("n2");
      await waitUntil("n2's container is reached again", 40_000, async () => {
        return (await pageFrom("n1", addresses.get("n2"))).stdout.includes("version=v1");
      });
      const said = await inside("n2", "web", "nslookup", "tasks.web");
      expect(said.stdout).toContain(`Address: ${addresses.get("n1")}`);
    } finally {
      await cluster.coordinator.start();
    }
  });
});
