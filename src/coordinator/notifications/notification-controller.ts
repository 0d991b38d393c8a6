// Reports the cluster's problems to the notification channels, and sends heartbeat pings. The rules are in
// core/notifications. The notification state is stored as one setting instead of records, so that saving it wakes no
// other controller. If saving fails, the pings stop. Messages are still sent, so that a full disk gets reported.

import type { NotificationBackend } from "#api/backend/notification-backend.ts";
import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { NotificationChannelView, NotificationView } from "#contract/monitoring/notifications.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { reasonOf } from "#core/base/errors.ts";
import { ID_BYTES, idFromBytes } from "#core/base/ids.ts";
import { notificationChannels } from "#core/commands/cluster/notification-channels.ts";
import { isRehearsal } from "#core/facts/cluster/rebuild.ts";
import type { NotificationChannel } from "#core/model/cluster/notification-channel.ts";
import { markIfLate } from "#core/notifications/late-messages.ts";
import { type Envelope, type Message, testMessage } from "#core/notifications/message.ts";
import {
  channelStatus,
  enqueue,
  isAttemptDue,
  pendingMessages,
  recordAttempt,
  type SendFailure,
} from "#core/notifications/outbox.ts";
import {
  EMPTY_NOTIFICATION_STATE,
  isControlLoopWorking,
  type NotificationState,
  planNotifications,
} from "#core/notifications/plan-notifications.ts";
import type { Random } from "#ports/random.ts";
import type { LoadedState, Store } from "#ports/store.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";

const SETTING_NAME = "notifications";
const CHECK_INTERVAL_MS = 5_000;
/**
 * A longer gap between two checks means that the process was suspended. The time beyond this limit does not count
 * towards the duration of a problem.
 */
const MAX_CHECK_GAP_MS = 3 * CHECK_INTERVAL_MS;
/**
 * How often the state is saved if only the durations of problems have changed. A crash of the coordinator can delay a
 * message by this long.
 */
const SAVE_INTERVAL_MS = 30_000;
/** How far back to look in logs. A crash loop is reported up to this long after its first crash. */
const LOG_LOOKBACK_MS = 1_800_000;
/** How long to wait for a message to be saved. After this time, the message is sent anyway. */
const SAVE_TIMEOUT_MS = 5_000;

/** Sends `message`, or a ping if it is undefined. Resolves with undefined on success, and never rejects. */
export type Send = (channel: NotificationChannel, message: Message | undefined) => Promise<SendFailure | undefined>;

export type NotificationControllerInput = {
  readonly store: Pick<Store, "putSetting">;
  readonly settings: LoadedState["settings"];
  readonly epoch: number;
  readonly random: Random;
  readonly hostName: string;
  readonly problems: () => readonly ClusterProblem[];
  readonly controllers: () => readonly ControllerStatus[];
  /** False after a commit has failed because the disk is full. A small setting may still fit then. */
  readonly canCommit: () => boolean;
  readonly send: Send;
};

export class NotificationController extends Controller implements NotificationBackend {
  readonly #input: NotificationControllerInput;
  #state: NotificationState;
  #lastSave: { readonly outboxJson: string; readonly atMs: number };
  #saveError: string | undefined;
  #lastCheckBootMs: number | undefined;
  #lastSchedulerStatus: ControllerStatus | undefined;

  constructor(context: ControllerContext, input: NotificationControllerInput) {
    super(context, {
      name: "notifications",
      wakeOn: ({ kind }) => kind === "notificationChannel",
      retryMs: CHECK_INTERVAL_MS,
    });
    this.#input = input;
    const stored = input.settings.get(SETTING_NAME);
    this.#state = stored === undefined ? EMPTY_NOTIFICATION_STATE : (JSON.parse(stored) as NotificationState);
    this.#lastSave = { outboxJson: JSON.stringify(this.#state.outbox), atMs: this.#state.nowMs };
  }

