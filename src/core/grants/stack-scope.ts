// Decides which services, volumes, networks, secrets, configs, images and host names are a stack's own. An existing
// object belongs to the stack in its record. A new object belongs to the stack whose name is the prefix of the object's
// name. A volume, network or secret without that prefix is never the stack's own. A confined token may use only a
// stack's own objects, unless an admin has given the stack a grant (a permission) for another object. Pure.

import { itemsMissingAfterRestore } from "../facts/cluster/missing-items.ts";
import { listOf } from "../model/lists.ts";
import { namedConfigsOf } from "../model/services/named-config.ts";
import { withoutOneOffSuffix } from "../model/services/one-off-name.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import { PASSWORD_SECRET } from "../model/volumes/volume-backup.ts";
import type { State } from "../model/world.ts";
import { ImageScope } from "./image-scope.ts";
import { isOthers, type OwnedKind, type Owner, ownerTable } from "./owners.ts";
import { PortScope } from "./port-scope.ts";
import { reservedForOthers } from "./reserved-after-restore.ts";
import { RouteScope } from "./route-scope.ts";

export class StackScope {
  readonly stack: string;
  readonly grants: readonly string[];
  readonly images: ImageScope;
  readonly routes: RouteScope;
  readonly ports: PortScope;
  readonly #state: State;
  readonly #owners = new Map<OwnedKind, (name: string) => Owner>();
  /** The other stacks and patterns that start with this stack's prefix, such as `shop_a` for the stack `shop`. */
  readonly #longerStacks: readonly string[];

  /** `state` is the state before the change that is checked, so the change cannot claim an object for the stack. */
  constructor(state: State, stack: string) {
    this.stack = stack;
    this.grants = grantsOf(state, stack);
    const reserved = reservedForOthers(state, stack);
    this.images = new ImageScope(state, stack);
    this.routes = new RouteScope(state, stack, reserved.hosts);
    this.ports = new PortScope(state, stack, reserved.ports);
    this.#state = state;
    this.#longerStacks = knownStacks(state).filter((other) => other.startsWith(`${stack}_`));
  }

  ownerOf(kind: OwnedKind, name: string): Owner {
    const table = this.#owners.get(kind) ?? ownerTable(this.#state, this.stack, kind);
    this.#owners.set(kind, table);
    return table(name);
  }

  /** Whether the stack may use or create an object of this name without a grant. */
  owns(kind: OwnedKind, name: string): boolean {
    if (kind === "secret" && name === PASSWORD_SECRET) return false;
    const hasPrefix = name.startsWith(`${this.stack}_`);
    // The stack may have created the object under a grant. It needs that grant for as long as it uses the name.
    if (!hasPrefix && kind !== "service" && kind !== "config") return false;
    const owner = this.ownerOf(kind, name);
    if (owner === "stack") return true;
    if (isOthers(owner)) return false;
    // The temporary service of `davit run` is named after the service that it copies.
    if (kind === "service" && this.ownerOf(kind, withoutOneOffSuffix(name)) === "stack") return true;
    return owner === "free" && hasPrefix && !this.#longerStacks.some((pattern) => fitsStack(name, pattern));
  }

  /** Whether a restore has found or created this volume, and no stack has been deployed with it since. */
  isUnclaimedVolume(name: string): boolean {
    return [...this.#state.volume.values()].some((volume) => volume.name === name && volume.isUnclaimed === true);
  }

  /** Whether a removed volume of this name, or of one of its replicas, has left driver settings on a node. */
  hasLeftoverDriver(name: string): boolean {
    return listOf(this.#state, "removedVolume").some(
      (left) => left.hasDriverSettings === true && [left.name, left.name.replace(/\.\d+$/, "")].includes(name),
    );
  }
}

/** Whether the name starts with a stack that the pattern covers, and an underscore. */
function fitsStack(name: string, pattern: string): boolean {
  if (!pattern.endsWith("*")) return name.startsWith(`${pattern}_`);
  return name.startsWith(pattern.slice(0, -1)) && name.includes("_", pattern.length - 1);
}

/** Whether only one stack can have an object of this name. `shop_a_data` fits both `shop` and `shop_a`. */
export function fitsOneStack(name: string): boolean {
  return name.split("_").length <= 2;
}

export function grantsOf(state: State, stack: string): readonly string[] {
  return listOf(state, "stackGrants").flatMap((entry) => (matchesStack(entry.stack, stack) ? entry.grants : []));
}

/** Returns the names and patterns of the stacks that have an object or a token, or that a restore has found missing. */
function knownStacks(state: State): readonly string[] {
  const records = [state.service, state.volume, state.network, state.secret].flatMap(
    (byId): readonly { readonly stack?: string }[] => [...byId.values()],
  );
  const tokens = [...state.userToken.values()].filter(({ revokedAtMs }) => revokedAtMs === undefined);
  const items = [...records, ...tokens, ...namedConfigsOf(state), ...itemsMissingAfterRestore(state)];
  return [...new Set(items.flatMap(({ stack }) => stack ?? []))];
}
