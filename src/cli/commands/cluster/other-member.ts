// Prevents `davit restore` from replacing the data of one member of a pair while the other member runs. A pair is a
// primary coordinator and its standby.

import type { StandbyView } from "#contract/cluster/standby.ts";
import { DavitError } from "#core/base/errors.ts";

/** `view` is the pair's status from this machine's coordinator, or undefined if that coordinator does not answer. */
export function throwIfOtherMemberRuns(view: StandbyView | undefined): void {
  if (view === undefined || view.state === "none") return;
  const kind = view.problem?.kind;
  const isRunning =
    view.state === "waiting"
      ? kind === "primary_unreachable"
      : kind !== "standby_unreachable" && kind !== "standby_has_no_data";
  if (!isRunning) return;
  throw new DavitError(
    "conflict",
    "cannot restore: this machine is one of a primary and a standby, and the other one would go on as a second coordinator",
    { hint: "on the primary, run `davit standby rm NODE`, then restore there. `davit standby ls` shows the roles" },
  );
}
