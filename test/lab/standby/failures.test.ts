// Tests each row of the table of failures in docs/standby.md, on three real hosts under continuous changes. The limits
// for outages hold on an idle machine.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { joinNodes, waitUntil } from "../harness/cluster.ts";
import { fillDisk, freeDisk, freezeDisk, thawDisk } from "../harness/host-disk.ts";
import { testLab } from "../harness/lab.ts";
import { type PairCluster, type Roles, startPairCluster } from "../harness/pair-cluster.ts";
import type { LabStack } from "../harness/stack.ts";
import { deployShop, type Fault, runFault, WEB_REPLICAS } from "./fault.ts";

const lab = testLab();
const TAKEOVER_MS = 8_000;
const FAILOVER_MS = 15_000;
const ALONE_MS = 4_000;
let cluster: PairCluster;
let shop: LabStack;

beforeAll(async () => {
  cluster = await startPairCluster({ lab, nodes: 3, disk: "3G" });
  shop = await deployShop(cluster);
});
afterAll(() => cluster.down());

const signal = (host: string, name: string): Promise<string> => lab.on(host, `systemctl kill --signal=${name} davit`);
const untilPrimary = (host: string): Promise<Roles> =>
  cluster.until(`${host} is the primary`, ({ state, primary }) => state !== "waiting" && primary === host, [host]);

/** Waits until the member waits for this reason. Checks that it answers 503, and that it names the command. */
async function expectWaiting(host: string, kinds: readonly string[]): Promise<void> {
  await cluster.until(`${host} waits`, (view) => view.state === "waiting" && kinds.includes(view.problem?.kind ?? ""), [
    host,
  ]);
  expect((await fetch(`${cluster.urlOf(host)}/v1/health`)).status).toBe(503);
  const { exitCode, stdout } = await lab.shell(host, "davit standby ls");
  expect([exitCode, stdout]).toEqual([1, expect.stringContaining("\n  sudo davit takeover")]);
}

describe("the primary fails", () => {
  test("when the primary's host loses power, the API answers again within 8 s, and its tasks run elsewhere within 15 s", async () => {
    let failoverMs = 0;
    const { outageMs, before, after } = await runFault(cluster, {
      name: "the primary dies",
      hits: ({ primary }) => [primary],
      run: async ({ primary }) => {
        expect((await shop.containers("web")).get(primary)).not.toEqual([]);
        const startedMs = performance.now();
        await lab.crash(primary);
        await shop.untilRunning(
          "web",
          WEB_REPLICAS,
          60_000,
          cluster.nodes.filter((host) => host !== primary),
        );
        failoverMs = Math.round(performance.now() - startedMs);
      },
    });
    process.stdout.write(`its tasks ran elsewhere after ${failoverMs} ms\n`);
    expect([after.primary, after.standby]).toEqual([before.standby, before.primary]);
    expect(outageMs).toBeLessThan(TAKEOVER_MS);
    expect(failoverMs).toBeLessThan(FAILOVER_MS);
  });

  type Row = readonly [string, number, boolean, (host: string) => Promise<unknown>, (host: string) => Promise<unknown>];
  test.each<Row>([
    ["hangs", TAKEOVER_MS, false, (host) => signal(host, "STOP"), (host) => signal(host, "CONT")],
    ["is cut off", TAKEOVER_MS, true, (host) => lab.cut(host, "all"), () => lab.heal()],
    ["is stopped", ALONE_MS, false, (host) => cluster.member(host).stop(), (host) => cluster.member(host).start()],
    ["has a disk that hangs", TAKEOVER_MS, true, (host) => freezeDisk(lab, host), (host) => thawDisk(lab, host)],
    ["has a full disk", TAKEOVER_MS, true, (host) => fillDisk(lab, host), (host) => freeDisk(lab, host)],
  ])("when the primary %s, the standby takes over, and the old primary becomes the standby", async (...row) => {
    const [name, limitMs, hitsTasks, cause, undo] = row;
    const { outageMs, before, after } = await runFault(cluster, {
      name: `the primary ${name}`,
      hits: ({ primary }) => (hitsTasks ? [primary] : []),
      run: async ({ primary, standby }) => {
        await cause(primary).then(() => untilPrimary(standby));
      },
      undo: ({ primary }) => undo(primary),
    });
    expect(after.primary).toBe(before.standby);
    expect(outageMs).toBeLessThan(limitMs);
  });

  test("when the primary's data is deleted, the standby takes over, and `davit standby add` sets up a standby again", async () => {
    const { primary, standby } = await cluster.untilSettled();
    await lab.on(primary, `rm -r ${INSTALLED_DATA_DIR}/*`);
    await untilPrimary(standby);
    await cluster.member(standby).untilConnected();
    await cluster.member(standby).must(["standby", "add", primary], { timeoutMs: 180_000 });
    expect(await cluster.untilSettled()).toMatchObject({ primary: standby, standby: primary });
  });
});

