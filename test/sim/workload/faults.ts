// Defines the kinds of faults and injects them into a simulation. Each enabled kind starts at random times and ends
// after a while. All faults end before the recovery phase.

import { GOOD_DISK } from "../fakes/agent-files.ts";
import { NO_ENGINE_FAULTS, type SimContainer } from "../fakes/machine-engine.ts";
import { GOOD_LINK } from "../fakes/network.ts";
import { GOOD_STORE } from "../fakes/sim-store.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import type { Simulation } from "../world/simulation.ts";
import { phasesOf, type Phase } from "./phases.ts";
import type { UntrustedClients } from "./untrusted-clients.ts";

/** In a pair, `machine` is either member. */
type FaultTarget = Pick<Cluster, "simulation" | "nodes" | "machine" | "pair" | "sites">;

/** Starts a fault. Returns a function that ends it, or undefined if it needs none. */
type StartFault = (
  cluster: FaultTarget,
  host: Host,
  chance: SeededRandom,
  strangers: UntrustedClients,
) => (() => void) | undefined;

export type Fault = {
  readonly name: string;
  /** The mean interval between two faults of this kind. */
  readonly everyMs: number;
  /** The mean duration of the fault. */
  readonly lastsMs: number;
  readonly begin: StartFault;
};

const NETWORK: readonly Fault[] = [
  fault("slow network", 60_000, 30_000, ({ simulation: { network } }, _, chance) => {
    network.linkQuality = { ...network.linkQuality, delayMs: chance.between(5, 100) };
    return () => (network.linkQuality = { ...network.linkQuality, delayMs: GOOD_LINK.delayMs });
  }),
  fault("lossy network", 60_000, 30_000, ({ simulation: { network } }, _, chance) => {
    network.linkQuality = { ...network.linkQuality, loss: chance.between(0.02, 0.3) };
    return () => (network.linkQuality = { ...network.linkQuality, loss: 0 });
  }),
  fault("node cut from coordinator", 30_000, 8_000, ({ simulation: { network }, machine }, host) => {
    network.cut(host.address, machine.address);
    network.cut(machine.address, host.address);
    return () => network.heal(host.address);
  }),
  fault("node cut one way", 30_000, 8_000, ({ simulation: { network }, machine }, host, chance) => {
    if (chance.happens(0.5)) network.cut(host.address, machine.address);
    else network.cut(machine.address, host.address);
    return () => network.heal(host.address);
  }),
  fault("node isolated", 40_000, 15_000, ({ simulation: { network } }, host) => {
    network.isolate(host.address);
    return () => network.heal(host.address);
  }),
  fault("coordinator isolated", 60_000, 12_000, ({ simulation: { network }, machine }) => {
    network.isolate(machine.address);
    return () => network.heal(machine.address);
  }),
  fault("node clogged", 40_000, 15_000, ({ simulation: { network } }, host, chance) => {
    network.congest(host.address, chance.between(200, 5_000));
    return () => network.heal(host.address);
  }),
  fault("frames come twice", 30_000, 0, (_, host) => {
    for (const connection of host.connections) connection.repeat();
    return undefined;
  }),
  fault("a stranger connects", 40_000, 0, (_cluster, host, chance, strangers) => {
    strangers.connectTo(host, chance);
    return undefined;
  }),
];

