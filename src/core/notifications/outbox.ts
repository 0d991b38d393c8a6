// Tracks the latest notification messages and their delivery to each channel (a destination, such as a webhook), and
// decides when to retry. A channel gets its messages in order, so a "resolved" message never arrives before the report
// of its problem. Pure.

import type { NotificationChannelView, NotificationView } from "#contract/monitoring/notifications.ts";
import type { NotificationChannel } from "../model/cluster/notification-channel.ts";
import type { Message } from "./message.ts";
import { HOUR_MS, MINUTE_MS } from "./tracked-problems.ts";

/** How many messages are kept. If more are pending, the oldest are dropped. Test messages do not count. */
const MAX_MESSAGES = 50;
const MAX_PENDING_MS = 24 * HOUR_MS;
/** The waits after consecutive failures. The last one repeats. */
const RETRY_DELAYS_MS = [5_000, 15_000, 30_000, MINUTE_MS, 2 * MINUTE_MS, 5 * MINUTE_MS];
const MAX_RETRY_AFTER_MS = HOUR_MS;
/** The wait between two messages to a channel. The value suits ntfy.sh, which has the strictest rate limit. */
const MESSAGE_INTERVAL_MS = 5_000;
const PING_INTERVAL_MS = MINUTE_MS;
/** A channel counts as failing after this many failures in a row. Earlier failures are retried within seconds. */
const FAILURE_THRESHOLD = 3;

export type SendFailure = {
  /** Never contains the channel's address. Also contains no text from the receiver, which may repeat the address. */
  readonly reason: string;
  /** How long the receiver asks davit to wait. */
  readonly retryAfterMs?: number | undefined;
  /** Set if the receiver may have refused this message only, and may accept others. */
  readonly isMessageRejected?: boolean;
  /** Set if the message must not be sent again. */
  readonly isPermanent?: boolean;
  /** Set if some recipients got the message. Another attempt would repeat it to them. */
  readonly isPartial?: boolean;
};

type Delivery = NotificationView["deliveries"][number];
type OutboxEntry = { readonly message: Message; readonly queuedMs: number; readonly deliveries: readonly Delivery[] };

type ChannelHealth = {
  readonly failures: number;
  readonly nextAttemptMs: number;
  readonly error?: string;
  readonly lastDeliveredAt?: string;
};

export type Outbox = {
  /** Oldest first. */
  readonly entries: readonly OutboxEntry[];
  /** By the channel's ID. */
  readonly health: Readonly<Record<string, ChannelHealth>>;
};

/** The result of sending a message or a ping. */
export type Attempt = {
  readonly channel: NotificationChannel;
  /** Absent for a ping. */
  readonly message: Message | undefined;
  readonly failure: SendFailure | undefined;
  readonly nowMs: number;
  readonly nowIso: string;
};

export function enqueue(
  outbox: Outbox,
  message: Message,
  channels: readonly NotificationChannel[],
  nowMs: number,
): Outbox {
  const deliveries = channels.map(({ name }): Delivery => ({ channel: name, state: "pending", attempts: 0 }));
  const tests = outbox.entries.filter((entry) => entry.message.kind === "test");
  const reports = outbox.entries.filter((entry) => entry.message.kind !== "test");
  // A test message replaces the previous one of its channel, so tests cannot push reports out.
  const dropped =
    message.kind === "test"
      ? [
          ...tests.filter((entry) => entry.deliveries[0]?.channel === channels[0]?.name),
          ...tests.slice(0, 1 - MAX_MESSAGES),
        ]
      : reports.slice(0, 1 - MAX_MESSAGES);
  const kept = outbox.entries.filter((entry) => !dropped.includes(entry));
  return { ...outbox, entries: [...kept, { message, queuedMs: nowMs, deliveries }] };
}

/** Gives up on deliveries that are too old or whose channel was removed, and drops the health of removed channels. */
export function expireDeliveries(outbox: Outbox, channels: readonly NotificationChannel[], nowMs: number): Outbox {
  const messageChannelNames = new Set(channels.filter(({ kind }) => kind !== "ping").map(({ name }) => name));
  const entries = outbox.entries.map((entry) =>
    updateDeliveries(entry, (delivery) => {
      if (delivery.state !== "pending") return delivery;
      if (!messageChannelNames.has(delivery.channel))
        return { ...delivery, state: "failed", error: "the channel was removed" };
      return nowMs - entry.queuedMs < MAX_PENDING_MS ? delivery : { ...delivery, state: "failed" };
    }),
  );
  const health = Object.entries(outbox.health).filter(([id]) => channels.some((channel) => channel.id === id));
  return { entries, health: Object.fromEntries(health) };
}