  protected override reconcile(): NextRunMs {
    // The channels are those of the living cluster, and a ping would hide its failure.
    if (isRehearsal(this.context.queue.state)) return CHECK_INTERVAL_MS;
    const channels = notificationChannels(this.context.queue.state);
    this.#checkProblems(channels);
    if (this.#hasUnsavedChanges()) this.jobs.run("save", () => this.#save());
    const scheduler = this.#input.controllers().find(({ name }) => name === "scheduler");
    const mayPing = this.#input.canCommit() && isControlLoopWorking(scheduler, this.#lastSchedulerStatus);
    this.#lastSchedulerStatus = scheduler;
    const { outbox, nowMs } = this.#state;
    for (const channel of channels.filter((candidate) => isAttemptDue(outbox, candidate, nowMs))) {
      const [message] = pendingMessages(outbox, channel);
      if (message !== undefined) this.jobs.run(channel.id, () => this.#deliver(channel, message));
      else if (channel.kind === "ping" && mayPing) this.jobs.run(channel.id, () => this.#ping(channel));
    }
    // If commits fail too, the full disk is already reported as a separate problem, so no error is thrown.
    if (this.#saveError !== undefined && this.#input.canCommit()) throw new Error(this.#saveError);
    return channels.length === 0 ? undefined : CHECK_INTERVAL_MS;
  }

  override async flush(): Promise<void> {
    if (this.#state.tracked.length === 0 && !this.#hasUnsavedChanges()) return;
    const failure = await this.#save();
    if (failure !== undefined) throw new Error(failure.reason);
  }

  channels(): readonly NotificationChannelView[] {
    return notificationChannels(this.context.queue.state).map((channel) => ({
      name: channel.name,
      kind: channel.kind,
      createdAt: new Date(channel.createdAtMs).toISOString(),
      ...channelStatus(this.#state.outbox, channel),
    }));
  }

  messages(): readonly NotificationView[] {
    const views = this.#state.outbox.entries.toReversed().map(({ message, deliveries }) => {
      const { id, createdAt, kind, severity, title, text } = message;
      return { id, createdAt, kind, severity, title, text, deliveries };
    });
    // A test message is stored only after its channel has answered, so the entries can be out of order.
    return views.sort((a, b) => b.createdAt.localeCompare(a.createdAt));
  }

  async test(channel: NotificationChannel): Promise<string | undefined> {
    const message = channel.kind === "ping" ? undefined : testMessage(this.#newEnvelope());
    const failure = await this.#input.send(channel, message);
    const { outbox, nowMs } = this.#state;
    if (message !== undefined) this.#state = { ...this.#state, outbox: enqueue(outbox, message, [channel], nowMs) };
    this.#recordAttempt(channel, message, failure, true);
    this.wake();
    return failure?.reason;
  }

  #checkProblems(channels: readonly NotificationChannel[]): void {
    const { clock, queue } = this.context;
    const nowMs = this.#runningTimeMs();
    this.#lastCheckBootMs = clock.bootMs();
    const drainedNodes = [...queue.state.node.values()].filter(({ availability }) => availability === "drain");
    const observation = {
      problems: channels.some(({ kind }) => kind !== "ping") ? this.#input.problems() : [],
      drainedNodeIds: new Set(drainedNodes.map(({ id }) => id)),
      nowMs,
      now: this.#nowIso(),
      logsSince: new Date(clock.nowMs() - LOG_LOOKBACK_MS).toISOString(),
    };
    this.#state = planNotifications(this.#state, observation, channels, () => this.#newEnvelope());
  }

  #runningTimeMs(): number {
    const bootMs = this.context.clock.bootMs();
    return this.#state.nowMs + Math.min(bootMs - (this.#lastCheckBootMs ?? bootMs), MAX_CHECK_GAP_MS);
  }

  #hasUnsavedChanges(): boolean {
    const { outbox, tracked, nowMs } = this.#state;
    if (this.#saveError !== undefined) return true;
    if (tracked.length > 0 && nowMs - this.#lastSave.atMs >= SAVE_INTERVAL_MS) return true;
    return JSON.stringify(outbox) !== this.#lastSave.outboxJson;
  }

  async #save(): Promise<Retry | undefined> {
    const { store, epoch } = this.#input;
    const state = this.#state;
    try {
      await store.putSetting(epoch, SETTING_NAME, JSON.stringify(state));
    } catch (error) {
      this.#saveError = reasonOf(error);
      return { reason: this.#saveError };
    }
    this.#saveError = undefined;
    this.#lastSave = { outboxJson: JSON.stringify(state.outbox), atMs: state.nowMs };
    return undefined;
  }

  /** Saves the message first, so that after a crash it is sent again with the same ID. */
  async #deliver(channel: NotificationChannel, message: Message): Promise<undefined> {
    await Promise.race([this.#save(), this.context.clock.sleep(SAVE_TIMEOUT_MS)]);
    // A late webhook is not marked as late: its body stays the same in every attempt, and contains a timestamp.
    const messageToSend = channel.kind === "webhook" ? message : markIfLate(message, this.#state);
    this.#recordAttempt(channel, message, await this.#input.send(channel, messageToSend));
  }

  /** Pings only after the commit queue has answered and the store has written to the disk. */
  async #ping(channel: NotificationChannel): Promise<Retry | undefined> {
    await this.context.queue.commit(() => ({ changes: [], result: undefined }));
    const failure = await this.#save();
    if (failure === undefined) this.#recordAttempt(channel, undefined, await this.#input.send(channel, undefined));
    return failure;
  }

  #recordAttempt(
    channel: NotificationChannel,
    message: Message | undefined,
    failure: SendFailure | undefined,
    isTest = false,
  ): void {
    const { outbox } = this.#state;
    // A Retry-After delay starts at the time of the response. Other delays start at the last check, to keep the ping
    // interval even.
    const nowMs = failure?.retryAfterMs === undefined ? this.#state.nowMs : this.#runningTimeMs();
    if (failure !== undefined && failure.reason !== channelStatus(outbox, channel).error)
      this.context.log.warn("cannot send to a notification channel", { channel: channel.name, reason: failure.reason });
    const attempt = { channel, message, failure, nowMs, nowIso: this.#nowIso() };
    this.#state = { ...this.#state, outbox: recordAttempt(outbox, attempt, isTest) };
  }

  #newEnvelope(): Envelope {
    const { random, hostName } = this.#input;
    return { id: `msg_${idFromBytes(random.bytes(ID_BYTES))}`, createdAt: this.#nowIso(), coordinator: hostName };
  }

  #nowIso(): string {
    return new Date(this.context.clock.nowMs()).toISOString();
  }
}