const PROCESSES: readonly Fault[] = [
  fault("agent killed", 20_000, 0, (_, host, chance) => {
    host.killAgent(chance.oneOf(100, 1_000, 1_000, 10_000));
    return undefined;
  }),
  fault("agent killed in mid-write", 40_000, 0, (_, host) => {
    host.crashPoints.once("written", () => host.killAgent());
    return undefined;
  }),
  fault("agent killed in mid-call", 40_000, 0, (_, host) => {
    host.crashPoints.once("asked", () => host.killAgent());
    return undefined;
  }),
  fault("agent's files lost", 120_000, 0, (_, host) => {
    host.loseFiles();
    return undefined;
  }),
  fault("agent restarted", 40_000, 0, (_, host) => {
    void host.stopAgent();
    return undefined;
  }),
  fault("agent paused", 40_000, 0, (_, host, chance) => {
    host.pauseAgent(chance.oneOf(500, 3_000, 10_000, 40_000, 300_000));
    return undefined;
  }),
  fault("host loses power", 40_000, 15_000, (_, host) => {
    host.powerOff();
    return () => host.powerOn();
  }),
  fault("host shut down", 60_000, 30_000, (_, host) => {
    void host.shutDown();
    return () => host.powerOn();
  }),
  fault("host suspended", 60_000, 0, (_, host, chance) => {
    host.suspend(chance.oneOf(1_000, 5_000, 20_000, 60_000, 300_000));
    return undefined;
  }),
  fault("coordinator killed", 25_000, 0, ({ machine }, _, chance) => {
    machine.kill(chance.oneOf(50, 1_000, 1_000, 15_000));
    return undefined;
  }),
  fault("coordinator killed before a commit", 60_000, 0, ({ machine }) => {
    machine.crashPoints.once("submitted", () => machine.kill());
    return undefined;
  }),
  fault("coordinator killed after a commit", 60_000, 0, ({ machine }) => {
    machine.crashPoints.once("durable", () => machine.kill());
    return undefined;
  }),
  fault("an old coordinator returns", 120_000, 0, (_cluster, _host, _chance, strangers) => {
    strangers.scheduleStaleCoordinator();
    return undefined;
  }),
  fault("coordinator stopped", 60_000, 0, ({ machine }) => {
    machine.stop();
    return undefined;
  }),
  fault("coordinator paused", 40_000, 0, ({ machine }, _, chance) => {
    machine.pause(chance.oneOf(300, 1_500, 5_000, 30_000));
    return undefined;
  }),
  fault("coordinator loses power", 60_000, 8_000, ({ machine }) => {
    machine.powerOff();
    return () => machine.powerOn();
  }),
];

const DISKS_AND_CLOCKS: readonly Fault[] = [
  fault("wall clock stepped", 40_000, 20_000, (_, host, chance) => {
    host.clock.stepWall(chance.between(-3_600_000, 3_600_000));
    return chance.happens(0.5) ? () => host.clock.resetWall() : undefined;
  }),
  fault("coordinator's wall clock stepped", 80_000, 20_000, ({ machine }, _, chance) => {
    const byMs = Math.round(chance.between(-600_000, 3_600_000));
    // A smaller step looks like clock slewing and cannot be distinguished from elapsed time.
    if (machine.canDetectClockSteps && Math.abs(byMs) >= 1_000) machine.clock.stepWall(byMs);
    return undefined;
  }),
  fault("coordinator's disk slow", 50_000, 15_000, ({ machine: { file } }, _, chance) => {
    file.health = { ...file.health, syncMs: chance.oneOf(100, 1_000, 10_000) };
    return () => (file.health = { ...file.health, syncMs: GOOD_STORE.syncMs });
  }),
  fault("coordinator's disk fails", 80_000, 2_000, ({ machine: { file } }) => {
    file.health = { ...file.health, fault: "the disk reports an error" };
    return () => (file.health = { syncMs: file.health.syncMs });
  }),
  fault("agent's disk slow", 40_000, 15_000, (_, host, chance) => {
    host.files.health = { ...host.files.health, syncMs: chance.oneOf(50, 500, 5_000) };
    return () => (host.files.health = { ...host.files.health, syncMs: GOOD_DISK.syncMs });
  }),
  fault("agent's disk fails", 60_000, 3_000, (_, host) => {
    host.files.health = { ...host.files.health, fault: "no space left on device" };
    return () => (host.files.health = { syncMs: host.files.health.syncMs });
  }),
];

