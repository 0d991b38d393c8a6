// Describes the state of a pair as the API returns it. Pure.

import { optionalField } from "../../../api/view-helpers.ts";
import type { StandbyView } from "../../../contract/standby.ts";
import type { NodeId } from "../../../core/model/ids.ts";
import type { State } from "../../../core/model/world.ts";
import type { PairStatus } from "../../../core/pair/status.ts";

export function standbyView(status: PairStatus, { node: nodes }: Pick<State, "node">): StandbyView {
  const { role, row, isPaired, isProtected, problem } = status;
  const nameOf = (id: NodeId): string => nodes.get(id)?.name ?? id;
  const named = <Key extends string>(key: Key, id: NodeId | undefined) => optionalField(key, id && nameOf(id));
  const stateOfPrimary = isProtected ? "protected" : "unprotected";
  return {
    state: role === "single" ? "none" : role === "primary" ? stateOfPrimary : "waiting",
    isPaired,
    ...named("primary", row?.primary),
    ...named("standby", row?.standby),
    ...named("witness", status.witness),
    ...named("answeredBy", status.self),
    ...optionalField("term", row?.term),
    ...optionalField("problem", problem),
    unreachedByStandby: status.unreachedByStandby.map(nameOf).sort(),
  };
}
