// Defines `davit recovery-key`, which prints the key that decrypts the coordinator's state backups on the nodes, and
// lists the age of each backup.

import { buildCommand } from "@stricli/core";
import type { RecoveryView } from "../../contract/system.ts";
import { type CliContext, JSON_FLAG, printInfo, printResult, printJson } from "../context.ts";
import { renderTable } from "../render/table.ts";
import { formatAge, formatBytes } from "../render/units.ts";

export const recoveryKey = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: {
    brief: "print the key that opens the copies of the coordinator's state on the nodes",
    fullDescription:
      "The coordinator sends encrypted copies of its state to all nodes. This key opens them, also when the coordinator is lost: davit up --restore-from user@node. Keep it outside of the cluster. Whoever has it and root on one node controls the cluster. Only the key goes to standard output; the copies are listed on standard error.",
  },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const recovery = await (await this.client())("GET /v1/recovery");
    if (json) return printJson(this, recovery);
    printResult(this, recovery.key);
    if (recovery.copies.length > 0) printInfo(this, renderStateBackups(recovery, this.nowMs()));
  },
});

function renderStateBackups({ copies }: RecoveryView, nowMs: number): string {
  const rows = copies.map(({ node, at, sizeBytes = 0, problem = "" }) =>
    at === undefined
      ? [node, "-", "-", problem || "not sent yet"]
      : [node, `${formatAge(at, nowMs)} ago`, formatBytes(sizeBytes), problem],
  );
  return renderTable(["NODE", "COPY", "SIZE", "PROBLEM"], rows);
}