const ENGINES: readonly Fault[] = [
  fault("engine restarted", 40_000, 2_000, (_, { engine }, chance) => {
    engine.daemonDown(chance.happens(0.3));
    return () => engine.daemonUp();
  }),
  fault("engine away for long", 90_000, 30_000, (_, { engine }) => {
    engine.daemonDown(false);
    return () => engine.daemonUp();
  }),
  fault("engine hangs", 60_000, 20_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, hangs: 0.2 };
    return () => (engine.trouble = { ...engine.trouble, hangs: 0 });
  }),
  fault("engine slow", 60_000, 20_000, (_, { engine }, chance) => {
    engine.trouble = { ...engine.trouble, slowness: chance.oneOf(3, 10, 40) };
    return () => (engine.trouble = { ...engine.trouble, slowness: 1 });
  }),
  fault("network rules fail", 40_000, 20_000, (_, { rules }, chance) => {
    rules.trouble = chance.oneOf(0.5, 0.9, 1);
    return () => (rules.trouble = 0);
  }),
  fault("exit events lost", 40_000, 30_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, lostEvents: 0.7 };
    return () => (engine.trouble = { ...engine.trouble, lostEvents: 0 });
  }),
  fault("engine events late", 40_000, 30_000, (_, { engine }, chance) => {
    engine.trouble = { ...engine.trouble, eventDelayMs: chance.oneOf(500, 3_000, 15_000) };
    return () => (engine.trouble = { ...engine.trouble, eventDelayMs: 0 });
  }),
  fault("names taken", 60_000, 20_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, takenNames: 0.5 };
    return () => (engine.trouble = { ...engine.trouble, takenNames: 0 });
  }),
  fault("pulls fail", 60_000, 20_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, badPulls: 0.6 };
    return () => (engine.trouble = { ...engine.trouble, badPulls: 0 });
  }),
  fault("container dies", 15_000, 0, (_, { engine }, chance) => {
    const container = chance.pick(engine.running.filter((one) => one.request !== undefined));
    if (container !== undefined) engine.exit(container, chance.oneOf(0, 1, 137, 139), chance.happens(0.2));
    return undefined;
  }),
  fault("container removed by somebody", 40_000, 0, (_, { engine }, chance) => {
    const container = chance.pick([...engine.containers.values()].filter((one) => one.request !== undefined));
    if (container !== undefined) engine.remove(container);
    return undefined;
  }),
  fault("image removed by somebody", 60_000, 0, (_, { engine }, chance) => {
    const image = chance.pick([...engine.images]);
    if (image !== undefined) engine.images.delete(image);
    return undefined;
  }),
  fault("engine away while containers run", 90_000, 40_000, (_, { engine }) => {
    engine.daemonDown(true);
    return () => engine.daemonUp();
  }),
  fault("engine answers nothing", 90_000, 40_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, hangs: 1 };
    return () => (engine.trouble = { ...engine.trouble, hangs: 0 });
  }),
];

const CONDITIONS: readonly Fault[] = [
  fault("engine's disk full", 90_000, 40_000, (_, { engine }) => {
    engine.trouble = { ...engine.trouble, isDiskFull: true };
    return () => (engine.trouble = { ...engine.trouble, isDiskFull: false });
  }),
  fault("memory low", 90_000, 40_000, (_, host) => {
    host.isMemoryLow = true;
    return () => (host.isMemoryLow = false);
  }),
  fault("firewall drops mesh input", 120_000, 60_000, (_, host) => {
    host.dropsMeshInput = true;
    return () => (host.dropsMeshInput = false);
  }),
  fault("ingress port taken", 90_000, 40_000, (_, { rules }) => {
    rules.isIngressPortTaken = true;
    return () => (rules.isIngressPortTaken = false);
  }),
];

/** The longest lease and grace period, and the time that a replacement needs to pull its image. */
const BEYOND_LEASE_MS = 70_000;

const WATCHDOGS: readonly Fault[] = [
  fault("watchdog killed", 20_000, 0, (_, { watchdog }) => {
    watchdog.kill();
    return undefined;
  }),
  fault("host paused with its clock", 90_000, 0, (_, host, chance) => {
    const forMs = chance.oneOf(1_000, 20_000, 60_000);
    host.suspend(forMs);
    host.clock.standStill(forMs);
    return undefined;
  }),
  leaseFault("start completes late", ({ network, scheduler }, { address, engine }, container, chance) => {
    // The start completes while the node is still away, soon after it has returned, or after the agent's time limit.
    const awayMs = chance.between(30_000, 70_000);
    engine.trouble = { ...engine.trouble, lateStartMs: awayMs + chance.oneOf(-10_000, 15_000, 30_000, 100_000) };
    engine.exit(container, 1);
    network.isolate(address);
    scheduler.after(10_000, undefined, () => (engine.trouble = { ...engine.trouble, lateStartMs: 0 }));
    scheduler.after(awayMs, undefined, () => network.heal(address));
  }),
  leaseFault("agent paused for a whole lease", (_, host) => host.pauseAgent(BEYOND_LEASE_MS)),
  leaseFault("node isolated for a whole lease", ({ network, scheduler }, { address }) => {
    network.isolate(address);
    scheduler.after(BEYOND_LEASE_MS, undefined, () => network.heal(address));
  }),
];

