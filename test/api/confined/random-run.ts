// Sends random requests of an admin and of two confined tokens to the real handlers, and checks confinement after each.
// All stacks of a run compete for one name, because unrelated requests would hardly ever meet. The checks read only
// records and responses, and share no code with the guard.

import { expect } from "vitest";
import type { DavitClient } from "#client/types.ts";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { DavitError } from "#core/base/errors.ts";
import { specOf } from "#core/facts/services/current-version.ts";
import { secretUses } from "#core/model/access/secret.ts";
import { listOf } from "#core/model/lists.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { copyState, RECORD_KINDS, type State } from "#core/model/world.ts";
import { restore } from "#test/core/restore/restored-world.ts";
import { deploy, type Serving } from "../serving.ts";
import { confinedTo, stack as stackWith } from "./set-up.ts";

/** The name of each stack's only service, and the value of its variable. No other token may get to read the word. */
export const MARKERS = { shop: "zebrafish", shop_a: "nightingale", blog: "porcupine" } as const;
export type Stack = keyof typeof MARKERS;
export type Caller = "admin" | "shop" | "shop_a";
export type Contested = { readonly kind: "volume" | "secret" | "network"; readonly name: string };
export type Use = "declares" | "refers" | "none";

const TOKEN_COMMAND = "written-by-token";

export function serviceOf(stack: Stack): { readonly ref: string } {
  return { ref: `${stack}_${MARKERS[stack]}` };
}

export class RandomRun {
  readonly object: Contested;
  readonly #serving: Serving;
  readonly #clients = new Map<Caller, DavitClient>();
  /** "stack value" for each value of the secret that a stack has ever had. */
  readonly #knownValues = new Set<string>();
  readonly #history: string[] = [];
  #backup: State | undefined;

  /** Puts the cluster back to the state `empty`. Runs share a server, because starting one takes longer than a run. */
  constructor(serving: Serving, empty: State, object: Contested) {
    this.object = object;
    this.#serving = serving;
    this.#clients.set("admin", serving.client);
    serving.backend.pruneEvents(serving.backend.history.at(-2)?.seq ?? 0);
    this.#load(empty);
  }

  get state(): State {
    return this.#serving.backend.model.state;
  }

  /** Sends a request that concerns `stack`, and checks its response and its effects. Returns whether it succeeded. */
  async send(
    caller: Caller,
    stack: Stack,
    what: string,
    act: (client: DavitClient) => Promise<unknown>,
  ): Promise<boolean> {
    const client = await this.clientOf(caller);
    const before = copyState(this.state);
    const known = this.#exposures(before);
    for (const { spec } of before.serviceVersion.values())
      for (const value of valuesOf(spec)) this.#knownValues.add(value);
    const result = await act(client).catch((error: unknown) =>
      error instanceof DavitError ? error : Promise.reject(error),
    );
    const error = result instanceof DavitError ? result.message : undefined;
    this.#history.push(`${caller}: ${what} (${stack}): ${error ?? "ok"}`);
    const faults = [
      ...this.#serving.errors,
      ...this.#exposures(this.state).filter((one) => !known.includes(one)),
      ...this.#inheritedData(before),
    ];
    if (caller !== "admin") {
      // An error may repeat the name that the request itself has sent.
      const hidden = Object.entries(MARKERS).flatMap(([owner, marker]) =>
        owner === caller || (owner === stack && error !== undefined) ? [] : marker,
      );
      const text = JSON.stringify([result, error]);
      faults.push(
        ...[...hidden, "10.0.0."].flatMap((word) => (text.includes(word) ? `the token reads ${word}: ${text}` : [])),
      );
      if (foreignRecords(before, caller) !== foreignRecords(this.state, caller))
        faults.push("the token has changed a foreign record");
    }
    expect(faults, [JSON.stringify(this.object), ...this.#history].join("\n")).toEqual([]);
    return error === undefined;
  }

  /** A token is created at its first use, because the token of `shop_a` keeps `shop` from the names that fit both. */
  async clientOf(caller: Caller): Promise<DavitClient> {
    const client = this.#clients.get(caller) ?? (await confinedTo(this.#serving, caller)).ci;
    this.#clients.set(caller, client);
    return client;
  }

  deploy(caller: Caller, stack: Stack, use: Use): Promise<boolean> {
    return this.send(caller, stack, `deploy, ${use}`, (client) => deploy(client, this.#specOf(caller, stack, use)));
  }

  newValue(): string {
    return btoa(`value ${this.#history.length}`);
  }

  async grant(stack: Stack, isGranted: boolean): Promise<void> {
    if (this.#isGranted(this.state, stack) === isGranted) return;
    const grants = [`${this.object.kind}=${this.object.name}`];
    await this.#serving.client("PATCH /v1/grants/{name}", {
      name: stack,
      body: isGranted ? { add: grants } : { remove: grants },
    });
    this.#history.push(`${stack} ${isGranted ? "gets" : "loses"} the grant`);
  }

  /** Lets the rollouts finish. The clock jumps, because planning for every moment would take most of the test's time. */
  settle(): void {
    const { backend } = this.#serving;
    for (let round = 0; round < 6; round++) {
      backend.model.nowMs += 5_000;
      backend.run(1);
    }
    // The modelled nodes do not report that they have deleted data.
    backend.model.state.volumeDeletion.clear();
    this.#history.push("time passes");
  }

  /** The first call makes a backup of the coordinator, and each further call restores it. The tokens stay. */
  backUpOrRestore(): void {
    const { backend } = this.#serving;
    this.settle();
    this.#history.push(this.#backup === undefined ? "backup" : "restore");
    if (this.#backup === undefined) {
      this.#backup = copyState(this.state);
      return;
    }
    this.#load(restore(backend.model, { ...this.#backup, userToken: this.state.userToken }).world.state);
  }

  #load(state: State): void {
    const { backend } = this.#serving;
    for (const kind of RECORD_KINDS) {
      const records = backend.model.state[kind] as Map<string, unknown>;
      records.clear();
      for (const [id, record] of state[kind]) records.set(id, record);
    }
    backend.notifyChange();
  }

  #specOf(caller: Caller, stack: Stack, use: Use): StackSpec {
    const { kind, name } = this.object;
    const service = {
      image: "web:v1",
      command: [caller === "admin" ? "serve" : TOKEN_COMMAND],
      environment: { MARKER: MARKERS[stack] },
      ...(use !== "none" && { [`${kind}s`]: [kind === "volume" ? "it:/it" : "it"] }),
    };
    const declared =
      use === "none" ? {} : { [`${kind}s`]: { it: { name, external: use === "refers" || kind === "secret" } } };
    const spec = stackWith({}, { services: { [MARKERS[stack]]: service }, ...declared }, stack);
    return kind === "secret" && use === "declares" ? { ...spec, secrets: [{ name, data: this.newValue() }] } : spec;
  }

  #isGranted(state: State, stack: string): boolean {
    const grant = `${this.object.kind}=${this.object.name}`;
    return listOf(state, "stackGrants").some((entry) => entry.stack === stack && entry.grants.includes(grant));
  }

