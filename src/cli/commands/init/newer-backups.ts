// Names the backups from before updates that are newer than the data with which a rebuild has brought a stack back.

import type { StackSnapshotView } from "#contract/services/stack-restores.ts";
import { reasonOf } from "#core/base/errors.ts";
import { formatUtcMinute } from "#core/base/format-time.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { toSingleLine } from "../../base/sanitize.ts";

export async function printNewerBackups(
  context: CliContext,
  stacks: readonly string[],
  contextName: string,
): Promise<void> {
  const client = await context.client();
  // The coordinator answers requests that wait together with one listing.
  const lists = await Promise.allSettled(stacks.map((name) => client("GET /v1/stacks/{name}/snapshots", { name })));
  for (const [at, stack] of stacks.entries()) {
    const list = lists[at];
    const text = list?.status === "fulfilled" ? describeNewerBackup(stack, list.value, contextName) : undefined;
    if (text !== undefined) printResult(context, text);
    if (list?.status === "rejected")
      printInfo(context, toSingleLine(`warning: cannot look for a newer backup of ${stack}: ${reasonOf(list.reason)}`));
  }
}

function describeNewerBackup(
  stack: string,
  snapshots: readonly StackSnapshotView[],
  contextName: string,
): string | undefined {
  const [newest, restored] = [snapshots.at(-1), snapshots.findLast(({ isBeforeUpdate }) => isBeforeUpdate !== true)];
  if (newest?.isBeforeUpdate !== true) return undefined;
  const code =
    newest.deployment === restored?.deployment ? "" : " A later deployment has written it, so deploy that code first.";
  return `${stack} has a newer backup, from before its update of ${formatUtcMinute(Date.parse(newest.at))}.${code} To restore it: \`davit --context ${contextName} stack restore ${stack} --snapshot ${newest.id}\``;
}
