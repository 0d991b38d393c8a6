// Builds a simulated cluster in virtual time: one coordinator machine or a pair of them, and hosts that have already joined.

import { asId } from "#core/base/ids.ts";
import { parseCidr } from "#core/base/ip-address.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import { meshAddress, nextSubnet } from "#core/model/network/subnets.ts";
import type { Change } from "#core/model/records.ts";
import { applyChanges, type State } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import { StoreFile } from "../fakes/sim-store.ts";
import { issuerKey, publicKey } from "../fakes/trust.ts";
import { publicNameOf, SiteNetwork } from "../sites/site-network.ts";
import { CoordinatorMachine, type RunningCoordinator } from "./coordinator-machine.ts";
import { Host } from "./host.ts";
import { SimPair } from "./pair.ts";
import { CLUSTER_ID, Simulation } from "./simulation.ts";

const POOL = "10.210.0.0/16";
const FIRST_KEY = "issuer-first";

export type ClusterOptions = {
  readonly seed: string;
  readonly nodes: number;
  readonly isTraced?: boolean;
  /** The maximum rate error of a machine's clock, as a fraction. */
  readonly drift?: number;
  /** Default: true. */
  readonly hasOldAgents?: boolean;
  /** The coordinator belongs to n1, and gets a standby that belongs to n2. */
  readonly hasStandby?: boolean;
  /** The sites of further nodes, which are edge nodes. n1 and n2 are then gateways. */
  readonly edgeSites?: readonly string[];
  /** The coordinator has this database, and the hosts have not joined yet. `number` counts the rebuilds of a run. */
  readonly rebuild?: { readonly file: StoreFile; readonly number: number; readonly namePrefix: string };
};

export class Cluster {
  readonly simulation: Simulation;
  /** The hosts, by address. */
  readonly hosts = new Map<string, Host>();
  /** The one coordinator machine, or both of a pair. */
  readonly members: readonly [CoordinatorMachine, ...CoordinatorMachine[]];
  readonly pair: SimPair | undefined;
  readonly sites: SiteNetwork | undefined;
  /** Stale coordinators, which were started from an old copy of the data. */
  readonly oldMachines: CoordinatorMachine[] = [];
  readonly #drift: number;

