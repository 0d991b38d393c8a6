// Checks the services that have left their stack's file. R3: one with a route serves until the rest of the deployment has
// succeeded, and no longer. R4: it never shares a route or a volume with the service that takes its place.

import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import type { Change, Service } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChange, copyState, type MutableState, type State } from "#core/model/world.ts";
import type { Commit } from "#ports/store.ts";
import type { ViolationRecorder } from "../checks/violation.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import type { Cluster } from "../world/cluster.ts";
import type { RunningCoordinator } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver } from "../world/simulation.ts";
import { deploymentsOf, isBroken, isRolledOut, specOf, volumesOf } from "./stack-facts.ts";

export class LeavingChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #cluster: Cluster;
  #state: MutableState;
  readonly #ownersChanges = new WeakSet<Change>();
  readonly #routeVersions = new Map<Host, DocumentVersion | undefined>();

  constructor(findings: ViolationRecorder, cluster: Cluster) {
    super();
    this.#findings = findings;
    this.#cluster = cluster;
    this.#state = copyState(cluster.state);
  }

  /** Takes the changes of a deployment or a rollback, which may remove a leaving service at any time. */
  noteCommand(changes: readonly Change[]): void {
    for (const change of changes) this.#ownersChanges.add(change);
  }

  /** A working service with a route must outlast a file that brings a new version, unless another one needs its volume. */
  checkDeployment(spec: StackSpec, before: State, after: State): void {
    if (!after.service.values().some(({ id, version }) => before.service.get(id)?.version !== version)) return;
    const neededVolumes = spec.services.flatMap(({ template }) => volumesOf(template.container));
    for (const service of before.service.values()) {
      const { ingress, template } = specOf(before, service) ?? {};
      if (ingress === undefined || spec.services.some(({ name }) => name === service.name)) continue;
      if (!hasHealthyTask(before, service) || volumesOf(template?.container).some((one) => neededVolumes.includes(one)))
        continue;
      this.#findings.check(
        "R3 serves on",
        after.service.has(service.id),
        () => `${service.name} has a route, and is removed before the rest of the deployment has begun`,
      );
    }
  }

  override coordinatorStarted({ machine, queue }: RunningCoordinator): void {
    if (machine === this.#cluster.machine) this.#state = copyState(queue.state);
  }

  override commitSubmitted({ machine }: RunningCoordinator, { changes }: Commit): void {
    if (machine !== this.#cluster.machine) return;
    for (const change of changes) {
      if (change.op === "delete" && change.kind === "service" && !this.#ownersChanges.has(change))
        this.#checkRemoval(this.#state, this.#state.service.get(change.id));
      applyChange(this.#state, change);
    }
  }

  #checkRemoval(state: State, service: Service | undefined): void {
    if (service?.leaving === undefined) return;
    const { awaits } = service.leaving;
    const needsRoom = state.task
      .values()
      .some(
        (task) =>
          task.nodeId === undefined && task.desired === "running" && awaits.some(({ id }) => id === task.serviceId),
      );
    const reservesRoom = (specOf(state, service)?.template.resources.reservations.cpus ?? 0) > 0;
    if (this.#findings.exempts("R3 room is needed", needsRoom && reservesRoom)) return;
    const unfinished = awaits.find(({ id, version }) => {
      const awaited = state.service.get(id);
      return (
        awaited === undefined || awaited.version < version || !isRolledOut(state, awaited) || isBroken(state, awaited)
      );
    });
    this.#findings.check(
      "R3 removed last",
      unfinished === undefined,
      () => `${service.name} is removed before ${state.service.get(unfinished?.id ?? "")?.name} has succeeded`,
    );
  }

  /** Runs after each event. */
  poll(): void {
    for (const host of this.#cluster.simulation.hosts) {
      const version = host.core?.routes.version;
      if (version !== this.#routeVersions.get(host)) this.#checkRoutes(host);
      this.#routeVersions.set(host, version);
    }
  }

  #checkRoutes(host: Host): void {
    const hostNames = routedHostNames(host);
    this.#findings.check(
      "R4 one service for a route",
      new Set(hostNames).size === hostNames.length,
      () => `${host.name} has a route twice: ${hostNames.join(", ")}`,
    );
  }

  override containerStarted(host: Host, container: SimContainer): void {
    const volumes = volumesOf(container.request?.task.container);
    if (volumes.length === 0) return;
    const other = host.engine.running.find(
      ({ labels, request }) =>
        labels["davit.service.id"] !== container.labels["davit.service.id"] &&
        volumesOf(request?.task.container).some((one) => volumes.includes(one)),
    );
    this.#findings.check(
      "R4 one service for a volume",
      other === undefined,
      () => `${container.name} and ${other?.name} write to ${volumes.join()} at once`,
    );
  }

  checkSteadyState(): void {
    const { state, nodes } = this.#cluster;
    const services = [...state.service.values()];
    const wanted = new Set(services.flatMap((one) => specOf(state, one)?.ingress ?? []).map(({ host }) => host));
    for (const host of nodes.filter(({ id }) => this.#cluster.running?.coordinator.isReady(id)))
      this.#findings.check(
        "R4 every route is served",
        routedHostNames(host).toSorted().join() === [...wanted].sort().join(),
        () => `${host.name} has the routes ${routedHostNames(host).join(", ")}, not ${[...wanted].join(", ")}`,
      );
    // After a service has gone back, the one that it was to replace is still needed.
    const newest = deploymentsOf(state).at(-1);
    const works = (one: Service): boolean => isRolledOut(state, one) && !isBroken(state, one);
    const hasGoneBack = newest?.services.some((one) => (one.returnedTo ?? one.undoneBecause) !== undefined);
    if (hasGoneBack !== false || !services.every((one) => one.leaving !== undefined || works(one))) return;
    const isKept = ({ leaving }: Service): boolean =>
      leaving?.awaits.some(({ id }) => !state.service.has(id) || state.service.get(id)?.isRollback === true) === true;
    const target = deploymentsOf(state).find(({ number }) => number === newest?.returnsTo);
    const isUnwanted = ({ id }: Service): boolean => target?.services.every((one) => one.id !== id) === true;
    const left = services.find((one) => one.leaving !== undefined && (isUnwanted(one) || !isKept(one)));
    this.#findings.check(
      "R3 nothing stays",
      left === undefined && newest?.outcome !== "running",
      () =>
        `all is well, but deployment ${newest?.number} is ${newest?.outcome}, and ${left?.name ?? "nothing"} is leaving`,
    );
  }
}

function hasHealthyTask(state: State, { id }: Service): boolean {
  return state.task.values().some((task) => {
    const status = state.taskStatus.get(task.id);
    return (
      task.serviceId === id && task.desired === "running" && status?.state === "running" && status.healthy === true
    );
  });
}

function routedHostNames({ core }: Host): readonly string[] {
  return Object.values(core?.routes.sections ?? {}).flatMap(({ content }) =>
    content.kind === "ingress" ? content.routes.map(({ host }) => host) : [],
  );
}
