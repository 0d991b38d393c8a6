// Simulates untrusted clients that replay recorded handshakes, forward those of other nodes, or sign with their own
// key. S18: no agent accepts them. Also starts a stale coordinator from an old copy of the data. S2: agents refuse it.

import type { Epoch } from "#core/model/nodes/lease.ts";
import type { AgentFrame, CoordinatorFrame, OpenFrame } from "#core/protocol/frames.ts";
import { reconnectDelayMs } from "#ssh/links/reconnect.ts";
import type { AgentStream } from "#workers/agent/session/shared.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { Cluster } from "../world/cluster.ts";
import type { CoordinatorMachine } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";

const KEPT_OPENINGS = 20;
const ANSWER_MS = 5;
/** The interval for checking whether every node has accepted a newer epoch. The stale coordinator starts only then. */
const POLL_INTERVAL_MS = 2_000;
const MAX_POLLS = 60;
const LONGEST_RECONNECT_DELAY_MS = reconnectDelayMs(Infinity, 1);

export class UntrustedClients extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #recorded: { readonly host: Host; readonly open: OpenFrame }[] = [];

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
  }

  override agentReceived(host: Host, _epoch: Epoch | undefined, frame: CoordinatorFrame): void {
    if (frame.type !== "open") return;
    this.#recorded.push({ host, open: frame });
    if (this.#recorded.length > KEPT_OPENINGS) this.#recorded.shift();
  }

  /** Connects to a host's agent with a replayed or forged handshake. */
  connectTo(host: Host, chance: SeededRandom): void {
    const found = chance.pick(this.#recorded);
    if (found === undefined) return;
    const isForged = chance.happens(0.3);
    host.accept(this.#stream(host, found.open, isForged));
  }

  #stream(host: Host, open: OpenFrame, isForged: boolean): AgentStream {
    const { scheduler } = this.#cluster.simulation;
    let receive: (frame: CoordinatorFrame) => void = () => {};
    let isOpen = true;
    const answer = (frame: AgentFrame): void => {
      if (frame.type === "challenge")
        scheduler.after(ANSWER_MS, host.agentLife, () => {
          if (isOpen) receive(isForged ? forgeHandshake(open, frame.nonce) : open);
        });
      this.#findings.check(
        "S18 stranger",
        frame.type !== "welcome",
        () => `${host.name} welcomes a stranger with ${isForged ? "a key of its own" : "an opening that was recorded"}`,
      );
    };
    return {
      send: (frame) => {
        if (isOpen) answer(frame);
      },
      onFrame: (given) => {
        receive = given;
      },
      onClose: () => {},
      close: () => {
        isOpen = false;
      },
    };
  }

  /**
   * Copies the coordinator's data now, and starts a coordinator from the copy once every node has accepted a newer
   * epoch.
   */
  scheduleStaleCoordinator(): void {
    const { machine, simulation } = this.#cluster;
    const copy = machine.file.copy();
    const last = copy.chain.at(-1);
    machine.kill();
    // A member that has lost its disk has no old data.
    if (copy.state.cluster.size === 0) return;
    const poll = (left: number): void => {
      if (left === 0) return;
      if (this.#areAllNewerThan(last)) return this.#startStaleCoordinator(copy);
      simulation.scheduler.after(POLL_INTERVAL_MS, undefined, () => poll(left - 1));
    };
    simulation.scheduler.after(POLL_INTERVAL_MS, undefined, () => poll(MAX_POLLS));
  }

  #areAllNewerThan(last: Epoch | undefined): boolean {
    const { machine, nodes } = this.#cluster;
    const head = machine.running;
    if (head === undefined || head.nonce === last?.nonce) return false;
    return nodes.every((host) => {
      const obeyed = host.files.text("epoch.json");
      return obeyed !== undefined && (JSON.parse(obeyed) as Epoch).epoch > (last?.epoch ?? 0);
    });
  }

  #startStaleCoordinator(copy: CoordinatorMachine["file"]): void {
    const { simulation } = this.#cluster;
    const old = this.#cluster.addStaleCoordinator(copy);
    simulation.journal.write("fault", `an old copy of the coordinator's data is started as ${old.address}`);
    old.start();
  }

  /** After the faults, checks that every stale coordinator has exited because most nodes refused it. */
  checkStaleCoordinators(): void {
    for (const old of this.#cluster.oldMachines) {
      // A node that was unreachable until the faults ended can refuse only the next attempt to connect.
      const hasExited = (): boolean => old.refused !== undefined;
      if (!hasExited()) this.#cluster.run(LONGEST_RECONNECT_DELAY_MS, hasExited);
      this.#findings.check(
        "S2 stale coordinator",
        // A node that lost its files cannot know about a newer epoch.
        hasExited() ||
          this.#findings.exempts(
            "S2 files lost",
            this.#cluster.nodes.every((host) => host.hasLostFiles || host.plan.site !== undefined),
          ) ||
          this.#findings.exempts("S2 no majority", this.#isBlockedWithoutMajority(old)),
        () => `${old.address}, with old data, was not refused by most nodes`,
      );
    }
  }

  /**
   * Whether so many of the coordinator's nodes have left the cluster, or lost their files, that the others are no
   * majority. It then keeps running, but no node may be ready for it.
   */
  #isBlockedWithoutMajority({ running }: CoordinatorMachine): boolean {
    if (running === undefined) return false;
    const nodes = [...running.queue.state.node.values()];
    const voters = nodes.filter(({ confirmedDeadAtMs, edge }) => confirmedDeadAtMs === undefined && edge === undefined);
    const idsWithoutFiles = new Set(this.#cluster.nodes.flatMap(({ id, hasLostFiles }) => (hasLostFiles ? id : [])));
    const remaining = voters.filter(({ id }) => this.#cluster.state.node.has(id) && !idsWithoutFiles.has(id));
    const hasLostMajority = remaining.length < voters.length && remaining.length * 2 <= voters.length;
    return hasLostMajority && !nodes.some(({ id }) => running.coordinator.isReady(id));
  }
}

/** Returns the handshake with the same claims for a new challenge, signed with a key that no agent knows. */
function forgeHandshake(open: OpenFrame, challenge: string): OpenFrame {
  const [, ...claims] = open.token.split("|");
  const told = { ...(JSON.parse(claims.join("|")) as object), challenge };
  return { ...open, token: `stranger|${JSON.stringify(told)}` };
}
