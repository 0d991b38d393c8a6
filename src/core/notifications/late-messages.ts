// Marks a notification that is delivered late, so that nobody acts on a problem that is long over. Pure.

import { formatTime, type Message, senderPrefix } from "./message.ts";
import type { NotificationState } from "./plan-notifications.ts";
import { MINUTE_MS } from "./tracked-problems.ts";

/** A message counts as late after this time in the queue, which covers the first few delivery attempts. */
const LATE_AFTER_MS = 2 * MINUTE_MS;

export function markIfLate(message: Message, { outbox, tracked, nowMs }: NotificationState): Message {
  const queuedAtMs = outbox.entries.find((entry) => entry.message.id === message.id)?.queuedMs ?? nowMs;
  if (nowMs - queuedAtMs < LATE_AFTER_MS) return message;
  const openIds = new Set(
    tracked.filter(({ isPresent, reported }) => isPresent || reported !== undefined).map(({ problem }) => problem.id),
  );
  const isResolved =
    message.kind === "problem" && message.omittedProblems === 0 && !message.problems.some(({ id }) => openIds.has(id));
  const label = isResolved ? "Delayed, and already over" : "Delayed";
  const prefix = senderPrefix(message);
  return {
    ...message,
    severity: isResolved ? "info" : message.severity,
    title: `${prefix}${label}: ${message.title.slice(prefix.length)}`,
    text: `${label}. This was written at ${formatTime(message.createdAt)}:\n${message.text}`,
  };
}
