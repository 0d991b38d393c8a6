// Simulates the cluster's users, who deploy, update, scale, roll back, drain, label and remove at random times with the
// real commands. Commands may be rejected. Accepted ones are reported to the checks.

import { DavitError } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import { checkGatewayIsNotNeeded } from "#core/commands/nodes/edge-settings.ts";
import { confirmDead, removeNode, updateNode } from "#core/commands/nodes/nodes.ts";
import { runJob, setJobSuspended } from "#core/commands/services/jobs.ts";
import { rollbackService, scaleService, updateService } from "#core/commands/services/services.ts";
import { deployStack, removeStack } from "#core/commands/stacks/deploy-stack.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { abandonVolumeData } from "#core/commands/volumes/volumes.ts";
import { hasReleasedResources } from "#core/facts/services/tasks.ts";
import { nodesWith } from "#core/facts/volumes/copies.ts";
import type { Change, Service } from "#core/model/records.ts";
import { isJobMode, type ServiceSpec, type StackSpec } from "#core/model/services/service-spec.ts";
import { versionKey } from "#core/model/world.ts";
import type { EngineChecks } from "../checks/engine-checks.ts";
import type { HistoryChecks } from "../checks/history-checks.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { hasUnfinishedJoin, randomSiteAction } from "../sites/site-workload.ts";
import type { Cluster } from "../world/cluster.ts";
import type { Host } from "../world/host.ts";
import { setGpusAction, randomPlacementAction, type UserAction, withRandomResources } from "./placement-actions.ts";
import { randomRolloutRequest } from "./rollouts.ts";
import { isWorkingImage, type ServiceGenerator } from "./services.ts";

const MAX_STACKS = 3;
/** A drained node is removed after this time if it is empty by then. */
const DRAIN_WAIT_MS = 30_000;

/** A number below 100 selects the first command whose limit is above it. */
const DICE = [
  ["image", 30],
  ["job", 38],
  ["scale", 48],
  ["force", 54],
  ["rollback", 58],
  ["rollout", 66],
  ["policy", 70],
  ["drop service", 74],
  ["drop stack", 76],
  ["node", 93],
  ["confirm dead", 95],
  ["remove node", 97],
  ["deploy twice", 100],
] as const;

export const COMMAND_NAMES = [
  "nothing",
  "sites",
  "resources",
  "placement",
  "deploy",
  ...DICE.map(([name]) => name),
] as const;
export type CommandName = (typeof COMMAND_NAMES)[number];

export class Operator {
  readonly #cluster: Cluster;
  readonly #chance: SeededRandom;
  readonly #maker: ServiceGenerator;
  readonly #history: HistoryChecks;
  readonly #engines: EngineChecks;
  readonly #stacks = new Map<string, StackSpec>();
  #named = 0;
  /** Whether commands record their deployments, as those of the API do. Otherwise the planner catches up. */
  recordsDeployments = false;

  constructor(cluster: Cluster, maker: ServiceGenerator, history: HistoryChecks, engines: EngineChecks) {
    this.#cluster = cluster;
    this.#chance = cluster.simulation.chance.fork("operator");
    this.#maker = maker;
    this.#history = history;
    this.#engines = engines;
  }

