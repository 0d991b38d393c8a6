// Simulates nodes that refuse a primary. In a cluster with a standby, they must prove that another coordinator exists.

import { expect, test } from "vitest";
import { Scenario } from "./scenario.ts";

/** Lets two of three nodes claim an epoch that never existed, after they have reported these protocols. */
function claimUnknownEpoch(protocols: readonly number[]): { readonly hasEnded: boolean; readonly scenario: Scenario } {
  const scenario = new Scenario(3);
  const liars = scenario.cluster.nodes.slice(0, 2);
  for (const protocol of protocols) {
    for (const host of liars) {
      Object.assign(host.plan, { protocol });
      host.killAgent();
    }
    scenario.run(4_000);
  }
  const { running } = scenario.cluster;
  for (const host of liars) {
    host.files.durable.set("epoch.json", JSON.stringify({ epoch: 900, nonce: "invented" }));
    host.killAgent();
  }
  scenario.run(8_000);
  return { hasEnded: scenario.cluster.running !== running, scenario };
}

test.each([[[5]], [[4]]])(
  "nodes that have had a current agent and claim another coordinator without its token are only dropped (protocol %j)",
  (protocols) => {
    const { hasEnded, scenario } = claimUnknownEpoch(protocols);
    expect(hasEnded).toBe(false);
    const { nodes, running } = scenario.cluster;
    expect(nodes.map(({ id }) => running?.coordinator.isReady(id))).toEqual([false, false, true]);
    expect(nodes.map(({ id }) => running?.coordinator.refusalReasonOf(id) !== undefined)).toEqual([true, true, false]);
  },
);

test("a primary coordinator stops when most nodes present the token of a coordinator that the primary does not know", () => {
  const scenario = new Scenario(3);
  const { running } = scenario.cluster;
  scenario.cluster.addStaleCoordinator(scenario.first.file.copy()).start();
  expect(scenario.timeUntil(() => scenario.cluster.running !== running)).toBeLessThan(5_000);
  expect(scenario.cluster.simulation.journal.lines.join("\n")).toContain("the cluster refuses this coordinator");
});
