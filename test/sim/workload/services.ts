// Generates random services that cover every setting which affects the planner or the agent. Their programs work, fail
// or hang.

import type { StackSpec, ServiceMode, ServiceSpec, TaskTemplate } from "#core/model/services/service-spec.ts";
import { type UpdatePolicy, DEFAULT_UPDATE_POLICY } from "#core/model/services/update-policy.ts";
import { stackOf } from "#test/fakes/stacks.ts";
import { template } from "#test/fakes/world-model.ts";
import type { Program } from "../fakes/machine-engine.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { withRandomSites } from "../sites/site-workload.ts";
import type { Simulation } from "../world/simulation.ts";
import { randomJobProgram, randomJob } from "./jobs.ts";
import { withRandomDependencies } from "./placement-actions.ts";
import { randomDeadline, randomPolicyOptions, randomStrategy } from "./rollouts.ts";

export type ImageBehaviour = "good" | "slow" | "stubborn" | "exits" | "sick" | "missing";

/** The image behaviours for runs without broken images, and for all other runs. */
const GOOD_BEHAVIOURS: readonly ImageBehaviour[] = ["good", "good", "slow", "stubborn"];
const ALL_BEHAVIOURS: readonly ImageBehaviour[] = [...GOOD_BEHAVIOURS, "good", "good", "exits", "sick", "missing"];

/** A run can give all its services one of these traits, of which each is rare otherwise. */
export const SERVICE_TRAITS = ["lease", "volume", "trial", "many replicas", "rollback", "plain file"] as const;
export type ServiceTrait = (typeof SERVICE_TRAITS)[number];

/** Whether the program in an image works, according to the image name. */
export function isWorkingImage(image: string): boolean {
  return /^(good|slow|stubborn):/.test(image);
}

export class ServiceGenerator {
  readonly #simulation: Simulation;
  readonly #chance: SeededRandom;
  readonly #areBadImagesMade: boolean;
  #images = 0;
  readonly #jobCount: number | undefined;
  readonly #trait: ServiceTrait | undefined;

  /** `jobs` is the number of jobs per stack. If undefined, each stack gets zero to two. */
  constructor(simulation: Simulation, areBadImagesMade: boolean, jobs?: number, trait?: ServiceTrait) {
    this.#jobCount = jobs;
    this.#trait = trait;
    this.#simulation = simulation;
    this.#chance = simulation.chance.fork("services");
    this.#areBadImagesMade = trait === undefined ? areBadImagesMade : trait === "rollback" || trait === "plain file";
  }

  /** Registers a new image and returns its name, which encodes how its program behaves. */
  image(character?: ImageBehaviour): string {
    const chosen = character ?? this.#chance.pick(this.#areBadImagesMade ? ALL_BEHAVIOURS : GOOD_BEHAVIOURS) ?? "good";
    const image = `${chosen}:v${++this.#images}`;
    this.#simulation.programs.set(image, this.#program(chosen));
    return image;
  }

  /** Registers a new image for a job and returns its name. */
  jobImage(): string {
    const { errand: behaviour, program } = randomJobProgram(this.#chance);
    const image = `${behaviour}:v${++this.#images}`;
    this.#simulation.programs.set(image, program);
    return image;
  }

  #program(character: ImageBehaviour): Program {
    const chance = this.#chance;
    const pullMs = chance.between(200, 8_000);
    switch (character) {
      case "good":
        return { pullMs, readyMs: chance.between(0, 1_500) };
      case "slow":
        return { pullMs: 20_000, readyMs: chance.between(2_000, 8_000) };
      case "stubborn":
        return { pullMs, readyMs: 500, isStubborn: true };
      case "exits":
        return {
          pullMs,
          readyMs: undefined,
          ends: { afterMs: chance.between(50, 3_000), exitCode: chance.oneOf(0, 1, 2) },
        };
      case "sick":
        return { pullMs, readyMs: undefined };
      case "missing":
        return { pullMs: 300, readyMs: 0, isMissing: true };
    }
  }

