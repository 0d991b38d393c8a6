// Defines the stored state of notifications, and advances it by one observation of the cluster's problems. Reports that
// become due at about the same time share one message. Also decides whether the coordinator may ping. Pure.

import type { ControllerStatus } from "../../contract/controllers.ts";
import type { NotificationChannel } from "../model/notification-channel.ts";
import { dueReports, markReported } from "./due-reports.ts";
import { composeMessage, type Envelope } from "./message.ts";
import { enqueue, expire, type Outbox } from "./outbox.ts";
import { MINUTE_MS, type Observation, type TrackedProblem, trackProblems } from "./tracked-problems.ts";

/** How long a due report waits for others. */
const GATHER_MS = 15_000;
/** The shortest time between two messages, however many problems there are. */
const MIN_MESSAGE_INTERVAL_MS = MINUTE_MS;

export type NotificationState = {
  /** The time of the last observation. This clock advances only while the coordinator runs. */
  readonly nowMs: number;
  readonly tracked: readonly TrackedProblem[];
  /** Since when reports are due. */
  readonly dueSinceMs?: number | undefined;
  readonly lastMessageMs?: number | undefined;
  readonly outbox: Outbox;
};

export const EMPTY_NOTIFICATION_STATE: NotificationState = {
  nowMs: 0,
  tracked: [],
  outbox: { entries: [], health: {} },
};

export function planNotifications(
  state: NotificationState,
  observation: Observation,
  channels: readonly NotificationChannel[],
  newEnvelope: () => Envelope,
): NotificationState {
  const { nowMs } = observation;
  const outbox = expire(state.outbox, channels, nowMs);
  const receivers = channels.filter(({ kind }) => kind !== "ping");
  // Nothing counts as reported without a channel, so the first channel learns of the problems that exist already.
  if (receivers.length === 0) return { nowMs, tracked: [], outbox };
  const tracked = trackProblems(state.tracked, observation);
  const reports = dueReports(tracked, nowMs);
  const { lastMessageMs, dueSinceMs = nowMs } = state;
  if (reports.length === 0) return { nowMs, tracked, lastMessageMs, outbox };
  if (nowMs - dueSinceMs < GATHER_MS || nowMs - (lastMessageMs ?? -Infinity) < MIN_MESSAGE_INTERVAL_MS)
    return { nowMs, tracked, dueSinceMs, lastMessageMs, outbox };
  // A message that is only about a channel's own failure would reach that channel when it is no longer true.
  const isOnlyAbout = ({ name }: NotificationChannel): boolean =>
    reports.every(({ entry: { problem } }) => problem.subject.kind === "channel" && problem.subject.name === name);
  const others = receivers.filter((channel) => !isOnlyAbout(channel));
  return {
    nowMs,
    tracked: markReported(tracked, reports, nowMs),
    lastMessageMs: nowMs,
    outbox: others.length === 0 ? outbox : enqueue(outbox, composeMessage(newEnvelope(), reports), others, nowMs),
  };
}

/**
 * Whether the control loop works: its last run succeeded, and it is idle or has finished a run since the last check.
 */
export function isControlLoopWorking(
  status: ControllerStatus | undefined,
  atLastCheck: ControllerStatus | undefined,
): boolean {
  if (status?.lastRun?.ok !== true) return false;
  return status.state === "idle" || (status.state === "running" && status.lastRun.at !== atLastCheck?.lastRun?.at);
}
