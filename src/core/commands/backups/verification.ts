// Judges and records the result of a trial restore. A program that needs the network never starts in a trial, so a
// failed start counts only for a service that has started in an earlier one. Pure.

import { putBackupRecord } from "../../backups/ownership.ts";
import { backupRecordOf } from "../../backups/volume-backups.ts";
import type { VolumeId } from "../../base/ids.ts";
import { QUOTE_OUTPUT } from "../../facts/services/quoted-output.ts";
import { stateAfter } from "../../model/draft-state.ts";
import type { TrialService } from "../../model/volumes/verification.ts";
import type { State } from "../../model/world.ts";
import type { TrialStart, VerifyOptions, VerifyResult } from "../../protocol/verify-calls.ts";
import type { Update } from "../base/command.ts";
import { type FinishedRun, recordRunFailure, saveWithEvent, withoutRun } from "./backup-results.ts";

/** The output goes into an event and a notification. */
const MAX_OUTPUT = { lines: 10, chars: 1_000 };

export type CompletedVerification = FinishedRun & VerifyResult;
type FailedStart = Extract<TrialStart, { kind: "failed" }>;

export function verifyOptionsOf(state: State, id: VolumeId): VerifyOptions {
  return { startedBefore: expectedStartsOf(state, id).map(({ service }) => service) };
}

export function recordVerification(completed: CompletedVerification): Update {
  const { id, runId, nowMs, files, bytes, starts = [] } = completed;
  return (state) => {
    const expected = expectedStartsOf(state, id);
    const failed = starts.filter((start) => start.kind === "failed").find((start) => findIn(expected, start));
    if (failed !== undefined) return recordFailedStart(completed, failed)(state);
    const started = starts
      .filter(({ kind }) => kind === "started")
      .map(({ service, templateHash }) => ({ service, templateHash }));
    const expectedStarts = [...expected.filter((earlier) => !findIn(started, earlier)), ...started];
    const lastVerification = {
      atMs: nowMs,
      files,
      bytes,
      ...(started.length > 0 && { startedServices: started.map(({ service }) => service) }),
      ...(expectedStarts.length > 0 && { expectedStarts }),
    };
    const record = { ...withoutRun(backupRecordOf(state, id), runId, "verify"), lastVerification };
    const snapshot = backupRecordOf(state, id).run?.snapshot ?? record.lastBackup?.lastConsistent?.snapshot;
    const message = (name: string): string =>
      `${snapshot === undefined ? "the newest backup" : `backup ${snapshot}`} of volume ${name} can be restored: ${files} files restored; ${describeStarts(completed)}`;
    return saveWithEvent(state, record, "volume.backup_verified", message);
  };
}

function expectedStartsOf(state: State, id: VolumeId): readonly TrialService[] {
  const { expectedStarts = [] } = backupRecordOf(state, id).lastVerification ?? {};
  return expectedStarts.filter(({ service }) => state.service.values().some(({ name }) => name === service));
}

function findIn(services: readonly TrialService[], { service }: TrialService): TrialService | undefined {
  return services.find((other) => other.service === service);
}

/** A changed service may need the network from now on. So it fails only one trial, which tells its owner. */
function recordFailedStart(run: FinishedRun, failed: FailedStart): Update {
  return (state) => {
    const record = backupRecordOf(state, run.id);
    const { lastVerification } = record;
    const expected = expectedStartsOf(state, run.id);
    if (lastVerification === undefined || findIn(expected, failed)?.templateHash === failed.templateHash)
      return recordRunFailure(run, describeFailure(failed, "It did in an earlier trial"), true)(state);
    const expectedStarts = expected.filter(({ service }) => service !== failed.service);
    const change = putBackupRecord({ ...record, lastVerification: { ...lastVerification, expectedStarts } });
    const advice =
      "An earlier version did. If this one needs the network, which a trial lacks, verify again: the files alone then count";
    return recordRunFailure(run, describeFailure(failed, advice), true)(stateAfter(state, [change]));
  };
}

function describeFailure({ service, reason, lastOutput }: FailedStart, history: string): string {
  const lines = lastOutput.split("\n").slice(-MAX_OUTPUT.lines).join("\n  ").slice(-MAX_OUTPUT.chars);
  const output = lines === "" ? "" : `. Its last output:\n  ${lines}`;
  return QUOTE_OUTPUT.trial(`${reason}. ${history}${output}`, service);
}

function describeStarts({ files, starts }: VerifyResult): string {
  if (files === 0) return "no program was tried, because the backup is empty";
  if (starts === undefined) return "no program was tried, because the node's agent is too old: run `davit upgrade`";
  if (starts.length === 0) return "no program was tried, because no running service writes to the volume";
  return starts.map(describeStart).join("; ");
}

function describeStart(start: TrialStart): string {
  switch (start.kind) {
    case "started":
      return `${start.service} started on them`;
    case "skipped":
      return `a start of ${start.service} is not shown, because ${start.reason}`;
    case "failed":
      return `${start.service} did not start on them (${start.reason}): it needs the network or another volume, which a trial lacks, or the files are damaged`;
  }
}
