// Defines the stored state of notifications, and computes the next state from the cluster's current problems. Reports
// that become due at about the same time share one message. Also checks whether the control loop works, because "ping"
// channels get their heartbeat only then. Pure.

import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { NotificationChannel } from "../model/cluster/notification-channel.ts";
import { dueReports, markReported } from "./due-reports.ts";
import { composeMessage, type Envelope } from "./message.ts";
import { enqueue, expireDeliveries, type Outbox } from "./outbox.ts";
import { MINUTE_MS, type Observation, type TrackedProblem, trackProblems } from "./tracked-problems.ts";

/** How long a due report is delayed, so that later reports can share its message. */
const BATCH_WINDOW_MS = 15_000;
/** The shortest time between two messages, however many problems there are. */
const MIN_MESSAGE_INTERVAL_MS = MINUTE_MS;

export type NotificationState = {
  /** The time of the last observation. This clock advances only while the coordinator runs. */
  readonly nowMs: number;
  readonly tracked: readonly TrackedProblem[];
  /** When the oldest unsent report became due. */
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
  const outbox = expireDeliveries(state.outbox, channels, nowMs);
  const messageChannels = channels.filter(({ kind }) => kind !== "ping");
  // While there is no channel, no problem counts as reported. So the first channel is told about existing problems.
  if (messageChannels.length === 0) return { nowMs, tracked: [], outbox };
  const tracked = trackProblems(state.tracked, observation);
  const reports = dueReports(tracked, nowMs);
  const { lastMessageMs, dueSinceMs = nowMs } = state;
  if (reports.length === 0) return { nowMs, tracked, lastMessageMs, outbox };
  if (nowMs - dueSinceMs < BATCH_WINDOW_MS || nowMs - (lastMessageMs ?? -Infinity) < MIN_MESSAGE_INTERVAL_MS)
    return { nowMs, tracked, dueSinceMs, lastMessageMs, outbox };
  // Skip a channel if the message is only about that channel's failure. The message would arrive only after recovery.
  const areAllReportsAbout = ({ name }: NotificationChannel): boolean =>
    reports.every(({ entry: { problem } }) => problem.subject.kind === "channel" && problem.subject.name === name);
  const recipients = messageChannels.filter((channel) => !areAllReportsAbout(channel));
  return {
    nowMs,
    tracked: markReported(tracked, reports, nowMs),
    lastMessageMs: nowMs,
    outbox:
      recipients.length === 0 ? outbox : enqueue(outbox, composeMessage(newEnvelope(), reports), recipients, nowMs),
  };
}

/**
 * Whether the control loop works: its last run succeeded, and it is idle or has finished a run since the last check.
 */
export function isControlLoopWorking(
  status: ControllerStatus | undefined,
  previousStatus: ControllerStatus | undefined,
): boolean {
  if (status?.lastRun?.ok !== true) return false;
  return status.state === "idle" || (status.state === "running" && status.lastRun.at !== previousStatus?.lastRun?.at);
}
