// Tests how the runs of the cluster's backup begin, when a stack can be saved, and how the results are recorded.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { chooseIndexNode, dataByStack, isStillValid, planStack } from "#core/commands/backups/cluster-run-plan.ts";
import {
  beginRepositoryVerification,
  finishRun,
  isVerificationDue,
  prepareIndex,
  recordRepositoryVerified,
  recordStack,
  startDueRun,
} from "#core/commands/backups/cluster-run-results.ts";
import { requestBackup, saveBackup } from "#core/commands/backups/cluster-settings.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { BackedUpCluster, composeStack, on, REPOSITORY } from "#test/fakes/backed-up-cluster.ts";

const DAY_MS = 86_400_000;
const [N1, N2] = [asId<"node">("n1"), asId<"node">("n2")];
const DB = on("n1", "db:/db");

function shop(): BackedUpCluster {
  return new BackedUpCluster().compose("shop", { db: DB }).backUp();
}

function planOf(cluster: BackedUpCluster, mayWait = true): ReturnType<typeof planStack> {
  return planStack(cluster.world(), "shop", dataByStack(cluster.state, cluster.backup).get("shop") ?? [], mayWait);
}

function newRun(cluster: BackedUpCluster): { readonly id: string; readonly repository: string } {
  return { id: cluster.apply(requestBackup(false)).run?.id ?? "", repository: REPOSITORY };
}

describe("a stack's turn", () => {
  test("waits for a silent node for a limited time, and fails at once if the node is lost, too old or removed", () => {
    const cluster = shop();
    cluster.useOldAgent(N1);
    expect(planOf(cluster)).toEqual({ kind: "fail", reason: "the agent of n1 is too old: run `davit upgrade`" });
    cluster.presence.delete(N1);
    expect([planOf(cluster).kind, planOf(cluster, false).kind]).toEqual(["wait", "fail"]);
    cluster.lose(N1);
    expect(planOf(cluster)).toEqual({ kind: "fail", reason: "n1 is lost" });
    cluster.state.node.delete(N1);
    expect(planOf(cluster)).toEqual({ kind: "fail", reason: "shop_db is on a node, which was removed" });
  });

  test("waits for an update of the stack, and then goes on with a warning", () => {
    const cluster = shop();
    cluster.compose("shop", { db: { ...DB, image: "hanging" } });
    expect(planOf(cluster)).toEqual({ kind: "wait", reason: "shop_db is being updated" });
    expect(planOf(cluster, false)).toMatchObject({ warnings: [expect.stringContaining("was being updated")] });
  });

  test("does not count if the stack was deployed or its node was lost while its files were read", () => {
    const cluster = shop();
    const plan = planOf(cluster);
    if (plan.kind !== "proceed") expect.fail(plan.reason);
    expect(isStillValid(plan, planOf(cluster))).toBe(true);
    expect(isStillValid(plan, { ...plan, data: plan.data.map((one) => ({ ...one, nodeId: N2 })) })).toBe(false);
    expect(isStillValid(plan, { kind: "fail", reason: "n1 is lost" })).toBe(false);
    cluster.apply(deployStack(composeStack("shop", { db: { ...DB, image: "web:v2" } })));
    expect(isStillValid(plan, planOf(cluster, false))).toBe(false);
  });

  test("fails after a rebuild until the stack's data is back", () => {
    const cluster = shop().loseAllHosts().moveTo({ n1: "h1", n2: "h1" });
    expect(planOf(cluster)).toEqual({ kind: "fail", reason: "shop_db is not back from the backup yet" });
    expect(planOf(cluster.restoreAllBut()).kind).toBe("proceed");
  });
});

test("the index is written by the repository's node, or else by a node that answers, but never by an edge node", () => {
  const cluster = new BackedUpCluster();
  cluster.edgeNode("a-pi", "home");
  cluster.lose(N1);
  const choose = (repository: string): string => {
    const choice = chooseIndexNode(cluster.world(), repository);
    return choice.kind === "proceed" ? choice.node.name : choice.reason;
  };
  expect([REPOSITORY, "n1:/b", "a-pi:/b"].map(choose)).toEqual([
    "n2",
    "n1 is lost",
    "a-pi is no node of the main site",
  ]);
});

test("a scheduled run starts once when it is due, and after the active run", () => {
  const cluster = shop();
  const check = (): string | undefined => {
    cluster.apply((state, context) => startDueRun(context)(state));
    return cluster.backup.run?.id;
  };
  expect(check()).toBeUndefined();
  const { id } = newRun(cluster);
  cluster.nowMs += 3 * DAY_MS;
  expect(check()).toBe(id);
  cluster.repository.work();
  expect([undefined, id]).not.toContain(check());
  cluster.repository.work();
  expect(check()).toBeUndefined();
});

