// Simulates each failure that the manual lists for a cluster with a standby coordinator, under continuous writes.

import { describe, expect, test } from "vitest";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { Scenario } from "./scenario.ts";

const TAKEOVER = "sudo davit takeover";

/** Each fault hits the primary and its node. */
const PRIMARY_FAULTS: readonly (readonly [string, (scenario: Scenario) => void])[] = [
  ["loses power", ({ pair, first }) => pair.powerOff(first)],
  [
    "hangs",
    ({ pair, first }) => {
      first.pause(100_000);
      pair.hostOf(first).suspend(100_000);
    },
  ],
  [
    "is isolated",
    ({ pair, first, cluster }) => {
      for (const { address } of [first, pair.hostOf(first)]) cluster.simulation.network.isolate(address);
    },
  ],
  [
    "loses its disk",
    ({ pair, first }) => {
      pair.loseDisk(first);
      pair.hostOf(first).powerOff();
    },
  ],
];

describe("the loss of the primary", () => {
  test.each(PRIMARY_FAULTS)(
    "when the primary's host %s, changes are saved again within 8 s, and its tasks run elsewhere within 15 s",
    (name, fail) => {
      const scenario = new Scenario(3, name);
      const others = scenario.hostsExcept(scenario.pair.hosts[0]);
      const [before, failedMs] = [scenario.containers(others), scenario.nowMs];
      fail(scenario);
      expect(scenario.timeUntilSaved()).toBeLessThan(8_000);
      expect(scenario.cluster.machine).toBe(scenario.second);
      scenario.timeUntil(() => scenario.containers(others).length === 3);
      expect(scenario.nowMs - failedMs).toBeLessThan(15_000);
      expect(scenario.containers(others)).toEqual(expect.arrayContaining([...before]));
      scenario.expectNothingLost();
    },
  );

  test.each([
    ["fails", { syncMs: 3, fault: "the disk reports an error" }, 8_000],
    ["hangs", { syncMs: 1_000_000 }, 8_000],
    ["is full", { syncMs: 3, isFull: true }, 2_000],
  ])("when the primary coordinator's disk %s, the standby takes over", (_, health, withinMs) => {
    const scenario = new Scenario(3);
    scenario.first.file.health = health;
    expect(scenario.timeUntilSaved()).toBeLessThan(withinMs);
    scenario.run(20_000);
    expect(scenario.cluster.machine).toBe(scenario.second);
    expect(scenario.pair.status?.problem?.kind).toBe("standby_disk");
    scenario.expectNothingLost();
  });

  test("the standby coordinator does not take over when a disk stalls for a few seconds", () => {
    const scenario = new Scenario(3);
    const { running } = scenario.cluster;
    const { health } = scenario.first.file;
    scenario.first.file.health = { syncMs: 3_000 };
    scenario.run(250);
    scenario.first.file.health = health;
    expect(scenario.timeUntilSaved()).toBeGreaterThan(2_500);
    scenario.run(20_000);
    expect([scenario.cluster.running === running, scenario.isWhole]).toEqual([true, true]);
    scenario.expectNothingLost();
  });

  test("an old primary that returns becomes the standby and remains the standby", () => {
    const scenario = new Scenario(3);
    scenario.pair.powerOff(scenario.first);
    scenario.run(20_000);
    expect(scenario.pair.status?.problem).toMatchObject({
      kind: "standby_unreachable",
      command: "davit standby add n1",
    });
    const { running } = scenario.cluster;
    scenario.pair.powerOn(scenario.first);
    expect(scenario.timeUntil(() => scenario.isWhole)).toBeLessThan(15_000);
    scenario.run(20_000);
    expect(scenario.cluster.running).toBe(running);
    expect(scenario.statusOf(scenario.first)?.role).toBe("standby");
    expect(scenario.first.member?.primaryNode?.name).toBe("n2");
    expect(scenario.first.file.replacedCount).toBe(0);
    scenario.expectNothingLost();
  });

  test("a primary whose process is killed and restarts within a second stays the primary", () => {
    const scenario = new Scenario(3);
    scenario.first.kill();
    expect(scenario.timeUntilSaved()).toBeLessThan(2_000);
    scenario.run(10_000);
    expect(scenario.pair.status).toMatchObject({ role: "primary", isProtected: true, pairRecord: { term: 1 } });
    scenario.expectNothingLost();
  });

  test("a replaced primary whose clock was frozen signs no requests to nodes and saves no changes", () => {
    const scenario = new Scenario(3);
    const { running, clock } = scenario.first;
    scenario.first.pause(10_000);
    clock.standStill(10_000);
    scenario.cutApart();
    scenario.run(10_001);
    expect(scenario.first.member?.isActing, "it still trusts its lease").toBe(true);
    const outcomes: string[] = [];
    for (const node of scenario.cluster.state.node.values())
      running?.trust.agentToken(node, "agent:exec").then(
        () => outcomes.push("signed"),
        () => outcomes.push("refused"),
      );
    scenario.run(10_000);
    expect(outcomes).toEqual(["refused", "refused", "refused"]);
    scenario.expectNothingLost();
  });
});

