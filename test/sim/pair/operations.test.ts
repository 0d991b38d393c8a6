// Simulates what users do with a standby coordinator: adding, removing, switching and upgrading it.

import { describe, expect, test } from "vitest";
import { reasonOf } from "#core/base/errors.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import { DATA_PART_CHARS } from "#core/pair/messages.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import { snapshotOf } from "../fakes/sim-member-store.ts";
import { SIM_SCHEMA } from "../fakes/sim-store.ts";
import { Scenario } from "./scenario.ts";

/** Returns the message with which a command is rejected, or "done". */
function outcomeOf(scenario: Scenario, command: Promise<unknown> | undefined): string {
  let outcome: string | undefined;
  command?.then(
    () => (outcome = "done"),
    (error: unknown) => (outcome = reasonOf(error)),
  );
  scenario.timeUntil(() => outcome !== undefined);
  return outcome ?? "";
}

describe("switching the roles", () => {
  test.each([
    [2, "the command"],
    [2, "SIGTERM"],
    [3, "the command"],
    [3, "SIGTERM"],
  ])("with %i machines, %s moves the coordinator within a second, and no container restarts", (nodes, how) => {
    const scenario = new Scenario(nodes);
    const before = scenario.containers();
    if (how === "SIGTERM") scenario.first.stop();
    else void scenario.pair.switchRoles();
    expect(scenario.timeUntilSaved()).toBeLessThan(1_000);
    expect(scenario.cluster.machine).toBe(scenario.second);
    scenario.timeUntil(() => scenario.isWhole);
    expect(scenario.containers()).toEqual(before);
    scenario.expectNothingLost();
  });

  test("in a two-machine cluster, the standby can get the vote to take over even if the primary's disk is full", () => {
    const scenario = new Scenario(2);
    scenario.first.file.health = { syncMs: 3, isFull: true };
    expect(scenario.timeUntilSaved()).toBeLessThan(2_000);
    scenario.expectNothingLost();
  });

  test("switching the roles of primary and standby is refused while the standby does not answer", () => {
    const scenario = new Scenario(3);
    scenario.second.powerOff();
    scenario.run(5_000);
    expect(() => scenario.first.member?.switchRoles()).toThrow("cannot switch: the standby n2 does not answer");
    expect(scenario.savedDuring(1_000)).toBeGreaterThan(0);
  });

  test("when the standby takes over, it shifts stored timestamps by the difference between the two coordinators' wall clocks", () => {
    const scenario = new Scenario(3);
    const createdAt = (): readonly number[] =>
      [...scenario.cluster.state.task.values()].map((task) => task.createdAtMs);
    const before = createdAt();
    scenario.second.clock.stepWall(3_600_000);
    scenario.first.powerOff();
    scenario.timeUntilSaved();
    for (const [index, atMs] of createdAt().entries()) expect(atMs - (before[index] ?? 0)).toBeCloseTo(3_600_000, -2);
  });

  test.each(["is killed", "reboots"])(
    "a standby that %s before its first commit still shifts the timestamps",
    (how) => {
      const scenario = new Scenario(3);
      const { first, second, pair, cluster } = scenario;
      const createdAtMs = (): number => Math.max(...[...cluster.state.task.values()].map((task) => task.createdAtMs));
      const beforeMs = createdAtMs();
      second.clock.stepWall(3_600_000);
      scenario.run(1_000);
      first.powerOff();
      scenario.timeUntil(() => second.file.row?.primary === pair.hostOf(second).id);
      if (how === "is killed") second.kill();
      else second.powerOff();
      scenario.run(5_000);
      second.powerOn();
      scenario.timeUntilSaved();
      expect(createdAtMs() - beforeMs).toBeCloseTo(3_600_000, -2);
    },
  );

  test.each(["[{", "null", "[{}]"])("a standby takes over although its clocks.json contains %s", (text) => {
    const scenario = new Scenario(3);
    scenario.first.powerOff();
    scenario.second.file.files.set("clocks.json", text);
    scenario.timeUntilSaved();
    expect(scenario.pair.current.address).toBe(scenario.second.address);
    scenario.expectNothingLost();
  });
});

