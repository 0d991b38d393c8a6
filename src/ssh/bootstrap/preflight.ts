// Join step: collects the facts about a host and checks them. If there are blocking problems, fails with one error that
// lists all of them.

import { DavitError } from "../../core/model/errors.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { type HostFacts, parseFacts } from "./facts.ts";
import type { Finding, PreflightContext } from "./findings.ts";
import { checkPreflight } from "./check-preflight.ts";
import { formerIdOf, hasLeftovers } from "./leftovers.ts";
import { PREFLIGHT_SCRIPT } from "./preflight-script.ts";
import { scriptArgv } from "../script.ts";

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
  readonly context: Omit<PreflightContext, "wallMs" | "wallErrorMs">;
  /** The reasons why root access failed, such as a sudo error. They are reported together with the findings. */
  readonly rootErrors: readonly DavitError[];
  readonly wallNowMs: () => number;
  /** Removes the leftovers of an earlier membership, so that the checks do not mistake them for unrelated software. */
  readonly cleanUp: (facts: HostFacts) => Promise<void>;
};

export type PreflightResult = {
  readonly facts: HostFacts;
  readonly warnings: readonly Finding[];
  /** The previous node ID, if the host's files show that it was a node that has since been removed. */
  readonly formerId: string | undefined;
};

/** Collects and checks the facts. Returns them with the warnings, or rejects with `preflight_failed`. */
export async function preflight(input: PreflightInput): Promise<PreflightResult> {
  const { shell, context, rootErrors, cleanUp } = input;
  const firstReading = await gatherTimedFacts(input);
  const formerId = formerIdOf(firstReading.facts, context);
  const needsCleanup = rootErrors.length === 0 && hasLeftovers(firstReading.facts, context);
  if (needsCleanup) await cleanUp(firstReading.facts);
  const { facts, ...clockFields } = needsCleanup ? await gatherTimedFacts(input) : firstReading;
  const findings = checkPreflight(facts, { ...context, ...clockFields });
  const blockers = findings.filter((finding) => finding.isBlocking);
  const details = [
    ...rootErrors.map(({ kind, message, hint = "" }) => ({ where: "root", message, hint, ...(kind && { kind }) })),
    ...blockers.map(({ isBlocking: _isBlocking, ...detail }) => detail),
  ];
  if (details.length === 0) return { facts, warnings: findings, formerId };
  const count = details.length === 1 ? "" : `${details.length} problems: `;
  throw new DavitError(
    "preflight_failed",
    `${shell.target} cannot join: ${count}${details.map(({ message }) => message).join("; ")}`,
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
async function gatherTimedFacts({
  shell,
  rootErrors,
  wallNowMs,
}: PreflightInput): Promise<{ readonly facts: HostFacts; readonly wallMs: number; readonly wallErrorMs: number }> {
  const beforeMs = wallNowMs();
  const facts = await gatherFacts(shell, rootErrors.length === 0);
  const afterMs = wallNowMs();
  return { facts, wallMs: (beforeMs + afterMs) / 2, wallErrorMs: (afterMs - beforeMs) / 2 };
}