describe("the results of a run", () => {
  test("keep the previous entry of a stack that has failed, until it succeeds again", () => {
    const cluster = shop();
    const [before] = cluster.backup.stacks;
    const ref = newRun(cluster);
    cluster.apply(recordStack(ref, "shop", { failure: "no space" }));
    cluster.apply(finishRun(ref, {}, 5));
    expect(cluster.backup.stacks).toEqual([{ ...before, failure: "no space" }]);
    expect(cluster.events.at(-1)).toMatchObject({
      type: "cluster.backup_failed",
      message: expect.stringContaining("shop: no space"),
    });
    expect(cluster.backUp().backup.stacks[0]).not.toHaveProperty("failure");
  });

  test("neither advance nor end a newer run, and are not recorded for another repository", () => {
    const cluster = shop();
    const older = newRun(cluster);
    const { id } = newRun(cluster);
    cluster.apply(recordStack(older, "shop", { failure: "late" }));
    cluster.apply(finishRun(older, {}, 5));
    expect(cluster.backup.run).toMatchObject({ id, finishedStacks: [] });
    cluster.setBackup({ repository: "/mnt/other" });
    cluster.apply(recordStack(older, "shop", { failure: "late" }));
    expect(cluster.backup.stacks).toEqual([]);
  });

  test("name neither a stack that is gone nor a snapshot that the repository has lost", () => {
    const cluster = shop();
    cluster.repository.bytes.set("shop_db", 0);
    const [{ held, ...emptied } = expect.fail("no data")] = cluster.backUp().backup.stacks[0]?.entry?.data ?? [];
    const ref = newRun(cluster);
    cluster.apply(recordStack(ref, "removed", { failure: "gone" }));
    cluster.apply(prepareIndex(ref, [], new Set([emptied.snapshot ?? ""])));
    expect([held?.bytes, cluster.backup.stacks.map(({ entry }) => entry?.data)]).toEqual([4_096, [[emptied]]]);
    cluster.apply(prepareIndex(ref, [], new Set()));
    expect(cluster.backup.stacks).toEqual([{ stack: "shop", failure: "its snapshots are gone from the repository" }]);
  });
});

/** Makes a scheduled run every `hours`, and returns the parts whose check began. Without `end`, a check has no result. */
function checkedParts(
  cluster: BackedUpCluster,
  { hours, days }: { readonly hours: number; readonly days: number },
  end?: { readonly failure?: string },
): readonly number[] {
  const parts: number[] = [];
  for (let hour = 1; hour <= 24 * days; hour++) {
    cluster.nowMs += DAY_MS / 24;
    if (hour % hours === 0) {
      const run = { id: `run ${hour}`, requestedAtMs: cluster.nowMs, finishedStacks: [] };
      cluster.apply((state) => saveBackup(state, { ...cluster.backup, run }, undefined));
      cluster.repository.work();
    }
    if (!isVerificationDue(cluster.backup, cluster.nowMs)) continue;
    cluster.apply(beginRepositoryVerification(REPOSITORY, cluster.nowMs));
    parts.push(cluster.backup.verification.next?.part ?? 0);
    if (end !== undefined) cluster.apply(recordRepositoryVerified(REPOSITORY, end.failure, cluster.nowMs));
  }
  return parts;
}

test("one part of the repository is read after each nightly run, and all of it in 30 days", () => {
  const cluster = shop();
  expect(checkedParts(cluster, { hours: 24, days: 29 }, {})).toEqual(Array.from({ length: 29 }, (_, day) => day + 1));
  expect(cluster.backup.verification.isDone).toBeUndefined();
  expect(checkedParts(cluster, { hours: 24, days: 2 }, {})).toEqual([30, 1]);
  expect(cluster.backup.verification.isDone).toBe(true);
});

test("with weekly runs, the repository is read between them too", () => {
  expect(checkedParts(shop(), { hours: 168, days: 5 }, {})).toEqual([1, 2]);
});

test("a part that fails is read again once a day, or after a run that a user asks for", () => {
  const cluster = shop();
  expect(checkedParts(cluster, { hours: 1, days: 2 }, { failure: "a pack is missing" })).toEqual([1, 1]);
  expect(isVerificationDue(cluster.backup, cluster.nowMs)).toBe(false);
  cluster.backUp();
  expect(checkedParts(cluster, { hours: 1, days: 0.5 }, {})).toEqual([1]);
  expect(cluster.backup.verification.failure).toBeUndefined();
});

test("a check that hourly runs always interrupt begins once a day, and is reported as failed", () => {
  const cluster = shop();
  expect(checkedParts(cluster, { hours: 1, days: 3 })).toEqual([1, 1, 1]);
  expect(cluster.backup.verification.failure).toBeUndefined();
  checkedParts(cluster, { hours: 1, days: 1 });
  expect(cluster.backup.verification.failure).toContain("the last 3 attempts were interrupted");
});