describe("adding and removing the standby", () => {
  test("a removed standby that keeps running never takes over, and can be added again", () => {
    const scenario = new Scenario(3);
    expect(outcomeOf(scenario, scenario.first.member?.removeStandby())).toBe("done");
    scenario.first.kill(20_000);
    expect(scenario.savedDuring(19_000)).toBe(0);
    scenario.timeUntilSaved();
    expect(scenario.pair.status?.role).toBe("single");
    void scenario.pair.addStandby();
    scenario.timeUntil(() => scenario.isWhole);
    scenario.expectNothingLost();
  });

  test("when the standby is removed, the primary deletes its member.json, even if the primary is killed during the removal", () => {
    const scenario = new Scenario(3);
    const { files } = scenario.first.file;
    const identity = files.get(MEMBER_FILE) ?? expect.fail("the primary has no member file");
    expect(outcomeOf(scenario, scenario.first.member?.removeStandby())).toBe("done");
    expect(files.has(MEMBER_FILE)).toBe(false);
    files.set(MEMBER_FILE, identity);
    scenario.first.kill(1_000);
    scenario.timeUntil(() => !files.has(MEMBER_FILE));
    scenario.timeUntilSaved();
    scenario.expectNothingLost();
  });

  test("the standby coordinator can be removed right after the tie-breaking witness node has died", () => {
    const scenario = new Scenario(3);
    scenario.witness.powerOff();
    expect(outcomeOf(scenario, scenario.first.member?.removeStandby())).toBe("done");
    scenario.expectNothingLost();
  });

  test("adding a second standby is refused, and so is choosing the primary's or the standby's node as the tie-breaking witness", () => {
    const scenario = new Scenario(3);
    const [primary, standby] = [scenario.pair.hosts[0].id, scenario.pair.hosts[1].id];
    const { member } = scenario.first;
    expect(outcomeOf(scenario, member?.addStandby({ primary, standby: scenario.witness.id }))).toContain(
      "n2 is the standby already",
    );
    expect(outcomeOf(scenario, member?.addStandby({ primary, standby, witness: standby }))).toContain(
      "must be different nodes",
    );
    expect(scenario.isWhole).toBe(true);
  });

  test("adding the standby coordinator again with another witness node moves the tie-breaking vote to that node", () => {
    const scenario = new Scenario(4);
    const [chosen] = scenario.hostsExcept(...scenario.pair.hosts, scenario.witness);
    void scenario.pair.addStandby(chosen);
    scenario.timeUntil(() => scenario.isWhole && scenario.pair.status?.witness === chosen?.id);
    expect(scenario.pair.status?.pairRecord?.term).toBe(1);
  });

  test("the standby status lists the nodes that the primary can reach but the standby cannot", () => {
    const scenario = new Scenario(4);
    const [hidden] = scenario.hostsExcept(...scenario.pair.hosts, scenario.witness);
    scenario.cluster.simulation.network.cut(scenario.second.address, hidden?.address ?? "");
    scenario.second.kill();
    scenario.run(10_000);
    expect(scenario.pair.status?.unreachedByStandby).toEqual([hidden?.id]);
  });

  test("when the standby coordinator briefly cannot reach a node, the standby checks that node again within seconds", () => {
    const scenario = new Scenario(4);
    const { network } = scenario.cluster.simulation;
    const [hidden] = scenario.hostsExcept(...scenario.pair.hosts, scenario.witness);
    network.cut(scenario.second.address, hidden?.address ?? "");
    scenario.second.kill();
    scenario.timeUntil(() => scenario.pair.status?.unreachedByStandby.length === 1);
    network.healAll();
    expect(scenario.timeUntil(() => scenario.pair.status?.unreachedByStandby.length === 0)).toBeLessThan(5_000);
  });
});