export function isAttemptDue({ health }: Outbox, { id }: NotificationChannel, nowMs: number): boolean {
  return nowMs >= (health[id]?.nextAttemptMs ?? 0);
}

/** Returns the messages that wait for a channel, oldest first. */
export function pendingMessages({ entries }: Outbox, { name }: NotificationChannel): readonly Message[] {
  return entries
    .filter(({ deliveries }) => deliveries.some(({ channel, state }) => channel === name && state === "pending"))
    .map(({ message }) => message);
}

/** Records an attempt. A test message is not retried, and its failure marks the channel as failing at once. */
export function recordAttempt(outbox: Outbox, attempt: Attempt, isTest = false): Outbox {
  const { channel, message, failure } = attempt;
  const isBlockingOthers = pendingMessages(outbox, channel).length > 1;
  const afterAttempt = (delivery: Delivery): Delivery => {
    if (delivery.channel !== channel.name) return delivery;
    const attempts = delivery.attempts + 1;
    if (failure === undefined) return { channel: channel.name, state: "delivered", attempts };
    if (failure.isPartial === true)
      return { channel: channel.name, state: "delivered", attempts, error: failure.reason };
    const isLastAttempt =
      isTest ||
      failure.isPermanent === true ||
      (failure.isMessageRejected === true && isBlockingOthers && attempts >= FAILURE_THRESHOLD);
    return { channel: channel.name, state: isLastAttempt ? "failed" : "pending", attempts, error: failure.reason };
  };
  return {
    entries: outbox.entries.map((entry) =>
      entry.message.id === message?.id ? updateDeliveries(entry, afterAttempt) : entry,
    ),
    health: { ...outbox.health, [channel.id]: healthAfter(outbox.health[channel.id], attempt, isTest) },
  };
}

function healthAfter(previous: ChannelHealth | undefined, attempt: Attempt, isTest: boolean): ChannelHealth {
  const { channel, failure, nowMs, nowIso } = attempt;
  const isPing = channel.kind === "ping";
  if (failure === undefined)
    return {
      failures: 0,
      nextAttemptMs: nowMs + (isPing ? PING_INTERVAL_MS : MESSAGE_INTERVAL_MS),
      lastDeliveredAt: nowIso,
    };
  const failureCount = (previous?.failures ?? 0) + 1;
  const backoffMs = RETRY_DELAYS_MS[Math.min(failureCount, RETRY_DELAYS_MS.length) - 1] ?? 0;
  const waitMs = Math.max(
    isPing ? Math.min(backoffMs, PING_INTERVAL_MS) : backoffMs,
    Math.min(failure.retryAfterMs ?? 0, MAX_RETRY_AFTER_MS),
  );
  const failures = isTest || failure.isPermanent === true ? Math.max(failureCount, FAILURE_THRESHOLD) : failureCount;
  // No backoff after a partial failure, so that one failing recipient does not delay the others.
  if (failure.isPartial === true)
    return { failures, nextAttemptMs: nowMs + MESSAGE_INTERVAL_MS, error: failure.reason, lastDeliveredAt: nowIso };
  return { ...previous, failures, nextAttemptMs: nowMs + waitMs, error: failure.reason };
}

function updateDeliveries(entry: OutboxEntry, update: (delivery: Delivery) => Delivery): OutboxEntry {
  return { ...entry, deliveries: entry.deliveries.map(update) };
}

export type ChannelStatus = Omit<NotificationChannelView, "name" | "kind" | "createdAt">;

export function channelStatus(outbox: Outbox, channel: NotificationChannel): ChannelStatus {
  const pending = pendingMessages(outbox, channel).length;
  const health = outbox.health[channel.id];
  if (health === undefined) return { state: "unused", pending };
  const { failures, nextAttemptMs: _nextAttemptMs, ...details } = health;
  return { state: failures === 0 ? "ok" : failures < FAILURE_THRESHOLD ? "retrying" : "failing", ...details, pending };
}
