// Collects and checks the facts about a host that is joining the cluster. If there are blocking problems, fails with
// one error that lists all of them.

import { DavitError } from "#core/base/errors.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { scriptArgv } from "../base/script.ts";
import { checkPreflight } from "../preflight/check-preflight.ts";
import { type HostFacts, parseFacts } from "../preflight/facts.ts";
import type { Finding, PreflightContext } from "../preflight/findings.ts";
import { PREFLIGHT_SCRIPT } from "../preflight/preflight-script.ts";
import { previousNodeIdOf, hasLeftovers } from "./leftovers.ts";

/** Runs the preflight script on the host. If `hasRoot` is false, returns the facts that are available without root. */
export async function gatherFacts(shell: HostCommands, hasRoot: boolean): Promise<HostFacts> {
  const result = await shell.exec(scriptArgv("davit-facts", PREFLIGHT_SCRIPT), {
    root: hasRoot,
    timeoutMs: 60_000,
  });
  return parseFacts(result.stdout);
}

export type PreflightInput = {
  readonly shell: HostCommands;
  readonly context: Omit<PreflightContext, "coordinatorTimeMs" | "clockUncertaintyMs">;
  /** The reasons why root access failed, such as a sudo error. They are reported together with the findings. */
  readonly rootAccessErrors: readonly DavitError[];
  readonly wallNowMs: () => number;
  /** Removes what davit left on a host that was a node before. The checks would mistake it for unrelated software. */
  readonly removeLeftovers: (facts: HostFacts) => Promise<void>;
};

export type PreflightResult = {
  readonly facts: HostFacts;
  readonly warnings: readonly Finding[];
  /** The previous node ID, if the host's files show that it was a node that has since been removed. */
  readonly previousNodeId: string | undefined;
};

/** Collects and checks the facts. Returns them with the warnings, or rejects with `preflight_failed`. */
export async function preflight(input: PreflightInput): Promise<PreflightResult> {
  const { shell, context, rootAccessErrors, removeLeftovers } = input;
  const firstReading = await gatherTimedFacts(input);
  const previousNodeId = previousNodeIdOf(firstReading.facts, context);
  const needsCleanup = rootAccessErrors.length === 0 && hasLeftovers(firstReading.facts, context);
  if (needsCleanup) await removeLeftovers(firstReading.facts);
  const { facts, ...clockFields } = needsCleanup ? await gatherTimedFacts(input) : firstReading;
  const findings = checkPreflight(facts, { ...context, ...clockFields });
  const blockers = findings.filter((finding) => finding.isBlocking);
  const details = [
    ...rootAccessErrors.map(({ kind, message, hint = "" }) => ({
      where: "root",
      message,
      hint,
      ...(kind && { kind }),
    })),
    ...blockers.map(({ isBlocking: _isBlocking, ...detail }) => detail),
  ];
  if (details.length === 0) return { facts, warnings: findings, previousNodeId };
  const countPrefix = details.length === 1 ? "" : `${details.length} problems: `;
  throw new DavitError(
    "preflight_failed",
    `${shell.target} cannot join: ${countPrefix}${details.map(({ message }) => message).join("; ")}`,
    {
      hint: details.length === 1 ? (details[0]?.hint ?? "") : "solve these problems, then run the same command again",
      details,
    },
  );
}

/**
 * Collects the facts. Also returns the coordinator's time halfway through the script, for comparison with the host's
 * clock.
 */
async function gatherTimedFacts({ shell, rootAccessErrors, wallNowMs }: PreflightInput): Promise<{
  readonly facts: HostFacts;
  readonly coordinatorTimeMs: number;
  readonly clockUncertaintyMs: number;
}> {
  const beforeMs = wallNowMs();
  const facts = await gatherFacts(shell, rootAccessErrors.length === 0);
  const afterMs = wallNowMs();
  return { facts, coordinatorTimeMs: (beforeMs + afterMs) / 2, clockUncertaintyMs: (afterMs - beforeMs) / 2 };
}
