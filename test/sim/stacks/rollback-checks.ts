// Checks the records and the rollbacks of a stack, by replaying each change on a copy of the state. R1: after a rollback
// that succeeds, the containers on the hosts are those of the deployment to which it returned. R2: a record says what was
// deployed and whether it worked, and a rollback chooses the last one that did.

import type { Command } from "#core/commands/base/command.ts";
import type { Deployment } from "#core/model/deployment.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import type { Change } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChange, copyState, type MutableState, type State, versionKey } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import { UserRollbacks } from "../checks/user-rollbacks.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import { BaseObserver } from "../world/simulation.ts";
import { contentOf, deploymentsOf, finalServicesOf, isBroken, specOf } from "./stack-facts.ts";

type Rollback = { readonly record: Deployment; readonly target: Deployment };

/** `contents` has what the containers of each service must be made of, by the service's ID. */
type Goal = Rollback & { readonly contents: ReadonlyMap<string, string> };

export class RollbackChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  #state: MutableState;
  /** The content of every version, also after davit has dropped it. */
  readonly #contents = new Map<string, string>();
  /** The versions whose rollout has once come to its end. */
  readonly #rolledOut = new Set<string>();
  readonly #userRollbacks = new UserRollbacks();
  /** The rollbacks, by the first change of their command. */
  readonly #commanded = new WeakMap<Change, Rollback>();
  /** By the number of the rollback's own record. */
  readonly #goals = new Map<number, Goal>();

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#state = copyState(cluster.state);
  }

  checkRecord(spec: StackSpec, after: State): void {
    const newest = deploymentsOf(after).at(-1);
    const recorded = (newest === undefined ? [] : finalServicesOf(newest))
      .map((one) => `${one.name} ${contentOf(specOf(after, one)?.template.container)}`)
      .sort();
    const deployed = spec.services.map(({ name, template }) => `${name} ${contentOf(template.container)}`).sort();
    this.#findings.check(
      "R2 record of a file",
      recorded.join() === deployed.join(),
      () => `the file has ${deployed.join(", ")}, and deployment ${newest?.number} has ${recorded.join(", ")}`,
    );
  }

  watch<Result>(rollback: Command<Result>): Command<Result> {
    return (before, context) => {
      const outcome = rollback(before, context);
      const history = deploymentsOf(stateAfter(before, outcome.changes));
      const [record, first] = [history.at(-1), outcome.changes[0]];
      if (record === undefined || first === undefined || before.deployment.has(record.id)) return outcome;
      const undone = history.findLastIndex(({ isRollback }) => isRollback !== true);
      const target = history.slice(0, Math.max(0, undone)).findLast((one) => one.outcome === "succeeded");
      this.#findings.check(
        "R2 last good deployment",
        record.returnsTo === target?.number,
        () => `a rollback returns to deployment ${record.returnsTo}, and the last good one is ${target?.number}`,
      );
      if (target !== undefined) this.#commanded.set(first, { record, target });
      return outcome;
    };
  }

  override coordinatorStarted({ machine, queue }: RunningCoordinator): void {
    if (machine !== this.#cluster.machine) return;
    this.#state = copyState(queue.state);
    this.#userRollbacks.forgetUnsaved(this.#state);
  }

  override commitSubmitted({ machine }: RunningCoordinator, { changes }: Commit): void {
    if (machine !== this.#cluster.machine) return;
    const state = this.#state;
    const succeeded = changes.flatMap((change) =>
      change.op === "put" && change.kind === "deployment" && change.record.outcome === "succeeded" ? change.record : [],
    );
    const fresh = succeeded.filter(({ id }) => state.deployment.get(id)?.outcome !== "succeeded");
    for (const deployment of fresh) this.#checkSuccess(deployment);
    for (const change of changes) {
      this.#note(change);
      applyChange(state, change);
    }
    const goal = fresh.length === 0 ? undefined : this.#reachedGoal(state);
    if (goal === undefined) return;
    // A task that has been told to stop may still run, on a node that has not heard of it.
    const isWanted = ({ labels }: SimContainer): boolean => {
      const task = state.task.get(labels["davit.task"] ?? "");
      return task?.desired === "running" && task.deregistration === undefined;
    };
    const isStaying = ({ labels }: SimContainer): boolean => {
      const service = state.service.get(labels["davit.service.id"] ?? "");
      return service !== undefined && service.leaving === undefined;
    };
    const containers = this.#containers(state).filter((one) => isWanted(one) && isStaying(one));
    this.#checkGoal("R1 when it succeeds", state, goal, containers);
  }

  checkSteadyState(): void {
    const { state } = this.#cluster;
    const goal = this.#reachedGoal(state);
    if (goal === undefined) return;
    const containers = this.#containers(state);
    this.#checkGoal("R1 steady state", state, goal, containers);
    for (const service of state.service.values()) {
      const tasks = [...state.task.values()].filter((one) => one.serviceId === service.id && one.desired === "running");
      const mustRun = !isBroken(state, service) && tasks.some(({ nodeId }) => nodeId !== undefined);
      if (mustRun && !containers.some(({ labels }) => labels["davit.service.id"] === service.id))
        this.#findings.report("R1", `after the rollback to deployment ${goal.target.number}, ${service.name} is down`);
    }
  }

  #note(change: Change): void {
    const rollback = this.#commanded.get(change);
    if (rollback !== undefined) this.#goals.set(rollback.record.number, this.#goalOf(rollback));
    if (change.op === "delete") return;
    if (change.kind === "serviceVersion")
      this.#contents.set(change.record.id, contentOf(change.record.spec.template.container));
    if (change.kind === "rollout" && ["completed", "rolled_back"].includes(change.record.state))
      this.#rolledOut.add(versionKey(change.record.id, change.record.toVersion));
    if (change.kind !== "service" || change.record.isAutoRollback === true) return;
    const before = this.#state.service.get(change.record.id);
    if (before !== undefined) this.#userRollbacks.noteCommand(before, change.record);
  }

  /** A rollback may pass over a version that has never worked, or that the user has rejected, to an earlier one. */
  #goalOf(rollback: Rollback): Goal {
    const contents = finalServicesOf(rollback.target).map(({ id, version }) => {
      const chosen = rollback.record.services.find((one) => one.id === id)?.version ?? version;
      const isBad = !this.#rolledOut.has(versionKey(id, version)) || this.#userRollbacks.hasRejected(id, version);
      const isSkipped = this.#findings.exempts("R1 failed or rejected version", isBad && chosen < version);
      return [id, this.#contents.get(versionKey(id, isSkipped ? chosen : version)) ?? ""] as const;
    });
    return { ...rollback, contents: new Map(contents) };
  }

  #reachedGoal(state: State): Goal | undefined {
    const newest = deploymentsOf(state).at(-1);
    return newest?.outcome === "succeeded" && newest.returnsTo !== undefined
      ? this.#goals.get(newest.number)
      : undefined;
  }

  /** Nobody stops the containers of a host that was given up. */
  #containers(state: State): readonly SimContainer[] {
    return this.#cluster.nodes
      .filter(({ id }) => state.node.has(id) && state.node.get(id)?.confirmedDeadAtMs === undefined)
      .flatMap(({ engine }) => engine.running.filter(({ request }) => request !== undefined));
  }

  #checkGoal(
    name: "R1 when it succeeds" | "R1 steady state",
    state: State,
    { target, contents }: Goal,
    containers: readonly SimContainer[],
  ): void {
    // A service that was leaving then is needed only as long as its successor does not work.
    const missing = finalServicesOf(target)
      .filter(({ leaving }) => leaving === undefined)
      .filter(({ id }) => !state.service.has(id) || state.service.get(id)?.leaving !== undefined)
      .map((service) => `${service.name} is missing`);
    const wrong = containers.flatMap(({ name: container, labels, request }) => {
      const [wanted, found] = [contents.get(labels["davit.service.id"] ?? ""), contentOf(request?.task.container)];
      if (wanted !== undefined) return found === wanted ? [] : `${container} runs ${found}, not ${wanted}`;
      return `${container} is no part of it`;
    });
    this.#findings.check(
      name,
      missing.length + wrong.length === 0,
      () => `the rollback to deployment ${target.number} has succeeded, but ${[...missing, ...wrong].join("; ")}`,
    );
  }

  #checkSuccess({ number, services }: Deployment): void {
    const broken = services.find(({ id, version, isChanged }) => {
      const service = this.#state.service.get(id);
      return isChanged && service?.version === version && isBroken(this.#state, service);
    });
    this.#findings.check(
      "R2 outcome",
      broken === undefined,
      () => `deployment ${number} has succeeded, and its version of ${broken?.name} cannot work`,
    );
  }
}
