// Remembers the rollbacks and aborts that the user has commanded. S11 takes the rejected versions from this list, not
// from what the coordinator has recorded about them.

import type { Service } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";

type Rollback = { readonly serviceId: string; readonly index: number; readonly from: number; readonly to: number };

export class UserRollbacks {
  #rollbacks: Rollback[] = [];

  /** Takes a service before and after a command of the user. */
  noteCommand({ version: from }: Pick<Service, "version">, { id, index, version: to, isRollback }: Service): void {
    if (isRollback && from !== to) this.#rollbacks.push({ serviceId: id, index, from, to });
  }

  /** Takes a service whose version is wanted: a new one, one that returns, or one that a failed rollback had left. */
  noteChoice({ id, index, version }: Service): void {
    this.#rollbacks.push({ serviceId: id, index, from: version, to: version });
  }

  /** Forgets the commands that a coordinator had not saved when it crashed. */
  forgetUnsaved(state: State): void {
    this.#rollbacks = this.#rollbacks.filter(
      ({ serviceId, index }) => index <= (state.service.get(serviceId)?.index ?? 0),
    );
  }

  /** Whether the user has left this version or gone back past it, and has not returned to it since. */
  hasRejected(id: string, version: number): boolean {
    const last = this.#rollbacks.findLast(
      ({ serviceId, from, to }) =>
        serviceId === id && (version === from || version === to || (to < version && version < from)),
    );
    return last !== undefined && last.to !== version;
  }
}
