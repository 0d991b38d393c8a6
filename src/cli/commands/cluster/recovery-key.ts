// Defines `davit recovery-key`, which prints the key that decrypts the coordinator's state backups on the nodes, and
// lists the age of each backup.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import type { RecoveryView } from "#contract/cluster/system.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

export const recoveryKey = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: {
    brief: "print the key that decrypts the coordinator's state backups on the nodes",
    fullDescription:
      "The coordinator sends encrypted backups of its state to all nodes. This key decrypts them, even if the coordinator is lost: davit up --restore-from user@node. It also opens the backups of volumes in a new cluster. Keep it outside of the cluster. Anyone with this key and root access to one node controls the cluster. Only the key goes to standard output; the backups are listed on standard error.",
  },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const recovery = await (await this.client())("GET /v1/recovery");
    if (json) return printJson(this, recovery);
    printResult(this, recovery.key);
    if (recovery.copies.length > 0)
      printInfo(
        this,
        `It opens these copies of the coordinator's state:\n${renderStateBackups(recovery, this.nowMs(), tableWidth(this))}`,
      );
  },
});

/** Renders the table of state backups, which the API calls `copies`. */
function renderStateBackups({ copies: backups }: RecoveryView, nowMs: number, width?: number): string {
  const rows = backups.map(({ node, at, sizeBytes = 0, problem = "" }) =>
    at === undefined
      ? [node, "-", "-", problem || "not sent yet"]
      : [node, `${formatAge(at, nowMs)} ago`, formatBytes(sizeBytes), problem],
  );
  return renderTable(["NODE", "COPY", "SIZE", "PROBLEM"], rows, width);
}