describe("the loss of the standby or the witness", () => {
  test.each([2, 3])("when the standby dies in a cluster of %i machines, writes wait about 2 s", (nodes) => {
    const scenario = new Scenario(nodes);
    const { running } = scenario.cluster;
    scenario.pair.powerOff(scenario.second);
    expect(scenario.timeUntilSaved()).toBeLessThan(2_600);
    scenario.run(10_000);
    expect(scenario.cluster.running).toBe(running);
    expect(scenario.pair.status).toMatchObject({ isPaired: false, isProtected: false });
    scenario.expectNothingLost();
  });

  test.each([
    ["hangs", { syncMs: 1_000_000 }],
    ["is full", { syncMs: 3, isFull: true }],
  ])("when the standby coordinator's disk %s, writes wait about 5 s, and no write is refused", (_, health) => {
    const scenario = new Scenario(3);
    scenario.second.file.health = health;
    expect(scenario.timeUntilSaved()).toBeLessThan(6_000);
    scenario.run(5_000);
    expect(scenario.cluster.running?.queue.writeError).toBeUndefined();
    expect(scenario.pair.status?.problem?.kind).toBe("standby_disk");
    scenario.expectNothingLost();
  });

  test("when the witness (the tie-breaking node) dies, another node takes its role, and no write is delayed", () => {
    const scenario = new Scenario(4);
    const dead = scenario.witness;
    dead.powerOff();
    expect(scenario.timeUntil(() => scenario.isWhole && scenario.pair.witness !== dead)).toBeLessThan(10_000);
    expect(Math.max(...scenario.saved.map(({ askedMs, answeredMs }) => answeredMs - askedMs))).toBeLessThan(100);
    scenario.pair.powerOff(scenario.first);
    expect(scenario.timeUntilSaved()).toBeLessThan(8_000);
    scenario.expectNothingLost();
  });

  test("when the only third node dies, the tie-breaking vote moves to the primary's disk, so the primary continues even if the standby dies too", () => {
    const scenario = new Scenario(3);
    scenario.witness.powerOff();
    scenario.timeUntil(() => scenario.pair.status?.problem?.kind === "no_witness");
    scenario.pair.powerOff(scenario.second);
    expect(scenario.timeUntilSaved()).toBeLessThan(2_600);
    scenario.expectNothingLost();
  });

  test("when the link between primary and standby is cut, the primary wins the witness's vote and continues, and the standby waits", () => {
    const scenario = new Scenario(3);
    const [{ running }, before] = [scenario.cluster, scenario.containers()];
    scenario.cutApart();
    expect(scenario.timeUntilSaved()).toBeLessThan(2_600);
    scenario.run(20_000);
    const { role, problem } = scenario.statusOf(scenario.second) ?? {};
    expect([role, problem?.kind, problem?.command]).toEqual(["waiting", "primary_unreachable", undefined]);
    scenario.cluster.simulation.network.healAll();
    scenario.timeUntil(() => scenario.isWhole);
    expect(scenario.cluster.running).toBe(running);
    expect(scenario.containers()).toEqual(before);
    scenario.expectNothingLost();
  });
});

