// Changes the database of an index into that of a cluster on new hosts.

import type { RebuildView } from "#contract/cluster/backups.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import { prepareRebuild } from "#core/restore/rebuild/prepare.ts";
import { rebuildView } from "#core/restore/rebuild/view.ts";
import type { PairMemberStore } from "#ports/pair.ts";
import type { UnpackedBackup } from "#ports/restorer.ts";
import { commandContextFactory, type ContextSources } from "../base/command-context.ts";

export async function saveRebuild(
  sources: Omit<ContextSources, "hasDnsHook">,
  store: PairMemberStore,
  { manifest }: Pick<UnpackedBackup, "manifest">,
): Promise<RebuildView> {
  const { state, epochHistory } = await store.load();
  const context = commandContextFactory({ ...sources, hasDnsHook: false })();
  const { changes, events } = prepareRebuild(Date.parse(manifest.createdAt))(state, context);
  // The old standby is an old host too.
  await store.putPairRecord(undefined);
  const epoch = epochHistory.at(-1)?.epoch ?? 0;
  await store.commit({ epoch, atMs: context.nowMs, changes, preconditions: [], events, audit: [] });
  return rebuildView(stateAfter(state, changes), (atMs) => new Date(atMs).toISOString());
}