describe("replication", () => {
  const image = { id: "app", name: "app:1", reference: "app", isTagged: true } as StoredImage;

  test("a commit that records an image waits until the standby has the image's layers, and a slow transfer does not make the primary drop the standby", () => {
    const scenario = new Scenario(3);
    scenario.pair.layerSeconds = 12;
    let isSaved = false;
    scenario.commit(scenario.first, [{ op: "put", kind: "image", record: image }], () => (isSaved = true));
    scenario.run(11_000);
    expect([isSaved, scenario.second.file.state.image.size]).toEqual([false, 0]);
    scenario.timeUntil(() => isSaved);
    expect([...scenario.pair.sentImages]).toEqual(["app to n2"]);
    expect(scenario.pair.status).toMatchObject({ isProtected: true, pairRecord: { term: 1 } });
  });

  test("a new standby coordinator receives the layers of all images before the copy of the database, which may arrive in several parts", () => {
    const scenario = new Scenario(3);
    scenario.pair.loseDisk(scenario.second);
    scenario.run(5_000);
    const record = { ...image, name: "𝄞".repeat(DATA_PART_CHARS) };
    scenario.commit(scenario.first, [{ op: "put", kind: "image", record }], () => void scenario.pair.addStandby());
    scenario.timeUntil(() => scenario.second.file.state.image.size > 0);
    expect([...scenario.pair.sentImages]).toEqual(["app to n2"]);
    expect(scenario.second.file.state.image.get("app")?.name === record.name).toBe(true);
  });

  test("the events of a commit cannot be read until the standby coordinator has received the commit", () => {
    const scenario = new Scenario(3);
    scenario.second.pause(1_000);
    scenario.run(400);
    let isRead = false;
    void scenario.cluster.running?.store.events(0, 1).then(() => (isRead = true));
    expect(scenario.timeUntil(() => isRead)).toBeGreaterThan(500);
  });

  test.each([2, 3])(
    "with %i machines, a primary whose disk was reverted to a snapshot lets its standby take over",
    (nodes) => {
      const scenario = new Scenario(nodes);
      const setBack = snapshotOf(scenario.first.file);
      scenario.run(3_000);
      scenario.first.kill();
      setBack();
      scenario.timeUntilSaved();
      expect(scenario.cluster.machine).toBe(scenario.second);
      scenario.timeUntil(() => scenario.isWhole);
      scenario.expectNothingLost();
    },
  );

  test("a standby coordinator that was reverted to a disk snapshot receives a new copy of the database", () => {
    const scenario = new Scenario(3);
    const setBack = snapshotOf(scenario.second.file);
    scenario.run(3_000);
    scenario.second.kill(100);
    setBack();
    scenario.run(5_000);
    expect(scenario.pair.status).toMatchObject({ isProtected: true, pairRecord: { term: 1 } });
    scenario.first.powerOff();
    scenario.timeUntilSaved();
    scenario.expectNothingLost();
  });
});

describe("upgrades", () => {
  test("a standby with a newer davit migrates its database only when it takes over, and replication resumes once the other coordinator is upgraded", () => {
    const scenario = new Scenario(3);
    const { first, second, pair } = scenario;
    second.newestSchema += 1;
    second.stop();
    scenario.run(10_000);
    expect([scenario.isWhole, second.file.schema]).toEqual([true, SIM_SCHEMA]);
    void pair.switchRoles();
    scenario.run(10_000);
    expect(second.file.schema).toBe(SIM_SCHEMA + 1);
    expect(pair.status?.problem).toMatchObject({
      kind: "standby_too_old",
      command: "davit upgrade",
    });
    first.newestSchema += 1;
    first.stop();
    scenario.timeUntil(() => scenario.isWhole);
    expect(first.file.schema).toBe(SIM_SCHEMA + 1);
    scenario.expectNothingLost();
  });

  test("a primary that is upgraded before its standby continues without the standby, and reports the standby as too old", () => {
    const scenario = new Scenario(3);
    scenario.first.newestSchema += 1;
    scenario.first.kill();
    expect(scenario.timeUntilSaved()).toBeLessThan(8_000);
    expect(scenario.pair.status).toMatchObject({ isPaired: false, problem: { kind: "standby_too_old" } });
    scenario.expectNothingLost();
  });
});