  stack(name: string): StackSpec {
    const count = 1 + this.#chance.below(3);
    const services = Array.from({ length: count }, (_, at) => this.#withTrait(this.service(name, `s${at + 1}`)));
    const specs = [...withRandomDependencies(services, this.#chance), ...this.#jobs(name)];
    const hasSites = this.#simulation.hosts.some(({ plan }) => plan.site !== undefined);
    return stackOf(name, hasSites ? specs.map((spec) => withRandomSites(spec, this.#chance)) : specs);
  }

  #jobs(stack: string): readonly ServiceSpec[] {
    const count = this.#jobCount ?? this.#chance.oneOf(0, 0, 0, 1, 1, 2);
    const jobs: ServiceSpec[] = [];
    for (let at = 1; at <= count; at++) {
      const others = jobs.map(({ name }) => name);
      jobs.push(randomJob(this.#chance, stack, `j${at}`, this.jobImage(), others));
    }
    return jobs;
  }

  service(stack: string, name: string): ServiceSpec {
    const chance = this.#chance;
    const mode: ServiceMode = chance.happens(0.2)
      ? { kind: "global" }
      : { kind: "replicated", replicas: chance.oneOf(1, 1, 2, 2, 3, 4, 6) };
    const made = this.#maybeWithTaskLease(this.#template(`${stack}_${name}`, this.image(), stack.length + name.length));
    const replaceAfterMs = mode.kind === "replicated" ? chance.oneOf(undefined, undefined, 10_000, 40_000) : undefined;
    return {
      name: `${stack}_${name}`,
      stack,
      labels: {},
      mode,
      template: made,
      update: { ...this.#policy(true), ...randomPolicyOptions(chance, mode, made) },
      rollback: { ...this.#policy(false), ...randomDeadline(chance) },
      ...(replaceAfterMs === undefined ? {} : { replaceAfterMs }),
    };
  }

  #withTrait(spec: ServiceSpec): ServiceSpec {
    if (this.#trait === undefined) return spec;
    const chance = this.#chance;
    const { container, resources } = template({ image: spec.template.container.image });
    const { leaseMs: _lease, ...rest } = spec.template;
    const { stopGraceMs } = rest.container;
    const { strategy: _strategy, ...update } = spec.update;
    const plain: ServiceSpec = {
      ...spec,
      mode: { kind: "replicated", replicas: this.#trait === "many replicas" ? 4 : chance.oneOf(1, 2, 3) },
      template: { ...rest, container: { ...container, stopGraceMs }, resources, ports: [], onLeaseLost: "keep" },
      update,
    };
    switch (this.#trait) {
      case "many replicas":
        return plain;
      case "lease":
        return { ...plain, template: { ...plain.template, onLeaseLost: "stop", leaseMs: 20_000 } };
      case "volume": {
        const { mounts } = template({ volume: `${spec.name}_data` }).container;
        return { ...plain, template: { ...plain.template, container: { ...container, stopGraceMs, mounts } } };
      }
      case "plain file": {
        const { mounts } = template(chance.happens(0.5) ? { volume: `${spec.name}_data` } : {}).container;
        return {
          ...plain,
          template: { ...plain.template, container: { ...container, stopGraceMs, mounts } },
          update: DEFAULT_UPDATE_POLICY,
          rollback: DEFAULT_UPDATE_POLICY,
          automatic: ["order", "failureAction", "rollbackOrder"],
          ingress: [{ host: `${spec.name.replace("_", "-")}.test`, path: "/", port: 80, tls: "off" }],
        };
      }
      case "trial":
        return { ...plain, update: { ...update, strategy: randomStrategy(chance) } };
      case "rollback":
        return {
          ...plain,
          update: { ...update, failureAction: "rollback" },
          rollback: { ...spec.rollback, failureAction: "rollback" },
        };
    }
  }

  /** Randomly marks a template as one that must never run twice. */
  #maybeWithTaskLease(made: TaskTemplate): TaskTemplate {
    const leaseMs = this.#chance.oneOf(20_000, 25_000, 30_000);
    return this.#chance.happens(0.3) ? { ...made, onLeaseLost: "stop", leaseMs } : made;
  }

  #policy(mayRollBack: boolean): UpdatePolicy {
    const chance = this.#chance;
    return {
      parallelism: chance.oneOf(0, 1, 1, 1, 2, 3),
      delayMs: chance.oneOf(0, 0, 0, 2_000),
      order: chance.oneOf("start-first", "stop-first"),
      failureAction: mayRollBack
        ? chance.oneOf("pause", "rollback", "rollback", "continue")
        : // "rollback" as the failure action of a rollback acts as "pause".
          chance.oneOf("pause", "pause", "rollback", "continue"),
      maxFailureRatio: chance.oneOf(0, 0, 0.3),
      monitorMs: chance.oneOf(0, 3_000, 5_000),
    };
  }

  #template(fullName: string, image: string, salt: number): TaskTemplate {
    const chance = this.#chance;
    const hasVolume = chance.happens(0.25);
    const base = template({ image, ...(hasVolume ? { volume: `${fullName}_data` } : {}) });
    const from = 8_000 + salt * 10 + this.#images * 20;
    const portWidth = chance.oneOf(0, 0, 1, 3);
    const hasPort = chance.happens(0.25);
    const hasConstraint = chance.happens(0.2);
    return {
      ...base,
      container: { ...base.container, stopGraceMs: chance.oneOf(1_000, 3_000, 10_000) },
      health: {
        ...base.health,
        probe:
          chance.happens(0.5) || image.startsWith("sick") ? { kind: "http", port: 80, path: "/" } : { kind: "none" },
        // A program may need eight seconds to become ready.
        startPeriodMs: chance.oneOf(12_000, 30_000),
      },
      resources: {
        ...base.resources,
        reservations: {
          cpus: chance.oneOf(0, 0, 0, 0.25, 0.5, 1),
          memoryBytes: 0,
          generic: chance.happens(0.15) ? { gpu: chance.oneOf(1, 1, 2) } : {},
        },
      },
      placement: {
        ...base.placement,
        constraints: hasConstraint
          ? [{ attribute: "node.labels.disk", operator: chance.oneOf("==", "!="), value: "ssd" }]
          : [],
        spreadOver: chance.happens(0.2) ? ["node.labels.zone"] : [],
        maxPerNode: chance.oneOf(0, 0, 0, 0, 2),
      },
      restart: {
        condition: chance.oneOf("any", "any", "on-failure"),
        delayMs: chance.oneOf(0, 500, 1_000, 5_000),
        maxAttempts: chance.oneOf(0, 0, 3),
        windowMs: chance.oneOf(0, 60_000),
      },
      ports: hasPort ? [{ target: 80, published: { from, to: from + portWidth }, protocol: "tcp", mode: "host" }] : [],
      settleMs: chance.oneOf(500, 1_000, 3_000),
    };
  }
}
