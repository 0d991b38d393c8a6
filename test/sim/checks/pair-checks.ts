// Checks the invariants of a primary and its standby. P1: no commit that counts and no epoch is lost, except by force.
// P2: no term has two primaries, and two coordinators never act. P3: a replaced primary grants nothing. P4: after the
// faults the pair repairs itself, or names the command that does. P5: a protected pair survives any one machine.

import type { NodeId } from "#core/base/ids.ts";
import { unchanged } from "#core/commands/base/command.ts";
import { isSameData } from "#core/pair/pair-record.ts";
import type { AgentFrame, CoordinatorFrame } from "#core/protocol/frames.ts";
import { headOf } from "../fakes/sim-member-store.ts";
import type { Cluster } from "../world/cluster.ts";
import type { CoordinatorMachine, RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { contains, type SimPair } from "../world/pair.ts";
import { BaseObserver } from "../world/simulation.ts";
import type { ViolationRecorder } from "./violation.ts";

/** Enough for a reboot, a slow write that has begun, and the longest wait between two tries of anything. */
const REPAIR_MS = 90_000;
/** A user reads the status and runs its command after this time. */
const ADVICE_MS = 40_000;
const API_BACK_MS = 8_000;
/** Starting the tasks elsewhere takes another second or two. */
const NODE_LOST_MS = 13_000;
/** A primary whose clock stood still believes in its lease until that has run out on its own clock. */
const STALE_LEASE_MS = 4_500;
/** These invariants need all commits, or a single coordinator. A forced takeover gives up both. */
const WAIVED_BY_FORCE = /^(P[13]|S[1-6]|S1[0-24-6]|S20|L2)\b/;

export class PairChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  readonly #pair: SimPair;
  #lastStarted: RunningCoordinator | undefined;
  /** The heartbeats and challenges that a coordinator got after it was replaced. */
  readonly #lateRequests = new Set<string>();

  private constructor(findings: ViolationRecorder, cluster: Cluster, pair: SimPair) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#pair = pair;
    pair.onForced = () => findings.waive("runs with a forced takeover", WAIVED_BY_FORCE);
    pair.onFrameSent = (host, frame) => this.#checkGrant(host, frame);
    cluster.simulation.observers.push(this);
  }

  static of(findings: ViolationRecorder, cluster: Cluster): PairChecks | undefined {
    return cluster.pair === undefined ? undefined : new PairChecks(findings, cluster, cluster.pair);
  }

  override coordinatorStarted(started: RunningCoordinator): void {
    const { machine, chain } = started;
    const [{ lastCounted, machines }, previous] = [this.#pair, this.#lastStarted];
    if (!machines.includes(machine)) return;
    this.#findings.count("P1 start of a coordinator");
    this.#lastStarted = started;
    if (lastCounted !== undefined && !contains(machine.file, lastCounted))
      this.#findings.report("P1", `${machine.address} starts without revision ${lastCounted.revision}, which counted`);
    if (previous !== undefined && !chain.some(({ nonce }) => nonce === previous.nonce))
      this.#findings.report("P1", `${machine.address} starts without epoch ${previous.epoch}`);
  }

  override commitCounted({ machine }: RunningCoordinator, _commit: unknown, revision: number): void {
    const { lastCounted, machines } = this.#pair;
    if (!machines.includes(machine) || lastCounted === undefined) return;
    this.#findings.check(
      "P1 counted commit",
      !this.#isReplaced(machine) || contains(this.#pair.otherThan(machine).file, lastCounted),
      () => `revision ${revision} counts on ${machine.address}, and the member that has replaced it lacks it`,
    );
  }

  override coordinatorReceived({ machine, nonce }: RunningCoordinator, id: NodeId, frame: AgentFrame): void {
    if (frame.type !== "heartbeat" && frame.type !== "challenge") return;
    if (!this.#pair.machines.includes(machine) || !this.#isReplaced(machine)) return;
    this.#findings.count("P3 request to a replaced primary");
    this.#lateRequests.add(frame.type === "heartbeat" ? `${nonce} ${id} ${frame.seq}` : frame.nonce);
  }

  #checkGrant(host: Host, frame: CoordinatorFrame): void {
    if (this.#lateRequests.size === 0) return;
    const isLate =
      (frame.type === "leaseRenewal" && this.#lateRequests.has(`${frame.nonce} ${host.id} ${frame.seq}`)) ||
      (frame.type === "open" && [...this.#lateRequests].some((challenge) => frame.token.includes(challenge)));
    if (isLate) this.#findings.report("P3", `a replaced primary still answers ${host.name} with ${frame.type}`);
  }

  /** Runs after each event. */
  poll(): void {
    const { machines, forcedCount } = this.#pair;
    const [{ row: first }, { row: second }] = [machines[0].file, machines[1].file];
    if (
      first !== undefined &&
      first.id === second?.id &&
      first.term === second.term &&
      first.primary !== second.primary
    )
      if (forcedCount < 2) this.#findings.report("P2", `term ${first.term} has two primaries`);
    this.#findings.check("P2 one acts", forcedCount > 0 || !machines.every(isActing), () => "two coordinators act");
  }

  /** Call this when the faults are over. Waits until the pair is whole, and runs the commands that its status names. */
  awaitRepair(): void {
    const { simulation } = this.#cluster;
    this.#findings.count("P4 repair");
    const startedMs = simulation.nowMs;
    for (let adviceMs = startedMs + ADVICE_MS; this.#findings.first === undefined; this.#cluster.run(500)) {
      const problem = this.#repairProblem();
      if (problem === undefined) return;
      if (simulation.nowMs - startedMs > REPAIR_MS + ADVICE_MS) return this.#findings.report("P4", problem);
      if (this.#pair.status?.role === "single" || (this.#pair.other.isHalted && this.#pair.status?.role === "primary"))
        this.#pair.addStandbyUnlessDisputed();
      if (simulation.nowMs < adviceMs) continue;
      adviceMs = simulation.nowMs + ADVICE_MS;
      this.#followAdvice(problem);
    }
  }

  /** Call this in steady state. Cuts the power of the primary's, the standby's or the witness's host. */
  checkLossOfOneMachine(): void {
    const [cluster, pair] = [this.#cluster, this.#pair];
    this.awaitRepair();
    const { witness, current, other } = pair;
    if (witness === undefined || this.#findings.first !== undefined) return;
    const victim = cluster.simulation.chance.oneOf(current, current, other, undefined);
    const host = victim === undefined ? witness : pair.hostOf(victim);
    cluster.simulation.journal.write("fault", `the host of ${host.name} dies for good`);
    if (victim === undefined) witness.powerOff();
    else pair.powerOff(victim);
    let isAnswered = false;
    const lostMs = cluster.simulation.nowMs;
    while (cluster.simulation.nowMs < lostMs + API_BACK_MS) {
      if (isAnswered) break;
      const event = { type: "test", subject: { kind: "cluster", id: "", name: "" }, message: "" };
      cluster.machine
        .command(() => ({ ...unchanged(undefined), events: [event] }))
        .then(
          () => (isAnswered = true),
          () => undefined,
        );
      cluster.run(250);
    }
    this.#findings.check(
      "P5 changes are saved",
      isAnswered,
      () => `no change is saved within 8 s after the loss of ${host.name}`,
    );
    cluster.run(lostMs + NODE_LOST_MS - cluster.simulation.nowMs);
    const world = cluster.running?.coordinator.worldOf(cluster.state);
    // Nodes that are confirmed dead do not count, so the lost one can be the majority.
    const isHandled = world?.presence.get(host.id) === "lost" || world?.failoverSuspended === true;
    this.#findings.check("P5 node is lost", isHandled, () => `${host.name} does not count as lost after 13 s`);
  }

  #isReplaced(machine: CoordinatorMachine): boolean {
    const [{ row: own }, { row: other }] = [machine.file, this.#pair.otherThan(machine).file];
    return own !== undefined && own.id === other?.id && other.term > own.term;
  }

  #repairProblem(): string | undefined {
    const { status, current, other, hosts, state } = this.#pair;
    const statuses = (): string =>
      this.#pair.machines
        .map(({ address, member }) => `${address}: ${member?.status().problem?.message ?? member?.status().role}`)
        .join("; ");
    if (
      current.running === undefined ||
      status?.isPaired !== true ||
      !isSameData(headOf(current.file), headOf(other.file))
    )
      return `the members are not paired (${statuses()})`;
    const nodes = this.#cluster.nodes.filter(({ id }) => state.node.has(id));
    const hasThirdNode = nodes.some((host) => !hosts.includes(host));
    if (hasThirdNode ? !status.isProtected || !this.#pair.isTrulyProtected : status.problem?.kind !== "no_witness")
      return `the pair is not protected (${statuses()})`;
    // A node that has lost its files may have accepted a stale coordinator.
    const refusing = nodes.find(
      ({ id, hasLostFiles }) => !hasLostFiles && current.running?.coordinator.refusalReasonOf(id) !== undefined,
    );
    return refusing && `${refusing.name} refuses the primary`;
  }

  /**
   * Two members that have their data and reach each other need no command, unless both were forced, or most nodes obey a
   * coordinator with old data.
   */
  #followAdvice(problem: string): void {
    const pair = this.#pair;
    const machine = pair.machines.find(({ member }) => member?.status().problem?.command === "sudo davit takeover");
    if (pair.status?.problem?.kind === "standby_has_no_data") return void pair.addStandby();
    // After a forced takeover, either may have removed the other. A coordinator that nodes refuse restarts for ever.
    const other = pair.other.member?.status();
    const hasRemovedOther = pair.current.file.row === undefined && other?.problem?.kind === "standby_unreachable";
    const areApart = hasRemovedOther || other?.role === "single";
    if (pair.wasForced && pair.isCurrentRefused && areApart) return pair.keepOther();
    const isMisled = pair.isCurrentRefused && this.#isStaleCoordinatorAccepted();
    if (this.#findings.exempts("P4 nodes obey old data", isMisled)) return this.#cluster.resetMisledNodes();
    if (pair.hasReplacedRival && pair.status?.role === "primary" && pair.status.isPaired)
      return pair.resetRefusingNodes();
    if (machine === undefined) return;
    const isNeeded = pair.forcedCount > 1 || pair.otherThan(machine).file.row === undefined;
    if (isNeeded) void pair.takeOver(machine);
    else this.#findings.report("P4", problem);
  }

  /** Whether most nodes have lost their files, and then accepted a coordinator that is no member of the pair. */
  #isStaleCoordinatorAccepted(): boolean {
    const { misledNodes, nodes, oldMachines } = this.#cluster;
    const nonces = oldMachines.map(({ file }) => file.chain.at(-1)?.nonce);
    return misledNodes.filter(({ core }) => nonces.includes(core?.epochs.newest?.nonce)).length > nodes.length / 2;
  }
}

function isActing(machine: CoordinatorMachine): boolean {
  const { running, member, isPaused, clock } = machine;
  return running !== undefined && !isPaused && member?.isActing === true && !clock.hasStoodStillWithin(STALE_LEASE_MS);
}
