// Runs one fault on a cluster with a standby, under continuous changes, and checks what holds for every fault: no
// acknowledged change is lost, and no container restarts on a host that was not hit.

import { expect } from "vitest";
import { containerIds, type LoadResult, PairLoad } from "../harness/clients/pair-load.ts";
import type { PairCluster, Roles } from "../harness/pair-cluster.ts";
import { LabStack } from "../harness/stack.ts";

export const WEB_REPLICAS = 3;

/** Deploys the stack whose containers must not restart. */
export async function deployShop(cluster: PairCluster): Promise<LabStack> {
  const shop = new LabStack(cluster, "shop");
  const container = { image: shop.image("v1"), stop_grace_period: "0s" };
  await shop.mustDeploy({
    web: { ...container, deploy: { replicas: WEB_REPLICAS } },
    each: { ...container, deploy: { mode: "global" } },
  });
  return shop;
}

export type Fault = {
  readonly name: string;
  /** The hosts whose containers may end. */
  readonly hits: (roles: Roles) => readonly string[];
  /** Causes the fault and waits for its expected result. */
  readonly run: (roles: Roles, load: PairLoad) => Promise<void>;
  /** Undoes the fault. It also runs after an error. Hosts that are off are started afterwards. */
  readonly undo?: (roles: Roles) => Promise<unknown>;
};

export type FaultResult = LoadResult & { readonly before: Roles; readonly after: Roles };

export async function runFault(cluster: PairCluster, { name, hits, run, undo }: Fault): Promise<FaultResult> {
  const { lab, nodes } = cluster;
  const before = await cluster.untilSettled();
  await new LabStack(cluster, "shop").untilHealthy("web", WEB_REPLICAS);
  const spared = nodes.filter((host) => !hits(before).includes(host));
  const ids = await containerIds(cluster, "shop", spared);
  const load = new PairLoad(cluster);
  try {
    await load.untilAcknowledged();
    await run(before, load);
    await load.untilAcknowledged();
  } finally {
    await undo?.(before);
    for (const host of nodes.filter((each) => !lab.isOn(each))) await lab.start(host);
    await cluster.untilSettled().finally(() => void load.stop());
  }
  const after = await cluster.untilSettled();
  const result = await load.finish(after.primary);
  process.stdout.write(`${name}: ${JSON.stringify(result)}\n`);
  expect(result.lost).toEqual([]);
  expect(await containerIds(cluster, "shop", spared)).toEqual(expect.arrayContaining(ids));
  return { ...result, before, after };
}
