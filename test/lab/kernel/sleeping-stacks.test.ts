// Tests stacks that sleep on a host with cgroup v2 and davit's own swap. Together they need twice its memory. The other
// lab hosts share this machine's kernel, and never get swap. The tests build on each other.

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { LabStack } from "../harness/stack.ts";
import { davit, eventually, joinVms, startVms, submit, untilHealthy, VM_TIMEOUT_MS, VmLab } from "./vm-lab.ts";

const MIB = 1024 ** 2;
const SITES = [1, 2, 3, 4, 5, 6];
const HELD_BYTES = 240 * MIB;
const SECRET = "TOP-SECRET";
const SWAP_FOLDER = "/var/lib/davit/swap";
const SLICE = "/sys/fs/cgroup/davit_sleep.slice";
const TEST_MS = 4 * VM_TIMEOUT_MS;
/**
 * Fills its memory with the secret. Each request counts a visit over its one connection to the database, and `/all`
 * first reads every page. It ends if a page or the connection is lost. Emulation takes too long to start Node.
 */
const SITE_PROGRAM = String.raw`
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
static void stop(int signal) { _exit(0); }
int main(void) {
  signal(SIGTERM, stop);
  signal(SIGPIPE, SIG_IGN);
  char *held = malloc(${HELD_BYTES}), text[4096];
  for (long at = 0; at < ${HELD_BYTES}; at += 4096) strcpy(held + at, "${SECRET}");
  struct addrinfo *found;
  int db, server = socket(AF_INET, SOCK_STREAM, 0);
  while (getaddrinfo("db", "6379", 0, &found)) sleep(1);
  while (connect(db = socket(AF_INET, SOCK_STREAM, 0), found->ai_addr, found->ai_addrlen)) close(db), sleep(1);
  struct sockaddr_in address = { AF_INET, htons(8080) };
  if (bind(server, (struct sockaddr *)&address, sizeof address) || listen(server, 16)) return 1;
  for (int client; (client = accept(server, 0, 0)) >= 0; close(client)) {
    if (read(client, text, sizeof text) <= 0) continue;
    if (strncmp(text, "GET /all", 8) == 0)
      for (long at = 0; at < ${HELD_BYTES}; at += 4096) if (strcmp(held + at, "${SECRET}")) return 2;
    dprintf(db, "INCR visits\r\n");
    if (read(db, text, sizeof text) <= 0) return 3;
    dprintf(client, "HTTP/1.0 200 OK\r\n\r\n%d", atoi(text + 1));
  }
}`;

const lab = new VmLab(testPlace());
let cluster: Cluster;
let other: LabStack;
/** The last count that each site has acknowledged. */
const visits = new Map<number, number>();

beforeAll(async () => {
  cluster = await startVms(lab, "vm", ["n1"], "768M");
  await joinVms(cluster);
  await pushImages(lab, "/apps:redis-1");
  await pushSite();
  other = new LabStack(cluster, "other");
  await submit(other, { web: { image: other.image("v1"), mem_limit: "64m", stop_grace_period: "0s" } });
  await untilHealthy(other, "web");
});
afterAll(() => cluster.down());

const on = (script: string) => lab.on("n1", script);
const stackOf = (site: number) => new LabStack(cluster, `site${site}`);
const readPieces = () => on("tail -n +2 /proc/swaps | cut -d' ' -f1");
const ofOthers = (file: string) => on(`cat /sys/fs/cgroup/{system,user}.slice/${file} | sort -u`);

async function pushSite() {
  const folder = mkdtempSync(join(lab.directory, "data-"));
  await runOrThrow(["musl-gcc", "-static", "-xc", "-o", join(folder, "site"), "-"], { stdin: SITE_PROGRAM });
  await lab.pushImage("site:1", folder, ["/site"]);
}

async function deploy(site: number) {
  const services = {
    web: { image: `${lab.registry}/site:1`, ports: [`${8000 + site}:8080`], mem_limit: "300m" },
    db: {
      image: `${lab.registry}/apps:redis-1`,
      command: "redis-server --protected-mode no --dir /data --appendonly yes --appendfsync always --hz 1",
      volumes: ["data:/data"],
    },
  };
  const stdin = JSON.stringify({ "x-davit": { idle: "10s" }, services, volumes: { data: {} } });
  await cluster.coordinator.must(["deploy", "-f", "-", "--name", `site${site}`], { stdin, timeoutMs: VM_TIMEOUT_MS });
}

async function untilAllSleep(sites = SITES) {
  // After a boot they start in turn, so each gets its own time limit.
  for (let count = 1; count <= sites.length; count++)
    await eventually(
      `${count} stacks sleep`,
      () => on(`cat ${SLICE}/docker-*.scope/cgroup.freeze | grep -c 1`),
      (frozen) => (count < sites.length ? Number(frozen) >= 2 * count : Number(frozen) === 2 * count),
    );
}

async function visit(site: number, path: string) {
  // Emulation encrypts a few megabytes a second.
  const url = `http://${lab.ip("n1")}:${8000 + site}${path}`;
  const count = Number(await runOrThrow(["curl", "-fsS", "--noproxy", "*", url], { timeoutMs: VM_TIMEOUT_MS }));
  expect({ site, count }).toEqual({ site, count: (visits.get(site) ?? 0) + 1 });
  visits.set(site, count);
}