describe("the primary continues", () => {
  const untilAlone = ({ primary }: Roles): Promise<unknown> =>
    cluster.until("the primary is alone", ({ state, isPaired }) => state === "unprotected" && !isPaired, [primary]);

  test.each<Fault>([
    {
      name: "the standby's host loses power",
      hits: ({ standby }) => [standby],
      run: async (roles) => {
        await lab.crash(roles.standby).then(() => untilAlone(roles));
      },
    },
    {
      name: "the link between the members is cut",
      hits: () => [],
      run: async (roles) => {
        await lab.cut(roles.primary, roles.standby).then(() => untilAlone(roles));
        const knowsCause = (view: StandbyView): boolean => view.problem?.kind === "primary_unreachable";
        await cluster.until("the standby knows that the primary works", knowsCause, [roles.standby]);
        expect((await lab.shell(roles.standby, "davit takeover --yes")).stderr).toContain("works as the primary");
      },
      undo: () => lab.heal(),
    },
  ])("when $name, the primary continues alone after a short wait", async (fault) => {
    const { outageMs, before, after } = await runFault(cluster, fault);
    expect(after.primary).toBe(before.primary);
    expect(outageMs).toBeLessThan(ALONE_MS);
  });

  test("when the host of the witness (the tie-breaking node) loses power, no write is delayed, and a fourth node becomes the witness", async () => {
    await lab.add("n4", "ready");
    await joinNodes(lab, cluster.coordinator, ["n4"]);
    await cluster.coordinator.must(["node", "drain", "n4"]);
    const { outageMs, before, after } = await runFault(cluster, {
      name: "the witness dies",
      hits: () => ["n3"],
      run: async ({ witness }) => {
        expect(witness).toBe("n3");
        await lab.crash("n3");
        await cluster.until("n4 is the witness", (view) => view.state === "protected" && view.witness === "n4");
      },
    });
    await cluster.coordinator.must(["node", "rm", "n4"]);
    await lab.destroy("n4");
    await cluster.until("n3 is the witness again", (view) => view.state === "protected" && view.witness === "n3");
    expect(after.term).toBe(before.term);
    expect(outageMs).toBeLessThan(1_500);
  });
});

describe("several machines fail", () => {
  test.each(["primary", "standby", "witness"] as const)(
    "after all hosts have lost power, two continue without the %s",
    async (missing) => {
      const { writes } = await runFault(cluster, {
        name: `all lose power, the ${missing} stays off`,
        hits: () => cluster.nodes,
        run: async (roles) => {
          await Promise.all(cluster.nodes.map((host) => lab.crash(host)));
          await lab.start(...cluster.nodes.filter((host) => host !== roles[missing]));
        },
      });
      expect(writes).toBeGreaterThan(0);
    },
  );

  test("when the primary dies after it has continued without the standby, the standby may not take over and waits for the primary", async () => {
    const { before, after } = await runFault(cluster, {
      name: "the primary dies while alone",
      hits: ({ primary }) => [primary],
      run: async ({ primary, standby }, load) => {
        await cluster.member(standby).stop();
        await load.untilAcknowledged();
        await lab.crash(primary);
        await cluster.member(standby).start();
        await expectWaiting(standby, ["vote_refused", "not_paired"]);
        await lab.start(primary);
      },
    });
    expect(after.primary).toBe(before.primary);
  });

  test.each([
    ["the witness returns", () => lab.start("n3")],
    ["davit takeover is run", (host: string) => lab.on(host, "davit takeover --yes")],
  ])(
    "when the primary and the tie-breaking witness node die together, the standby does not take over until %s",
    async (name, resolve) => {
      const { before, after } = await runFault(cluster, {
        name: `primary and witness die, ${name}`,
        hits: ({ primary }) => [primary, "n3"],
        run: async ({ primary, standby }) => {
          await Promise.all([lab.crash("n3"), lab.crash(primary)]);
          await expectWaiting(standby, ["vote_unreachable"]);
          await resolve(standby);
        },
      });
      expect(after.primary).toBe(before.standby);
    },
  );

  test("when the standby and the witness die together, the primary waits until the witness returns", async () => {
    const { before, after } = await runFault(cluster, {
      name: "standby and witness die",
      hits: ({ standby }) => [standby, "n3"],
      run: async ({ primary, standby }) => {
        await Promise.all([lab.crash("n3"), lab.crash(standby)]);
        await expectWaiting(primary, ["vote_unreachable"]);
        await lab.start("n3");
      },
    });
    expect(after.primary).toBe(before.primary);
  });

  test("after a forced takeover during a network partition, the old primary steps down once the partition heals, and saves its database in a folder", async () => {
    const { primary, standby } = await cluster.untilSettled();
    const ids = await shop.containers("each");
    await lab.cut(standby);
    await expectWaiting(standby, ["vote_unreachable"]);
    await cluster.member(primary).must(["secret", "create", "unseen", "-"], { stdin: "x" });
    await lab.on(standby, "davit takeover --yes");
    await cluster.member(standby).must(["secret", "create", "forced", "-"], { stdin: "x" });
    await lab.heal();
    await waitUntil("the old primary forwards", 120_000, async () => {
      const view = await cluster.member(primary).view();
      return view?.state === "protected" && view.primary === standby;
    });
    await cluster.untilSettled();
    const secrets = await cluster.coordinator.must(["secret", "ls"]);
    expect([secrets.includes("forced"), secrets.includes("unseen")]).toEqual([true, false]);
    expect((await cluster.coordinator.cli(["status"])).stdout).toContain(`the changes that ${primary} accepted alone`);
    expect(await lab.on(primary, `ls ${INSTALLED_DATA_DIR}/replaced-*`)).toContain("davit.db");
    await shop.untilHealthy("each", cluster.nodes.length);
    expect((await shop.containers("each")).get("n3")).toEqual(ids.get("n3"));
  });
});
