// Generates the releases of one application that has every kind of data that a rollback can return: named volumes, an
// image's volume and a folder of a host. A release gives some services new images, and may add or remove one.

import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB, UNTIL_DONE, UPDATE } from "#test/fakes/world-model.ts";
import type { Program } from "../fakes/machine-engine.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { BACKUP } from "../volumes/run-seed.ts";

export const STACK = "shop";
export const FOLDER = `/srv/${STACK}`;
/** The stack that gets a copy of its data. */
export const STAGING = "staging";
/** The job runs for a few seconds, several times a minute. */
export const JOB_NAME = "report";

const FIRST_NAMES = ["db", "files", "cache", "uploads", "web"] as const;

/** The number of each service's image, by the service's name without the stack. */
export type Release = ReadonlyMap<string, number>;

export class Releases {
  readonly first: Release;
  readonly #chance: SeededRandom;
  readonly #programs: Map<string, Program>;
  readonly #failureAction: "pause" | "rollback";
  readonly #hasDependency: boolean;
  /** Further settings of the database's volume. */
  readonly #settings: Partial<StackSpec["volumes"][number]>;
  #count = 1;

  constructor(chance: SeededRandom, programs: Map<string, Program>) {
    this.#chance = chance;
    this.#programs = programs;
    this.#failureAction = chance.oneOf("pause", "rollback");
    this.#hasDependency = chance.happens(0.5);
    this.#settings = chance.oneOf({}, {}, { backup: BACKUP }, { copy: { everyMs: 60_000 } });
    const names = [...FIRST_NAMES, ...(chance.happens(0.3) ? [JOB_NAME] : [])];
    this.first = new Map(names.map((name) => [name, this.#build(name, false)]));
  }

  /** Changes only images. If the release crashes, the database does. */
  next(release: Release, crashes: boolean): Release {
    this.#count += 1;
    const sure = crashes ? "db" : this.#chance.oneOf("db", "web");
    return new Map(
      [...release].map(([name, number]) => [
        name,
        name === sure || this.#chance.happens(0.5) ? this.#build(name, crashes && name === sure) : number,
      ]),
    );
  }

  /** Sometimes adds a service with a volume, and sometimes removes one that has data. */
  reshaped(release: Release): Release {
    const next = new Map(release);
    if (this.#chance.happens(0.3)) next.set("search", this.#build("search", false));
    if (this.#chance.happens(0.2)) next.delete(this.#chance.oneOf("files", "cache", "uploads"));
    return next;
  }

  specOf(release: Release, stack = STACK): StackSpec {
    const services = [...release].map(([name, number]) => this.#serviceOf(stack, name, number));
    const spec = stackOf(stack, services);
    return { ...spec, volumes: spec.volumes.map((one, at) => (at === 0 ? { ...one, ...this.#settings } : one)) };
  }

  #build(name: string, crashes: boolean): number {
    this.#programs.set(`${name}:${this.#count}`, {
      pullMs: 500,
      readyMs: 0,
      isStubborn: this.#chance.happens(0.2),
      ...(name === "cache" && { volumePaths: ["/data"] }),
      ...(name === JOB_NAME && { ends: { afterMs: 5_000, exitCode: 0 } }),
      ...(crashes && { ends: { afterMs: 1_000, exitCode: 1, atMostMs: 2_000 } }),
    });
    return this.#count;
  }

  #serviceOf(stack: string, name: string, number: number): ServiceSpec {
    const base = serviceOf(stack, name, {
      image: `${name}:${number}`,
      replicas: name === "web" ? 2 : 1,
      env: { STACK: stack, SERVICE: name, RELEASE: `${number}` },
      ...(["db", "files", "search"].includes(name) && { volume: `${stack}_${name}` }),
    });
    if (name === JOB_NAME) return asJob(base);
    const { container } = base.template;
    const folder = { kind: "bind", source: `/srv/${stack}`, target: "/uploads", readOnly: false } as const;
    const mounts = name === "uploads" ? [folder] : container.mounts;
    const dependency = {
      service: `${stack}_db`,
      condition: "service_started",
      required: true,
      restart: false,
    } as const;
    return {
      ...base,
      template: { ...base.template, container: { ...container, mounts, stopGraceMs: 3_000 } },
      update: { ...UPDATE, failureAction: this.#failureAction },
      ...(name === "web" && this.#hasDependency && { dependsOn: [dependency] }),
    };
  }
}

function asJob(spec: ServiceSpec): ServiceSpec {
  return {
    ...spec,
    mode: { kind: "replicated-job", completions: 1, concurrency: 1 },
    job: { ...JOB, schedule: { cron: "*/20 * * * * *", timezone: "UTC" } },
    template: { ...spec.template, restart: UNTIL_DONE },
  };
}
