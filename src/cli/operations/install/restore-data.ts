// Replaces the coordinator's data with a backup, after showing what that changes. `davit restore` and `davit takeover`
// both use it.

import type { RestorePreview, RestoreRequest, UnpackedBackup } from "#ports/restorer.ts";
import { Consent } from "../../base/consent.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

/** Shows a preview, and restores the data if the user agrees. */
export async function restoreData(context: CliContext, request: RestoreRequest, yes: boolean): Promise<void> {
  const preparedRestore = await (await context.restorer()).prepare(request);
  try {
    printResult(context, renderPreview(preparedRestore.preview, request.backup, tableWidth(context)));
    await new Consent(context, { yes }).approve("Use this state?");
  } catch (error) {
    await preparedRestore.discard();
    throw error;
  }
  const oldDataPath = await preparedRestore.finish();
  if (oldDataPath !== undefined) printInfo(context, `the data that was there before is in ${oldDataPath}`);
}

function renderPreview(
  { clusterId, revision, nodes, notes }: RestorePreview,
  backup: UnpackedBackup | undefined,
  width: number | undefined,
): string {
  const source = backup === undefined ? "present state" : `state of ${backup.manifest.createdAt}`;
  const rows = nodes.map(({ name, host, taskCount, problem }) => [
    name,
    host,
    taskCount === undefined ? `no answer: ${problem}` : taskCount === 1 ? "1 task" : `${taskCount} tasks`,
  ]);
  const nodesWithNewerBackup = nodes
    .filter(({ newerBackupName: newerBackup }) => newerBackup !== undefined)
    .map(({ name }) => name);
  return [
    `${source}, revision ${revision}, cluster ${clusterId}`,
    ...(rows.length === 0 ? ["it has no nodes"] : [renderTable(["NODE", "ADDRESS", "RUNS"], rows, width)]),
    ...notes,
    ...(nodesWithNewerBackup.length === 0
      ? []
      : [
          `newer copies of the state are on ${nodesWithNewerBackup.join(", ")}. To use one, run \`davit restore --from user@node\``,
        ]),
  ].join("\n");
}