  /** Performs one random action, or one of `commands`. */
  act(commands?: readonly CommandName[]): void {
    const chance = this.#chance;
    if (commands !== undefined) return this.#perform(chance.pick(commands) ?? "nothing");
    if (this.#cluster.sites !== undefined && chance.happens(0.35)) return this.#perform("sites");
    if (this.#stacks.size > 0 && chance.happens(0.15))
      return this.#perform(chance.happens(0.3) ? "resources" : "placement");
    const dice = chance.below(100);
    const isDeploying = this.#stacks.size === 0 || (dice < 12 && this.#stacks.size < MAX_STACKS);
    this.#perform(isDeploying ? "deploy" : (DICE.find(([, below]) => dice < below)?.[0] ?? "nothing"));
  }

  #perform(name: CommandName): void {
    const commands: Record<CommandName, () => void> = {
      nothing: () => {},
      sites: () => this.#runAction(randomSiteAction(this.#cluster, this.#chance)),
      resources: () => this.#redeployWith((stack) => withRandomResources(stack, this.#chance)),
      placement: () => this.#runAction(randomPlacementAction(this.#cluster, this.#chance)),
      deploy: () => (this.#stacks.size < MAX_STACKS ? this.deployNew() : this.#dropStack()),
      image: () => this.#changeImage(),
      job: () => this.#onJob(),
      scale: () => this.#onService(({ id }) => scaleService({ ref: id, replicas: this.#chance.below(6) })),
      force: () => this.#onService(({ id }) => updateService({ ref: id, patch: { force: true } })),
      rollback: () => this.#onService(({ id }) => rollbackService({ ref: id })),
      rollout: () => this.#runAction(randomRolloutRequest(this.#chance, this.#cluster.state)),
      policy: () => this.#changePolicy(),
      "drop service": () => this.#dropService(),
      "drop stack": () => this.#dropStack(),
      node: () => this.#onNode(),
      "confirm dead": () => this.#confirmDead(),
      "remove node": () => this.#removeNode(),
      "deploy twice": () => this.#deployTwice(),
    };
    commands[name]();
  }

  #runAction(action: UserAction | undefined): void {
    if (action !== undefined) void this.run(action.what, action.command);
  }

  /** Gives some nodes GPUs at the start. */
  addGpus(): void {
    for (const host of this.#cluster.nodes) {
      if (!this.#chance.happens(0.4)) continue;
      const act = setGpusAction(host, this.#chance.oneOf<number | readonly string[]>(2, ["a", "b"], ["a", "b", "c"]));
      void this.run(act.what, act.command);
    }
  }

  deployNew(): void {
    const name = `st${++this.#named}`;
    const stack = this.#maker.stack(name);
    this.#stacks.set(name, stack);
    this.#deploy(stack);
  }

  /** Updates every service with a broken image to a working one. */
  fixBrokenImages(): void {
    for (const service of this.#cluster.state.service.values()) {
      const { image = "" } =
        this.#cluster.state.serviceVersion.get(versionKey(service.id, service.version))?.spec.template.container ?? {};
      if (isWorkingImage(image) || isJobMode(service.mode)) continue;
      const patch = { image: this.#maker.image("good"), command: ["run"] };
      void this.run(`mend ${service.name}`, updateService({ ref: service.id, patch }));
    }
  }

  #deploy(stack: StackSpec): void {
    const what = stack.services.map(({ name, template }) => `${name} ${template.container.image}`).join(", ");
    void this.run(`deploy ${what}`, deployStack(stack));
  }

  #redeployWith(change: (stack: StackSpec) => StackSpec): void {
    const stack = this.#chance.pick([...this.#stacks.values()]);
    if (stack === undefined) return;
    const next = change(stack);
    this.#stacks.set(stack.name, next);
    this.#deploy(next);
  }

  #changeImage(): void {
    this.#redeployWith((stack) => {
      const at = this.#chance.below(stack.services.length);
      const services = stack.services.map((service, index) => {
        if (index !== at) return service;
        const { template } = service;
        const { job } = service;
        const image = job === undefined ? this.#maker.image() : this.#maker.jobImage();
        return {
          ...service,
          template: { ...template, container: { ...template.container, image } },
          // Without a timeout, a hanging job with overlapping runs would fill every node.
          ...(job === undefined || !image.startsWith("hangs") ? {} : { job: { ...job, timeoutMs: 20_000 } }),
        };
      });
      return { ...stack, services };
    });
  }

  #changePolicy(): void {
    const chance = this.#chance;
    this.#onService((service) =>
      updateService({
        ref: service.id,
        patch: { update: { parallelism: chance.below(3), order: chance.oneOf("start-first", "stop-first") } },
      }),
    );
  }

  #dropService(): void {
    this.#redeployWith((stack) => {
      const dropped = this.#chance.pick(stack.services);
      if (stack.services.length < 2 || dropped === undefined) return stack;
      const services = stack.services.filter((service) => service !== dropped);
      return { ...stack, services: services.map((service) => withoutAfterEntry(service, dropped.name)) };
    });
  }

  /** Runs, suspends or resumes a random job. */
  #onJob(): void {
    const job = this.#chance.pick(this.#jobs);
    if (job === undefined) return this.#changeImage();
    const ref = { ref: job.id };
    const dice = this.#chance.below(10);
    if (dice < 4) void this.run(`run ${job.name}`, runJob(ref));
    else this.suspend(job, dice < 7);
  }

  get #jobs(): readonly Service[] {
    return [...this.#cluster.state.service.values()].filter(({ mode }) => isJobMode(mode));
  }

  suspend(job: Service, suspended: boolean): void {
    void this.run(`${suspended ? "suspend" : "resume"} ${job.name}`, setJobSuspended({ ref: job.id, suspended }));
  }

  /** Suspends all jobs, so that none starts automatically. */
  suspendAll(): void {
    for (const job of this.#jobs) this.suspend(job, true);
  }

  #dropStack(): void {
    const name = this.#chance.pick([...this.#stacks.keys()]);
    if (name === undefined) return;
    this.#stacks.delete(name);
    void this.run(`remove stack ${name}`, removeStack({ name, volumes: false }));
  }

  #deployTwice(): void {
    this.#changeImage();
    this.#changeImage();
  }

  #onService(make: (service: Service) => Command<unknown>): void {
    const service = this.#chance.pick([...this.#cluster.state.service.values()]);
    if (service !== undefined) void this.run(`change ${service.name}`, make(service));
  }

  #onNode(): void {
    const chance = this.#chance;
    const host = chance.pick(this.#cluster.nodes);
    if (host === undefined) return;
    const dice = chance.below(10);
    if (dice < 4) this.availability(host, "drain");
    else if (dice < 5) this.availability(host, "pause");
    else if (dice < 9) this.availability(host, "active");
    else this.#update(host, `label ${host.name}`, { labels: { disk: chance.oneOf("ssd", "hdd", null) } });
  }

  availability(host: Host, availability: "active" | "pause" | "drain"): void {
    this.#update(host, `${availability} ${host.name}`, { availability });
  }

  #update(host: Host, what: string, patch: Parameters<typeof updateNode>[0]["patch"]): void {
    void this.run(what, updateNode({ ref: host.id, patch }));
  }

  #confirmDead(): void {
    const { state, machine } = this.#cluster;
    const lost = this.#cluster.nodes.filter((host) => state.nodeStatus.get(host.id)?.lastSeenAtMs !== undefined);
    const host = this.#chance.pick(lost);
    // A dead edge node no longer keeps its gateway from being removed.
    if (host === undefined || host.plan.site !== undefined) return;
    const isInContact = machine.running?.coordinator.isReady(host.id) === true;
    void this.run(`confirm ${host.name} dead`, confirmDead({ ref: host.id, isConnected: isInContact }), () =>
      this.#engines.giveUp(host),
    );
  }

  /** Removes a random node, either immediately by force or after draining it. */
  #removeNode(): void {
    const { nodes, state, simulation } = this.#cluster;
    const members = nodes.filter((host) => state.node.has(host.id));
    const host = this.#chance.pick(members);
    if (host === undefined || members.length <= nodes.length / 2 || members.length < 2) return;
    if (this.#cluster.pair?.hosts.includes(host) === true) return;
    if (state.node.get(host.id)?.gateway !== undefined && hasUnfinishedJoin(state)) return;
    if (this.#chance.happens(0.5)) return this.#remove(host);
    this.availability(host, "drain");
    simulation.scheduler.after(DRAIN_WAIT_MS, undefined, () => {
      const holds = [...state.task.values()].some(
        (task) => task.nodeId === host.id && !hasReleasedResources(state, task),
      );
      if (!holds) this.#remove(host);
    });
  }

  #remove(host: Host): void {
    const command: Command<unknown> = (state, context) => {
      const node = state.node.get(host.id);
      if (node !== undefined) checkGatewayIsNotNeeded(state, node, `cannot remove ${host.name}`);
      return removeNode(host.id)(state, context);
    };
    void this.run(`remove ${host.name}`, command, () => this.#engines.giveUp(host)).then(() => {
      if (this.#cluster.state.node.has(host.id)) return;
      host.leave();
      this.#forgetDataOf(host);
    });
  }

  /** The host will not return, so services whose data was on it start with empty volumes. */
  #forgetDataOf({ id }: Host): void {
    const { state } = this.#cluster;
    const isInContact = (): boolean => false;
    for (const volume of state.volume.values())
      if (nodesWith(state.volumePin.get(volume.id), "current").includes(id))
        void this.run(`forget ${volume.name}`, abandonVolumeData({ ref: volume.id, isConnected: isInContact }));
  }

  /**
   * Runs a command on the coordinator. Resolves even if the command is rejected, and never settles if the coordinator
   * dies meanwhile.
   */
  async run(what: string, command: Command<unknown>, onDone: () => void = () => {}): Promise<void> {
    const { machine, simulation } = this.#cluster;
    let changes: readonly Change[] = [];
    const watched: Command<unknown> = (state, context) => {
      const outcome = (this.recordsDeployments ? recordDeployments(command) : command)(state, context);
      changes = outcome.changes;
      // From here on the command may take effect, even if it is never acknowledged.
      if (changes.length > 0) onDone();
      return outcome;
    };
    try {
      const { revision } = await machine.command(watched);
      simulation.journal.write("operator", `${what}: done in revision ${revision}`);
      this.#history.acknowledged(machine, revision, changes);
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      simulation.journal.write("operator", `${what}: ${error.message}`);
    }
  }
}

/** Returns the service with the named job removed from its `after` list. */
function withoutAfterEntry(service: ServiceSpec, name: string): ServiceSpec {
  const { job } = service;
  return job === undefined ? service : { ...service, job: { ...job, after: job.after.filter((one) => one !== name) } };
}
