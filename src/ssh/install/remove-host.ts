// Uninstalls davit from a host. Uses the cluster's SSH key to start the systemd unit that removes davit, and reports
// the unit's output. The unit was installed when the host joined the cluster.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { type StepProgress, createStepRunner } from "../base/steps.ts";
import {
  REMOVAL_FAILURE_LINE,
  REMOVAL_SUCCESS_LINE,
  REMOVED_VOLUMES_PREFIX,
  type RemovalMode,
} from "../host-files/removal.ts";

export type UninstallInput = {
  /** A shell of the user `davit`, such as the one from NodeLinks. */
  readonly shell: HostCommands;
  readonly mode: RemovalMode;
  /** A clock for durations, in milliseconds. */
  readonly nowMs: () => number;
  readonly report: (progress: StepProgress) => void;
};

/**
 * Timeout for the removal. Containers are stopped in parallel with a ten-second grace period, but Docker can be slow if
 * there are many.
 */
const REMOVAL_TIMEOUT_MS = 180_000;

/**
 * Resolves when davit is completely uninstalled, with the names of the deleted volumes. Volumes are deleted only if
 * `mode` requests it, and Docker is always kept. Rejects with `bootstrap_failed`.
 */
export async function uninstallFromHost(input: UninstallInput): Promise<readonly string[]> {
  const { shell, mode } = input;
  return await createStepRunner(input.report, input.nowMs).run(
    "remove",
    `uninstall davit from ${shell.target}`,
    async () => {
      // ssh-command.sh handles this request.
      const result = await shell.exec(["davit", "remove", mode], { timeoutMs: REMOVAL_TIMEOUT_MS });
      const outputLines = result.stdout.trim().split("\n");
      if (result.exitCode === 0 && outputLines.includes(REMOVAL_SUCCESS_LINE)) {
        const volumes =
          outputLines.find((line) => line.startsWith(REMOVED_VOLUMES_PREFIX))?.slice(REMOVED_VOLUMES_PREFIX.length) ??
          "";
        return {
          value: volumes.split(" ").filter((name) => name !== ""),
          message: outputLines.filter((line) => line !== REMOVAL_SUCCESS_LINE).join("; "),
        };
      }
      const reasons = [...outputLines, ...result.stderr.trim().split("\n")].filter(
        (line) => line !== "" && line !== REMOVAL_FAILURE_LINE,
      );
      throw new DavitError(
        "bootstrap_failed",
        `cannot uninstall davit from ${shell.target}: ${reasons.at(-1) ?? "there is no error message"}`,
        {
          hint: "solve the problem and run the same command again. With --force, davit removes the node and leaves the host as it is",
          details: reasons.map((message) => ({ message })),
        },
      );
    },
  );
}