/** A fault for a host that runs a task with a lease. A random host seldom does. */
function leaseFault(
  name: string,
  begin: (simulation: Simulation, host: Host, container: SimContainer, chance: SeededRandom) => void,
): Fault {
  return fault(name, 90_000, 0, ({ simulation, nodes }, _, chance) => {
    const leased = nodes.flatMap((host) =>
      host.engine.running.flatMap((one) => (one.request?.task.leaseMs === undefined ? [] : [[host, one] as const])),
    );
    const [host, container] = chance.pick(leased) ?? [];
    if (host === undefined || container === undefined) return undefined;
    simulation.journal.write("fault", `it hits ${container.name} on ${host.name} instead`);
    begin(simulation, host, container, chance);
    return undefined;
  });
}

export const FAULTS: readonly Fault[] = [
  ...NETWORK,
  ...PROCESSES,
  ...DISKS_AND_CLOCKS,
  ...ENGINES,
  ...CONDITIONS,
  ...WATCHDOGS,
];

export function fault(name: string, everyMs: number, lastsMs: number, begin: StartFault): Fault {
  return { name, everyMs, lastsMs, begin };
}

/** How often each fault occurred in each phase, keyed by "fault/phase". */
export type CoverageMatrix = Map<string, number>;

export class FaultInjector {
  readonly #cluster: Cluster;
  readonly #chance: SeededRandom;
  readonly #untrustedClients: UntrustedClients;
  readonly kinds: readonly Fault[];
  readonly matrix: CoverageMatrix = new Map();
  #isOver = false;

  constructor(cluster: Cluster, kinds: readonly Fault[], strangers: UntrustedClients) {
    this.#cluster = cluster;
    this.#untrustedClients = strangers;
    this.#chance = cluster.simulation.chance.fork("faults");
    this.kinds = kinds;
  }

  start(): void {
    for (const kind of this.kinds) this.#schedule(kind);
  }

  #schedule(kind: Fault): void {
    this.#cluster.simulation.scheduler.after(this.#chance.exponential(kind.everyMs), undefined, () => {
      if (this.#isOver) return;
      this.#inject(kind);
      this.#schedule(kind);
    });
  }

  #inject(kind: Fault): void {
    const { simulation, nodes, state, pair, sites } = this.#cluster;
    const witness = pair !== undefined && this.#chance.happens(0.3) ? pair.witness : undefined;
    const host = witness ?? this.#chance.pick(nodes);
    if (host === undefined) return;
    const machine = (pair === undefined ? undefined : this.#chance.pick(pair.machines)) ?? this.#cluster.machine;
    simulation.journal.write("fault", `${kind.name} (${host.name}${pair === undefined ? "" : `, ${machine.address}`})`);
    for (const phase of phasesOf(state)) this.#count(kind.name, phase);
    const end = kind.begin({ simulation, nodes, machine, pair, sites }, host, this.#chance, this.#untrustedClients);
    if (end === undefined) return;
    simulation.scheduler.after(this.#chance.exponential(kind.lastsMs), undefined, () => {
      if (this.#isOver) return;
      simulation.journal.write("fault", `${kind.name} (${host.name}) is over`);
      end();
    });
  }

  #count(name: string, phase: Phase): void {
    const key = `${name}/${phase}`;
    this.matrix.set(key, (this.matrix.get(key) ?? 0) + 1);
  }

  /** Ends all faults. */
  stop(): void {
    const { simulation, members, nodes } = this.#cluster;
    this.#isOver = true;
    simulation.journal.write("fault", "all faults are over");
    simulation.network.healAll();
    for (const machine of members) {
      machine.file.health = GOOD_STORE;
      machine.crashPoints.clear();
      machine.clock.standStill(0);
      machine.resume();
      machine.powerOn();
    }
    for (const host of nodes) {
      host.crashPoints.clear();
      host.files.health = GOOD_DISK;
      host.engine.trouble = NO_ENGINE_FAULTS;
      host.rules.trouble = 0;
      host.rules.isIngressPortTaken = false;
      host.isMemoryLow = false;
      host.dropsMeshInput = false;
      host.clock.resetWall();
      host.resume();
      host.powerOn();
      if (!host.engine.daemon.isAlive) host.engine.daemonUp();
    }
  }
}