  constructor(plan: ClusterOptions) {
    this.simulation = new Simulation(plan.seed, plan.isTraced ?? false);
    this.#drift = plan.drift ?? 0;
    const chance = this.simulation.chance.fork("cluster");
    const file = plan.rebuild?.file ?? new StoreFile();
    if (plan.rebuild === undefined) applyChanges(file.state, initialRecords(this.simulation.nowMs));
    const first = new CoordinatorMachine(this.simulation, "coordinator", file, this.hosts, this.#randomClockRate());
    const nowMs = first.clock.nowMs();
    const { edgeSites = [] } = plan;
    for (let number = 1; number <= plan.nodes + edgeSites.length; number++) {
      const isOutdated = plan.hasOldAgents !== false && edgeSites.length === 0 && number % 4 === 0;
      const host = this.#addHost(plan, number, chance.oneOf(2, 4, 8), isOutdated);
      if (plan.rebuild !== undefined) continue;
      const labels = { disk: chance.oneOf("ssd", "hdd"), zone: chance.oneOf("a", "b") };
      const record = host.record(this.#subnet(file.state), nowMs, labels);
      host.meshAddress = meshAddress(parseCidr(POOL), record.subnet);
      const isGateway = edgeSites.length > 0 && number <= Math.min(2, plan.nodes);
      const gatewayField = isGateway ? { gateway: { host: publicNameOf(host) } } : {};
      applyChanges(file.state, [{ op: "put", kind: "node", record: { ...record, ...gatewayField } }]);
    }
    const joinMesh = edgeSites.length === 0 ? undefined : buildMeshSection(file.state);
    this.sites = joinMesh && new SiteNetwork(this.simulation, this.hosts, joinMesh);
    this.pair = plan.hasStandby === true ? new SimPair(this.simulation, first, this.hosts) : undefined;
    this.members = this.pair?.machines ?? [first];
  }

  /** Starts the coordinator and all agents. */
  start(): void {
    this.machine.start();
    this.pair?.start();
    for (const host of this.hosts.values()) host.startAgent();
  }

  /** The coordinator's machine. In a pair, it is the member on which a coordinator started last. */
  get machine(): CoordinatorMachine {
    return this.pair?.current ?? this.members[0];
  }

  get nodes(): readonly Host[] {
    return [...this.hosts.values()];
  }

  /** The nodes that have lost their files, and have then accepted a stale coordinator because it connected first. */
  get misledNodes(): readonly Host[] {
    return this.nodes.filter(({ hasLostFiles, core }) => {
      const accepted = core?.epochs.newest;
      return (
        hasLostFiles && accepted !== undefined && !this.machine.file.chain.some(({ nonce }) => nonce === accepted.nonce)
      );
    });
  }

  get running(): RunningCoordinator | undefined {
    return this.machine.running;
  }

  /** The durably committed state. */
  get state(): State {
    return this.pair?.state ?? this.machine.file.state;
  }

  run(forMs: number, stop: () => boolean = () => false): boolean {
    const { scheduler } = this.simulation;
    return scheduler.runUntil(scheduler.nowMs + forMs, stop);
  }

  /** Creates a machine for a stale coordinator from an old copy of the data. */
  addStaleCoordinator(file: StoreFile): CoordinatorMachine {
    const address = `old-coordinator-${this.oldMachines.length + 1}`;
    const machine = new CoordinatorMachine(this.simulation, address, file, this.hosts, this.#randomClockRate());
    this.oldMachines.push(machine);
    return machine;
  }

  /**
   * Does what the status of a node says that refuses the running coordinator: stop the other coordinator, and delete the
   * files that it names.
   */
  resetMisledNodes(): void {
    const { machine, misledNodes, oldMachines } = this;
    const misled = machine.refused === undefined ? misledNodes : [];
    if (misled.length > 0) for (const old of oldMachines) old.powerOff();
    for (const host of misled) host.forgetCoordinator();
  }

  #addHost({ nodes, edgeSites, rebuild }: ClusterOptions, number: number, cpus: number, isOutdated: boolean): Host {
    const host = new Host(this.simulation, {
      id: asId<"node">(`node${String(number).padStart(2, "0")}`.padEnd(25, `${rebuild?.number ?? 0}`)),
      name: `${rebuild?.namePrefix ?? "n"}${number}`,
      address: `10.0.0.${number + 10}`,
      clockRate: this.#randomClockRate(),
      resources: { cpus, memoryBytes: cpus * 2_000_000_000, generic: {} },
      issuerKeys: [publicKey(FIRST_KEY)],
      // Every fourth agent is outdated, as during a rolling upgrade.
      protocol: isOutdated ? PREVIOUS_RELEASE.protocol : PROTOCOL_VERSION,
      site: edgeSites?.[number - nodes - 1],
    });
    this.hosts.set(host.address, host);
    return host;
  }

  #randomClockRate(): number {
    return 1 + (this.simulation.chance.fraction() * 2 - 1) * this.#drift;
  }

  #subnet(state: State): string {
    const taken = new Set([...state.node.values()].map((node) => node.subnet));
    return nextSubnet(parseCidr(POOL), taken) ?? "";
  }
}

/** Returns the records that a coordinator creates at its first start, with fake keys. */
function initialRecords(nowMs: number): readonly Change[] {
  return [
    {
      op: "put",
      kind: "cluster",
      record: { id: CLUSTER_ID, name: "default", createdAtMs: nowMs, addressPool: POOL },
    },
    { op: "put", kind: "issuerKey", record: issuerKey(FIRST_KEY, 1_800_000_000_000) },
    { op: "put", kind: "clusterKey", record: { id: "cluster", publicKey: "cluster", encryptedPrivateKey: "" } },
  ];
}