async function visitInTurn(path = "/") {
  for (const site of SITES) await visit(site, path);
}

async function expectNoRestarts() {
  for (const site of SITES)
    for (const service of ["web", "db"])
      expect(await stackOf(site).tasks(service, true)).toMatchObject([{ attempt: 1, state: "running" }]);
  expect(await other.tasks("web", true)).toMatchObject([{ attempt: 1, healthy: true }]);
  expect(await on("grep oom_kill /proc/vmstat")).toBe("oom_kill 0");
}

async function expectNoSwap() {
  await eventually(
    "the swap is gone",
    () => on(`tail -n +2 /proc/swaps; losetup; ls -d /dev/mapper/davit-* ${SWAP_FOLDER} 2>/dev/null; true`),
    (rest) => rest === "",
  );
}

test(
  "stacks that need twice the host's memory all deploy, sleep and answer in turn",
  async () => {
    expect(await readPieces()).toBe("");
    const totalKib = Number(await on("awk '/^MemTotal:/ { print $2 }' /proc/meminfo"));
    expect(SITES.length * HELD_BYTES).toBeGreaterThan(2 * totalKib * 1024);
    for (const site of SITES) await deploy(site);
    await untilAllSleep();
    await visitInTurn("/all");
    await expectNoRestarts();
    expect(await davit(cluster, "events")).not.toContain("almost no memory");
  },
  TEST_MS,
);

test("a secret in a sleeping task's memory is in the swap, but not in its files", async () => {
  await untilAllSleep();
  expect(await on(`LC_ALL=C grep -lzF ${SECRET} /dev/mapper/davit-swap-1 ${SWAP_FOLDER}/*`)).toBe(
    "/dev/mapper/davit-swap-1",
  );
});

test(
  "the host goes on while all stacks are requested at once, and other programs fill the disk cache",
  async () => {
    await on("systemd-run --unit=reader sh -c 'while :; do tar c /usr /var/lib/docker | cat >/dev/null; done'");
    await Promise.all(SITES.map((site) => visit(site, "/all")));
    await on("systemctl stop reader");
    await expectNoRestarts();
  },
  TEST_MS,
);

test("other tasks and the host's services have no swap, also after systemd has reset their limits", async () => {
  expect([await ofOthers("memory.swap.current"), await ofOthers("memory.swap.max")]).toEqual(["0", "0"]);
  await on("systemctl daemon-reload");
  await eventually(
    "the limits are back",
    () => ofOthers("memory.swap.max"),
    (limit) => limit === "0",
  );
  expect(await on(`cat ${SLICE}/memory.high`)).not.toBe("max");
});

test("the swap stays when the agent is killed, and the next agent removes an incomplete piece", async () => {
  const pieces = await readPieces();
  const file = `${SWAP_FOLDER}/davit-swap-9`;
  await on(`systemctl kill -s KILL davit-agent; systemctl stop davit-agent`);
  await on(`fallocate -l 1M ${file} && losetup -f ${file} && systemctl start davit-agent`);
  await eventually("the piece is gone", () => on(`! test -e ${file} && ! losetup | grep ${file}`));
  expect(await readPieces()).toBe(pieces);
  await untilAllSleep();
  await visitInTurn();
  await expectNoRestarts();
});

async function expectAllBackAfterBoot() {
  await lab.boot("n1");
  await untilAllSleep();
  await visitInTurn();
  expect(await on("grep oom_kill /proc/vmstat")).toBe("oom_kill 0");
}

test(
  "a power cut loses no acknowledged write, and all stacks come back",
  async () => {
    await lab.crash("n1");
    await expectAllBackAfterBoot();
  },
  TEST_MS,
);

test(
  "a shutdown closes the sleeping databases cleanly, and nothing runs into a time limit",
  async () => {
    await untilAllSleep();
    await on("mkdir -p /var/log/journal; journalctl --flush; systemd-run --on-active=1 systemctl poweroff");
    await eventually(
      "the host is off",
      () => lab.run("ls"),
      (hosts) => /^n1 .* off$/m.test(hosts),
    );
    await lab.crash("n1");
    await expectAllBackAfterBoot();
    expect(await on("journalctl -b -1 | grep -E 'timed out\\. |Out of memory|Failed deactivating'; true")).toBe("");
    for (const site of SITES) expect(await davit(cluster, "logs", `site${site}_db`)).toContain("ready to exit");
  },
  TEST_MS,
);

test(
  "with the last stack, the swap and its files are gone, and other tasks have their limits back",
  async () => {
    await Promise.all(SITES.map((site) => davit(cluster, "stack", "rm", `site${site}`, "--volumes")));
    await expectNoSwap();
    await eventually(
      "the limit is back",
      () => ofOthers("memory.swap.max"),
      (limit) => limit === "max",
    );
  },
  TEST_MS,
);

test("the removal of the node removes the swap", async () => {
  await deploy(1);
  await untilAllSleep([1]);
  expect(await readPieces()).not.toBe("");
  await davit(cluster, "node", "rm", "n1", "--force", "--yes");
  await expectNoSwap();
  expect(await ofOthers("memory.swap.max")).toBe("max");
});