  /** Describes what the services that a token has written reach without a grant. */
  #exposures(state: State): readonly string[] {
    const { kind, name } = this.object;
    const specs = [...state.service.values()].map((service) => specOf(state, service));
    const users = specs.filter(({ template }) => JSON.stringify(template).includes(`"${kind}":"${name}"`));
    const record = [...state[kind].values()].find((one) => one.name === name);
    return specs
      .filter((spec) => JSON.stringify(spec).includes(TOKEN_COMMAND))
      .flatMap((spec) => {
        const { stack = "", template } = spec;
        const found = template.container.mounts.flatMap((mount) =>
          mount.kind === "bind" ? `${stack} has a folder of its node` : [],
        );
        const [isOwner, hasPrefix] = [record?.stack === stack, name.startsWith(`${stack}_`)];
        if (record === undefined || !users.includes(spec) || this.#isGranted(state, stack) || (isOwner && hasPrefix))
          return found;
        // Whoever starts to use such an object cannot tell from its name and its owner that the token has it too.
        const isMisleading = isOwner || (hasPrefix && kind !== "network");
        return [
          ...found,
          ...(isOwner ? [] : [`${stack} has somebody else's ${name}`]),
          ...(isMisleading ? users : []).flatMap((user) =>
            user === spec ? [] : `${stack} shares it with ${user.name}`,
          ),
          ...valuesOf(spec).filter((value) => !this.#knownValues.has(value)),
        ];
      });
  }

  #inheritedData(before: State): readonly string[] {
    const left = listOf(before, "removedVolume").filter(({ stack }) => this.#clients.has(stack as Caller));
    return [...this.state.volume.values()]
      .filter(({ id, external }) => !external && !before.volume.has(id))
      .filter(({ name, stack }) => left.some((data) => data.name === name && data.stack !== stack))
      .map(({ stack }) => `${stack} starts with the data of a confined stack`);
  }
}

function valuesOf({ stack, template }: ServiceSpec): readonly string[] {
  return secretUses(template.container).map(({ value }) => `${stack} has the value ${value}`);
}

/** An external network is nobody's: the last stack that leaves it removes its record. */
function foreignRecords(state: State, own: string): string {
  const networks = [...state.network.values()].filter(({ external }) => !external);
  const specs = [...state.serviceVersion.values()].map(({ spec }) => spec);
  const records = [
    ...state.service.values(),
    ...specs,
    ...state.volume.values(),
    ...state.secret.values(),
    ...networks,
  ];
  return JSON.stringify([
    records.filter(({ stack }) => stack !== own),
    listOf(state, "stackGrants"),
    [...state.node.values()],
  ]);
}
