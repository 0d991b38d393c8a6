// Builds the API's view of the primary coordinator and its standby. Pure.

import { optionalField } from "../../../api/view-helpers.ts";
import type { StandbyView } from "../../../contract/standby.ts";
import type { NodeId } from "../../../core/model/ids.ts";
import type { State } from "../../../core/model/world.ts";
import type { PairStatus } from "../../../core/pair/status.ts";

export function standbyView(status: PairStatus, { node: nodes }: Pick<State, "node">): StandbyView {
  const { role, pairRecord, isPaired, isProtected, problem } = status;
  const nameOf = (id: NodeId): string => nodes.get(id)?.name ?? id;
  const nodeNameField = <Key extends string>(key: Key, id: NodeId | undefined) => optionalField(key, id && nameOf(id));
  const stateOfPrimary = isProtected ? "protected" : "unprotected";
  return {
    state: role === "single" ? "none" : role === "primary" ? stateOfPrimary : "waiting",
    isPaired,
    ...nodeNameField("primary", pairRecord?.primary),
    ...nodeNameField("standby", pairRecord?.standby),
    ...nodeNameField("witness", status.witness),
    ...nodeNameField("answeredBy", status.self),
    ...optionalField("term", pairRecord?.term),
    ...optionalField("problem", problem),
    unreachedByStandby: status.unreachedByStandby.map(nameOf).sort(),
  };
}
