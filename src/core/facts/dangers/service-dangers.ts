// Finds the dangers that any command can have which creates, changes or removes services. Pure.

import type { Danger } from "../../base/errors.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { Change } from "../../model/records.ts";
import type { State } from "../../model/world.ts";
import { copiedFolderDangers } from "./copied-folders.ts";
import { databasePortDangers } from "./database-ports.ts";
import { nameDangers } from "./shared-names.ts";

export function serviceDangers(before: State, changes: readonly Change[]): readonly Danger[] {
  const changesSpec = (change: Change): boolean => {
    if (change.kind !== "service") return false;
    if (change.op === "delete") return true;
    const { id, version, leaving } = change.record;
    const old = before.service.get(id);
    return old?.version !== version || (old.leaving === undefined) !== (leaving === undefined);
  };
  if (!changes.some(changesSpec)) return [];
  const after = stateAfter(before, changes);
  return [...nameDangers(before, after), ...databasePortDangers(before, after), ...copiedFolderDangers(before, after)];
}
