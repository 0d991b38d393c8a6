// Tests reading the usage counters of hosts and containers from kernel files, with cgroup v1 and v2.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { containerCounters, hostCounters } from "#workers/agent/host/usage.ts";

const id = "3f".repeat(32);
const CONTAINER = { id, pid: 42, networkNamespacePath: "/run/docker/netns/1" };
const SCOPE = `system.slice/docker-${id}.scope`;
const COUNTED = { cpuSeconds: 2.5, memoryBytes: 7_000, receivedBytes: 100, sentBytes: 200 };

function rootWith(files: Readonly<Record<string, string>>): string {
  const root = mkdtempSync(join(tmpdir(), "davit-proc-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

/** Builds the text of /proc/net/dev. Each interface has sent twice as many bytes as it received. */
function netDev(received: Readonly<Record<string, number>>): string {
  const lines = Object.entries(received).map(
    ([name, bytes]) =>
      `${name.padStart(6)}:${String(bytes).padStart(8)}  9  0 0 0 0 0  3 ${bytes * 2}  9 0 0 0 0 0 0\n`,
  );
  return `Inter-|   Receive    |  Transmit\n face |bytes    packets|bytes    packets\n${lines.join("")}`;
}

const VERSION_2 = {
  "proc/42/cgroup": `0::/${SCOPE}\n`,
  "proc/42/net/dev": netDev({ lo: 5_000, eth0: 100 }),
  [`sys/fs/cgroup/${SCOPE}/cpu.stat`]: "usage_usec 2500000\nuser_usec 2000000\nsystem_usec 500000\n",
  [`sys/fs/cgroup/${SCOPE}/memory.current`]: "10000\n",
  [`sys/fs/cgroup/${SCOPE}/memory.stat`]:
    "anon 6000\nfile 4000\ninactive_anon 1\ninactive_file 3000\nactive_file 1000\n",
};

test.each(["", "/init.scope"])(
  "with cgroup v2, resource usage covers the whole container when its process is in '%s'",
  (below) => {
    const root = rootWith({ ...VERSION_2, "proc/42/cgroup": `0::/${SCOPE}${below}\n` });
    expect(containerCounters(root, CONTAINER)).toEqual(COUNTED);
  },
);

test("container counters are read from cgroup v1 on a host that has both versions", () => {
  const root = rootWith({
    "proc/42/cgroup": `7:memory:/docker/${id}\n3:cpu,cpuacct:/docker/${id}\n1:name=systemd:/\n0::/docker/${id}\n`,
    "proc/42/net/dev": netDev({ eth0: 100 }),
    [`sys/fs/cgroup/cpu,cpuacct/docker/${id}/cpuacct.usage`]: "2500000000\n",
    [`sys/fs/cgroup/memory/docker/${id}/memory.usage_in_bytes`]: "10000\n",
    [`sys/fs/cgroup/memory/docker/${id}/memory.stat`]: "inactive_file 1\ntotal_inactive_file 3000\n",
  });
  expect(containerCounters(root, CONTAINER)).toEqual(COUNTED);
});

test("traffic counters are omitted on the host network, and the memory counter is omitted without the memory controller", () => {
  const files = Object.entries(VERSION_2).filter(([path]) => !path.includes("memory"));
  expect(containerCounters(rootWith(Object.fromEntries(files)), { id, pid: 42 })).toEqual({ cpuSeconds: 2.5 });
});

test("a container has no counters if its process is gone or its PID belongs to another process", () => {
  expect(containerCounters(rootWith({}), CONTAINER)).toBeUndefined();
  expect(containerCounters(rootWith(VERSION_2), { ...CONTAINER, id: "ab".repeat(32) })).toBeUndefined();
});

test("a host's traffic is counted on its physical network cards, or on its external interfaces if it has no card", () => {
  const files = {
    "proc/stat": "cpu  100 20 30 9000 500 0 50 0 0 0\n",
    "proc/meminfo": "MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:  600 kB\n",
    "proc/net/dev": netDev({ lo: 1, eth0: 100, bond0: 100, davit0: 2, "davit-wg": 4, veth1a: 8, docker0: 16 }),
  };
  const withCard = hostCounters(rootWith({ ...files, "sys/class/net/eth0/device": "" }));
  expect(withCard).toEqual({ cpuSeconds: 2, memoryBytes: 409_600, receivedBytes: 100, sentBytes: 200 });
  expect(hostCounters(rootWith(files)).receivedBytes).toBe(200);
});

test("a container's traffic is summed over its interfaces, whatever their names and counter values", async () => {
  const root = rootWith(VERSION_2);
  const links = fc.dictionary(fc.stringMatching(/^e[\w.@-]{0,14}$/), fc.integer({ min: 0, max: 2 ** 45 }), {
    minKeys: 1,
  });
  await fc.assert(
    fc.property(links, (received) => {
      writeFileSync(join(root, "proc/42/net/dev"), netDev(received));
      const sum = Object.values(received).reduce((a, b) => a + b);
      expect(containerCounters(root, CONTAINER)).toMatchObject({ receivedBytes: sum, sentBytes: sum * 2 });
    }),
  );
});