describe("several failures at once", () => {
  test.each([0, 1, 2])(
    "after all three machines lose power, the cluster continues once any two are back (machine %i stays off)",
    (missing) => {
      const scenario = new Scenario(3);
      const { pair, witness } = scenario;
      for (const machine of pair.machines) pair.powerOff(machine);
      witness.powerOff();
      scenario.run(5_000);
      for (const [index, machine] of pair.machines.entries()) if (index !== missing) pair.powerOn(machine);
      if (missing !== 2) witness.powerOn();
      expect(scenario.timeUntilSaved()).toBeLessThan(12_000);
      scenario.expectNothingLost();
    },
  );

  test("when the primary dies after continuing without the standby, the standby waits, and discards the newer changes only if the user says so", () => {
    const scenario = new Scenario(3);
    scenario.cutApart();
    scenario.run(6_000);
    scenario.pair.powerOff(scenario.first);
    expect(scenario.savedDuring(20_000)).toBe(0);
    expect(scenario.statusOf(scenario.second)?.problem).toMatchObject({ kind: "vote_refused", command: TAKEOVER });
    void scenario.pair.takeOver(scenario.second);
    expect(scenario.timeUntilSaved()).toBeLessThan(4_000);
    expect(scenario.lostChanges().length).toBeGreaterThan(0);
    expect(scenario.findings.first).toBeUndefined();
  });

  test.each(["first", "second"] as const)(
    "when the witness and the %s member die together, the survivor waits until the witness is back",
    (name) => {
      const scenario = new Scenario(3);
      const { pair, witness } = scenario;
      witness.powerOff();
      pair.powerOff(scenario[name]);
      scenario.run(100);
      expect(scenario.savedDuring(30_000)).toBe(0);
      const { problem } = scenario.statusOf(pair.otherThan(scenario[name])) ?? {};
      expect(problem).toMatchObject({ kind: "vote_unreachable", command: TAKEOVER });
      witness.powerOn();
      expect(scenario.timeUntilSaved()).toBeLessThan(12_000);
      scenario.expectNothingLost();
    },
  );

  test("with only two machines, the user must request a takeover when the primary coordinator dies, and the takeover loses no change", () => {
    const scenario = new Scenario(2);
    scenario.pair.powerOff(scenario.first);
    expect(scenario.savedDuring(20_000)).toBe(0);
    expect(scenario.statusOf(scenario.second)?.problem).toMatchObject({ kind: "vote_on_primary", command: TAKEOVER });
    void scenario.pair.takeOver(scenario.second);
    scenario.timeUntilSaved();
    scenario.pair.powerOn(scenario.first);
    scenario.timeUntil(() => scenario.isWhole);
    scenario.expectNothingLost();
  });
});

describe("a takeover while the other member works unseen", () => {
  test("when two active coordinators reconnect after a forced takeover, the overruled one saves its database, and every node follows the winner", () => {
    const scenario = new Scenario(3);
    const { cluster, first, second, pair } = scenario;
    const { network } = cluster.simulation;
    network.isolate(second.address);
    void pair.takeOver(second);
    scenario.run(5_000);
    // The nodes accept an epoch that the second member does not know.
    first.kill();
    scenario.run(10_000);
    expect([first.running, second.running]).not.toContain(undefined);
    network.healAll();
    scenario.timeUntil(() => scenario.isWhole && first.running === undefined);
    scenario.timeUntil(() => cluster.nodes.every(({ id }) => second.running?.coordinator.isReady(id) === true));
    expect(first.file.replacedCount).toBe(1);
    expect(clusterOf(cluster.state).restore?.replacedCoordinator).toBe("n1");
    expect(new Set(scenario.lostChanges().map((id) => id.split(" ")[0]))).toEqual(new Set([first.address]));
  });

  test("when a powered-off primary returns after the standby has taken over, no changes are reported as lost", () => {
    const scenario = new Scenario(2);
    const { cluster, first, second, pair } = scenario;
    pair.powerOff(first);
    void pair.takeOver(second);
    scenario.timeUntilSaved();
    pair.powerOn(first);
    scenario.timeUntil(() => scenario.isWhole);
    expect(clusterOf(cluster.state).restore?.replacedCoordinator).toBeUndefined();
    scenario.expectNothingLost();
  });

  test("if both coordinators were told to take over, both wait until the user tells one of them again", () => {
    const scenario = new Scenario(3);
    const { cluster, first, second, pair } = scenario;
    for (const machine of pair.machines) cluster.simulation.network.isolate(machine.address);
    for (const machine of pair.machines) {
      void pair.takeOver(machine);
      scenario.run(5_000);
    }
    cluster.simulation.network.healAll();
    scenario.run(10_000);
    expect(scenario.savedDuring(10_000)).toBe(0);
    const tie = { kind: "tie", command: TAKEOVER };
    expect(pair.machines.map((machine) => scenario.statusOf(machine)?.problem)).toMatchObject([tie, tie]);
    void pair.takeOver(first);
    scenario.timeUntil(() => scenario.isWhole);
    expect(cluster.machine).toBe(first);
    expect(second.file.replacedCount).toBe(1);
  });
});
