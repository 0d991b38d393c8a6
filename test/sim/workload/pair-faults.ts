// Defines the faults and commands that only a pair has. All other faults hit either member, and often the witness.

import { invariant } from "#core/base/invariant.ts";
import { GOOD_DISK } from "../fakes/agent-files.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { CoordinatorMachine } from "../world/coordinator-machine.ts";
import type { SimPair } from "../world/pair.ts";
import type { Simulation } from "../world/simulation.ts";
import { type Fault, fault } from "./faults.ts";

type Target = {
  readonly simulation: Simulation;
  readonly pair: SimPair;
  readonly machine: CoordinatorMachine;
  readonly chance: SeededRandom;
};

function pairFault(
  name: string,
  everyMs: number,
  lastsMs: number,
  begin: (target: Target) => (() => void) | void,
): Fault {
  return fault(name, everyMs, lastsMs, ({ simulation, pair, machine }, _, chance) => {
    invariant(pair !== undefined, "this fault needs a pair");
    return begin({ simulation, pair, machine, chance }) ?? undefined;
  });
}

export const PAIR_FAULTS: readonly Fault[] = [
  pairFault("member's host loses power", 40_000, 15_000, ({ pair, machine }) => {
    pair.powerOff(machine);
    return () => pair.powerOn(machine);
  }),
  pairFault("members cut apart", 25_000, 8_000, ({ simulation: { network }, pair, machine, chance }) => {
    const other = pair.otherThan(machine);
    network.cut(machine.address, other.address);
    if (chance.happens(0.7)) network.cut(other.address, machine.address);
    return () => network.heal(machine.address);
  }),
  pairFault("member clogged", 40_000, 10_000, ({ simulation: { network }, machine, chance }) => {
    network.congest(machine.address, chance.between(100, 3_000));
    return () => network.heal(machine.address);
  }),
  pairFault("members' messages come twice", 30_000, 0, ({ machine }) => machine.repeatMessages()),
  pairFault("member paused with its clock", 50_000, 0, ({ machine, chance }) => {
    const forMs = chance.oneOf(3_000, 6_000, 20_000);
    machine.pause(forMs);
    machine.clock.standStill(forMs);
  }),
  pairFault("member's disk full", 80_000, 10_000, ({ machine: { file } }) => {
    file.health = { ...file.health, isFull: true };
    return () => (file.health = { ...file.health, isFull: false });
  }),
  // In any other state, the disk may hold the only copy of a commit.
  pairFault("member's disk lost", 100_000, 15_000, ({ pair, machine }) => {
    if (!pair.isTrulyProtected) return undefined;
    pair.loseDisk(machine);
    return () => void pair.addStandby();
  }),
  pairFault("witness loses its votes", 30_000, 0, ({ pair }) => void pair.witness?.files.durable.delete("votes.json")),
  pairFault(
    "members cut apart and votes lost",
    60_000,
    15_000,
    ({ simulation: { network, scheduler }, pair, chance }) => {
      const { current, other, witness } = pair;
      network.cut(current.address, other.address);
      scheduler.after(chance.between(0, 5_000), undefined, () => witness?.files.durable.delete("votes.json"));
      return () => network.heal(current.address);
    },
  ),
  pairFault("members cut apart while the vote changes", 40_000, 20_000, ({ simulation, pair }) => {
    const { network, scheduler } = simulation;
    const { current, other, witness } = pair;
    if (witness === undefined) return undefined;
    const voteOf = (): string | undefined => current.file.row?.votes.at(-1)?.id;
    const vote = voteOf();
    const cutAtChange = (triesLeft: number): void => {
      if (voteOf() !== vote) network.cut(current.address, other.address);
      else if (triesLeft > 0) scheduler.after(2, undefined, () => cutAtChange(triesLeft - 1));
    };
    network.cut(current.address, witness.address);
    // The vote is replaced six seconds after the last answer, and all of this is over before the recovery is checked.
    scheduler.after(4_000, undefined, () => cutAtChange(1_500));
    scheduler.after(20_000, undefined, () => network.heal(current.address));
    return undefined;
  }),
  pairFault("primary returns while the standby asks", 60_000, 0, ({ simulation: { scheduler }, pair, chance }) => {
    const files = pair.witness?.files;
    if (files === undefined) return;
    files.health = { ...files.health, syncMs: 2_000 };
    pair.current.pause(chance.between(4_000, 5_000));
    scheduler.after(8_000, undefined, () => (files.health = { ...files.health, syncMs: GOOD_DISK.syncMs }));
  }),
  pairFault("takeover while the primary works unseen", 400_000, 20_000, ({ simulation: { network }, pair }) => {
    const { current, other } = pair;
    if (current.file.row?.id !== other.file.row?.id) return undefined;
    network.isolate(other.address);
    void pair.takeOver(other);
    // The nodes accept an epoch that the other member does not know.
    current.kill();
    return () => network.heal(other.address);
  }),
  pairFault("roles switched", 40_000, 0, ({ pair }) => void pair.switchRoles()),
  pairFault("standby removed", 100_000, 15_000, ({ pair }) => {
    void pair.removeStandby();
    return () => void pair.addStandby();
  }),
  pairFault("takeover forced", 300_000, 0, ({ pair, machine }) => {
    // A former standby has left the pair, so a takeover there is a restore from old data.
    if (machine.file.row?.id === pair.otherThan(machine).file.row?.id) void pair.takeOver(machine);
  }),
];
