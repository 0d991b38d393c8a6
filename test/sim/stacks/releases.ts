// Generates the releases of one application. A release changes, adds, removes or renames services, and may crash. Each
// service has a role, and takes that role's route, port and volume along when it is renamed.

import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { DEFAULT_UPDATE_POLICY } from "#core/model/services/update-policy.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import type { ServiceGenerator } from "../workload/services.ts";

export const STACK = "shop";

type Role = { readonly name: string; readonly hasRoute?: true; readonly port?: number; readonly hasVolume?: true };

/** A service depends only on roles before its own. */
const ROLES: readonly Role[] = [
  { name: "db", hasVolume: true },
  { name: "api", port: 8_080 },
  { name: "files", hasRoute: true, hasVolume: true },
  { name: "web", hasRoute: true },
  { name: "worker" },
];

/** A renamed service may get a name that it had before. */
const NAME_ENDINGS = ["", "2", "3"];

type Entry = {
  readonly role: Role;
  readonly ending: string;
  readonly image: string;
  /** The value of a variable, which changes a service without a new image. */
  readonly setting: number;
  readonly replicas: number;
  readonly cpus: number;
  /** If undefined, davit chooses the order and the failure action. */
  readonly failureAction: "pause" | "rollback" | undefined;
  readonly dependency: { readonly role: Role; readonly condition: "service_started" | "service_healthy" } | undefined;
};

/** The services in one version of the Compose file. */
export type Release = readonly Entry[];

export class ReleaseGenerator {
  readonly #chance: SeededRandom;
  readonly #maker: ServiceGenerator;

  constructor(chance: SeededRandom, maker: ServiceGenerator) {
    this.#chance = chance;
    this.#maker = maker;
  }

  first(): Release {
    const roles = ROLES.filter(({ name }) => name === "web" || this.#chance.happens(0.55));
    return roles.map((role) => this.#entry(role, false));
  }

  /** Makes one to three edits. If the release crashes, the first image that it brings is a broken one. */
  next(release: Release, crashes: boolean): Release {
    let next = this.#edit(release, crashes);
    for (let more = this.#chance.below(3); more > 0; more--) next = this.#edit(next, false);
    return next;
  }

  /** Gives every service with one of these images a working one. */
  mended(release: Release, isBroken: (image: string) => boolean): Release {
    return release.map((entry) => (isBroken(entry.image) ? { ...entry, image: this.#image(false) } : entry));
  }

  #edit(release: Release, crashes: boolean): Release {
    const chance = this.#chance;
    const role = chance.pick(ROLES);
    const entry = release.find((one) => one.role === role);
    if (entry === undefined) return role === undefined ? release : [...release, this.#entry(role, crashes)];
    const others = release.filter((one) => one !== entry);
    const image = this.#image(crashes);
    switch (chance.oneOf("image", "image", "setting", "rename", "rename", "remove")) {
      case "image":
        return [...others, { ...entry, image }];
      case "setting":
        return [...others, { ...entry, setting: entry.setting + 1, ...(crashes && { image }) }];
      case "rename": {
        const ending = chance.pick(NAME_ENDINGS.filter((one) => one !== entry.ending)) ?? "";
        return [...others, { ...entry, ending, ...((crashes || chance.happens(0.5)) && { image }) }];
      }
      case "remove":
        if (others.length === 0) return release;
        return crashes ? this.#edit(others, true) : others;
    }
  }

  #entry(role: Role, crashes: boolean): Entry {
    const chance = this.#chance;
    const needed = chance.happens(0.5) ? chance.pick(ROLES.slice(0, ROLES.indexOf(role))) : undefined;
    return {
      role,
      ending: "",
      image: this.#image(crashes),
      setting: 0,
      replicas: role.hasVolume ? 1 : chance.oneOf(1, 1, 2),
      cpus: chance.oneOf(0, 0, 0, 1),
      failureAction: chance.oneOf(undefined, undefined, undefined, "pause", "rollback"),
      dependency: needed && { role: needed, condition: chance.oneOf("service_started", "service_healthy") },
    };
  }

  #image(crashes: boolean): string {
    const chance = this.#chance;
    return this.#maker.image(
      crashes ? chance.oneOf("exits", "exits", "sick", "missing") : chance.oneOf("good", "good", "good", "stubborn"),
    );
  }
}

export function stackSpecOf(release: Release): StackSpec {
  const sorted = release.toSorted((a, b) => ROLES.indexOf(a.role) - ROLES.indexOf(b.role));
  return stackOf(
    STACK,
    sorted.map((entry) => serviceSpecOf(entry, release)),
  );
}

function serviceSpecOf(entry: Entry, release: Release): ServiceSpec {
  const { role, image, setting, replicas, cpus, failureAction, dependency } = entry;
  const base = serviceOf(STACK, nameOf(entry), {
    image,
    replicas,
    env: { SETTING: `${setting}` },
    ...(role.hasVolume && { volume: `${STACK}_${role.name}_data` }),
  });
  const { container, health, resources } = base.template;
  const needed = release.find((one) => one.role === dependency?.role);
  const policy = { ...DEFAULT_UPDATE_POLICY, progressDeadlineMs: 90_000 };
  return {
    ...base,
    template: {
      ...base.template,
      container: { ...container, stopGraceMs: 3_000 },
      health: { ...health, probe: { kind: "http", port: 80, path: "/" }, startPeriodMs: 5_000 },
      resources: { ...resources, reservations: { ...resources.reservations, cpus } },
      ports:
        role.port === undefined
          ? []
          : [{ target: 80, published: { from: role.port, to: role.port }, protocol: "tcp", mode: "ingress" }],
    },
    update: { ...policy, ...(failureAction && { failureAction }) },
    rollback: policy,
    ...(failureAction === undefined && { automatic: ["order", "failureAction", "rollbackOrder"] }),
    ...(role.hasRoute && { ingress: [{ host: `${role.name}.test`, path: "/", port: 80, tls: "off" }] }),
    ...(needed &&
      dependency && {
        dependsOn: [
          { service: `${STACK}_${nameOf(needed)}`, condition: dependency.condition, required: true, restart: false },
        ],
      }),
  };
}

function nameOf({ role, ending }: Entry): string {
  return role.name + ending;
}
