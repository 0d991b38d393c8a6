// Tests on a host with 1 GB and its own kernel that a leak takes neither the database, which is the largest process, nor
// the node down. The other lab hosts see this machine's memory. The tests build on each other.

import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import type { Cluster } from "../harness/cluster.ts";
import { testPlace } from "../harness/lab.ts";
import { Neighbours } from "../harness/neighbours.ts";
import { LabStack } from "../harness/stack.ts";
import { davit, eventually, joinVms, startVms, submit, untilHealthy, VM_TIMEOUT_MS, VmLab } from "./vm-lab.ts";

const ROUNDS = 5;
const TEST_MS = 4 * VM_TIMEOUT_MS;

const lab = new VmLab(testPlace());
let cluster: Cluster;
let shop: Neighbours;
let other: LabStack;

beforeAll(async () => {
  cluster = await startVms(lab, "vm", ["n1"], "1G");
  await joinVms(cluster);
  await pushImages(lab, "/apps:node-1");
  other = new LabStack(cluster, "other");
  shop = new Neighbours(cluster, "n1");
  await shop.deploy(["-c", "shared_buffers=400MB", "-c", "wal_level=minimal", "-c", "max_wal_senders=0"]);
});
afterAll(() => cluster.down());

/** The program waits for a file, so that each round begins when the test says so. */
async function run(script: string) {
  const code = `const fs = require("fs"), kept = []; setInterval(() => { if (fs.existsSync("/tmp/go")) { ${script} } }, 100); fs.rmSync("/tmp/go", { force: true }); fs.writeFileSync("/tmp/ready", "")`;
  await submit(other, {
    app: { image: `${lab.registry}/apps:node-1`, command: ["node", "-e", code], stop_grace_period: "0s" },
  });
  await untilHealthy(other, "app");
}

const begin = () =>
  davit(
    cluster,
    "service",
    "exec",
    "other_app",
    "sh",
    "-c",
    "until [ -e /tmp/ready ]; do sleep 1; done; mv /tmp/ready /tmp/go",
  );

async function memoryOf(name: string) {
  return Number(await lab.on("n1", `awk '/^${name}:/ { print $2 }' /proc/meminfo`));
}

test(
  "an import that takes the host's memory to 80 % and more is not touched",
  async () => {
    const total = await memoryOf("MemTotal");
    await run(
      `while (!globalThis.done && /MemAvailable: +(\\d+)/.exec(fs.readFileSync("/proc/meminfo", "utf8"))[1] > ${total * 0.17}) kept.push(Buffer.alloc(5e6, 1)); globalThis.done = true`,
    );
    await shop.expectUndisturbed(2, VM_TIMEOUT_MS, async () => {
      await begin();
      await eventually(
        "the import has its memory",
        () => memoryOf("MemAvailable"),
        (available) => available < total * 0.2,
      );
      await shop.sql("select count(*) from generate_series(1, 2000000)");
    });
    expect(await other.tasks("app")).toMatchObject([{ attempt: 1, healthy: true }]);
    await other.remove();
  },
  TEST_MS,
);

test.each([
  ["slow", "kept.push(Buffer.alloc(4e5, 1))"],
  ["quick", "for (;;) kept.push(Buffer.alloc(2e7, 1))"],
])(
  "a %s leak is ended before the host stalls, and status names it",
  async (_, script) => {
    await shop.sql(
      "create unlogged table if not exists big (text text); insert into big select repeat('x', 1900) from generate_series(1, 190000) where not exists (select from big)",
    );
    await run(script);
    const database = await memoryOf("Shmem");
    await shop.expectUndisturbed(2, VM_TIMEOUT_MS, async () => {
      for (let round = 1; round <= ROUNDS; round++) {
        await begin().catch(() => undefined);
        await eventually(
          "the leak has started again",
          () => other.tasks("app"),
          ([task]) => task?.attempt === round + 1 && task.healthy === true,
        );
        expect(await shop.problems()).toContainEqual(
          expect.objectContaining({
            kind: "service_out_of_memory",
            subject: expect.objectContaining({ name: "other_app" }),
          }),
        );
      }
    });
    const sizes = [
      ...(await davit(cluster, "events", "--type", "task.failed")).matchAll(/had grown most: by \d+ MiB to (\d+) MiB/g),
    ];
    expect(Math.max(...sizes.map(([, size]) => Number(size))) * 1024).toBeLessThan(database);
    expect(await lab.on("n1", "grep oom_kill /proc/vmstat")).toBe("oom_kill 0");
    await other.remove();
  },
  TEST_MS,
);
