// Checks invariants on the containers of the simulated engines. S6: no attempt runs twice or starts after its node
// knows that the task has ended. S7: davit never touches containers that it does not own. S12: no machine is
// overcommitted, and a volume's data is on one host only.

import { asId } from "#core/base/ids.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { type State, versionKey } from "#core/model/world.ts";
import type { SimContainer } from "../fakes/machine-engine.ts";
import { isWorkingImage } from "../workload/services.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver, type Simulation } from "../world/simulation.ts";
import type { ViolationRecorder } from "./violation.ts";

/** The name prefix of containers that davit does not own. They have none of davit's labels. */
export const FOREIGN_CONTAINER = "neighbour";

export class EngineChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #simulation: Simulation;
  readonly #state: () => State;
  /** The time of each container's last exit and last start request. */
  readonly #endedMs = new Map<SimContainer, number>();
  readonly #askedMs = new Map<SimContainer, number>();
  /** The attempt of each container's last start request, and the one for which it has last run. */
  readonly #askedAttempts = new Map<SimContainer, number>();
  readonly #startedAttempts = new Map<SimContainer, number>();
  /** Machines on which a volume was written, by the volume's name. */
  readonly #writtenOn = new Map<string, Set<Host>>();
  /** Machines that a user declared dead or removed. Containers that still run there are not counted. */
  readonly givenUp = new Set<Host>();
  /** The number of container starts with working images. Broken images are left out, because they restart forever. */
  starts = 0;

  /** `state` returns the committed state. */
  constructor(findings: ViolationRecorder, simulation: Simulation, state: () => State) {
    super();
    this.#state = state;
    this.#findings = findings;
    this.#simulation = simulation;
  }

  /** Records that a user declared the machine dead or removed it from the cluster. */
  giveUp(host: Host): void {
    this.givenUp.add(host);
    for (const hosts of this.#writtenOn.values()) hosts.delete(host);
  }

  override containerExited(_host: Host, container: SimContainer): void {
    this.#endedMs.set(container, this.#simulation.nowMs);
  }

  override engineCalled(host: Host, what: string, container: SimContainer): void {
    const isOurs = container.labels["davit.task"] !== undefined;
    this.#findings.check(
      "S7 foreign containers",
      isOurs,
      () => `${host.name} was asked to ${what} ${container.name}, which is somebody else's`,
    );
    if (what !== "start" || !isOurs) return;
    this.#askedMs.set(container, this.#simulation.nowMs);
    const work = host.core?.assignments.tasks.get(asId(container.labels["davit.task"] ?? ""));
    this.#askedAttempts.set(container, (work && host.core?.runs.all.get(work.taskId)?.status.attempt) ?? 0);
    const isWanted = work?.desired === "running" && (work.onlyPrepare !== true || work.after !== undefined);
    this.#findings.check(
      "S6 only wanted tasks start",
      isWanted,
      () =>
        `${host.name} starts ${container.name}, of a task that is ${work?.onlyPrepare === true ? "only to be prepared" : (work?.desired ?? "not its own")}`,
    );
    if (work?.onlyPrepare !== true) return;
    const before = host.engine.running.find(({ labels }) => work.after?.some((id) => id === labels["davit.task"]));
    this.#findings.check(
      "S12 predecessor on the host",
      before === undefined,
      () => `${host.name} starts ${container.name}, and ${before?.name} before it still runs`,
    );
  }

  override containerStarted(host: Host, container: SimContainer): void {
    if (isWorkingImage(container.request?.task.container.image ?? "")) this.starts += 1;
    // A slow engine may run a start request from a crashed agent after the container has already run and exited.
    const isAskedAfterEnd =
      (this.#askedMs.get(container) ?? 0) >= (this.#endedMs.get(container) ?? Number.POSITIVE_INFINITY);
    const attempt = this.#askedAttempts.get(container) ?? 0;
    // An agent without its files may use a number again.
    if (!this.#findings.exempts("S6 files lost", host.hasLostFiles))
      this.#findings.check(
        "S6 ended attempt",
        !isAskedAfterEnd || attempt > (this.#startedAttempts.get(container) ?? 0),
        () => `${container.name} on ${host.name} had ended and runs again in attempt ${attempt}`,
      );
    this.#startedAttempts.set(container, attempt);
    const work = container.request?.task;
    const isLateCall = this.#endedMs.has(container) && !isAskedAfterEnd;
    if (!this.#findings.exempts("S6 late call", isLateCall)) this.#checkNotFinished(host, container);
    if (work === undefined || this.givenUp.has(host)) return;
    this.#checkCapacity(host);
    this.#checkDevices(host, container);
    this.#checkVolumes(host, container, work);
  }

  /** No container may start for a task whose last attempt is committed, or for a job's task that has completed. */
  #checkNotFinished(host: Host, container: SimContainer): void {
    if (this.#findings.exempts("S6 files lost", host.hasLostFiles)) return;
    const state = this.#state();
    const status = state.taskStatus.get(container.labels["davit.task"] ?? "");
    const isDone = status?.state === "complete" && state.task.get(status.id)?.run !== undefined;
    const isLast = isDone || (status?.exhausted === true && status.state !== "shutdown");
    this.#findings.check(
      "S6 finished task",
      !isLast,
      () => `${container.name} starts on ${host.name}, and its task is ${status?.state} for good`,
    );
  }

  /** Reads a task's reservation from the state, because the engine is not updated when only a reservation changes. */
  #reservedBy(taskId: string | undefined): number {
    const state = this.#state();
    const task = state.task.get(taskId ?? "");
    const version =
      task === undefined ? undefined : state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
    return version?.spec.template.resources.reservations.cpus ?? Infinity;
  }

  #checkCapacity(host: Host): void {
    let cpus = 0;
    for (const { request, labels } of host.engine.running)
      cpus += Math.min(request?.task.resources.reservations.cpus ?? 0, this.#reservedBy(labels["davit.task"]));
    const has = host.plan.resources.cpus;
    this.#findings.check(
      "S12 CPUs on the host",
      cpus <= has + 1e-6,
      () => `${cpus} CPUs are reserved by what runs on ${host.name}, which has ${has}`,
    );
  }

  /** No two tasks may run with the same device. */
  #checkDevices(host: Host, container: SimContainer): void {
    const own = devicesOf(container);
    if (own.length === 0) return;
    const other = host.engine.running.find((one) => one !== container && devicesOf(one).some((id) => own.includes(id)));
    this.#findings.check(
      "S12 devices on the host",
      other === undefined || container.labels["davit.task"] === other.labels["davit.task"],
      () => `${container.name} and ${other?.name} both have one of ${own.join()} on ${host.name}`,
    );
  }

  #checkVolumes(host: Host, container: SimContainer, work: TaskAssignment): void {
    // A global service has a separate volume on each node.
    if (work.slot === 0) return;
    for (const mount of work.container.mounts) {
      if (mount.kind !== "volume" || mount.readOnly) continue;
      const hosts = this.#writtenOn.get(mount.volume) ?? new Set<Host>();
      const others = [...hosts].filter((other) => other !== host).map((other) => other.name);
      this.#findings.check(
        "S12 volume on one host",
        others.length === 0,
        () => `${mount.volume} is written on ${host.name}, and its data is on ${others.join()}`,
      );
      this.#writtenOn.set(mount.volume, hosts.add(host));
      const twin = host.engine.running.find((other) => other !== container && isSameSlot(other, container));
      this.#findings.check(
        "S12 one writer on the host",
        twin === undefined,
        () => `${container.name} and ${twin?.name} write to ${mount.volume} at once`,
      );
    }
    this.#simulation.journal.write(host.name, `writes to its volumes`);
  }
}

function isSameSlot(a: SimContainer, b: SimContainer): boolean {
  return (
    a.labels["davit.service.id"] === b.labels["davit.service.id"] && a.labels["davit.slot"] === b.labels["davit.slot"]
  );
}

/** Returns the IDs of the GPUs assigned to a container. The list is empty if it got a count instead of IDs. */
function devicesOf(container: SimContainer): readonly string[] {
  const told = container.request?.task.container.env["DOCKER_RESOURCE_GPU"] ?? "";
  return /^\d*$/.test(told) ? [] : told.split(",");
}
