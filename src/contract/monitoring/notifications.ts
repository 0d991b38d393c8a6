// Defines the API schemas and endpoints for notification channels and for the messages that davit has sent to them. A
// channel is a destination for messages, such as a webhook or a mailbox. A channel's address is a secret, so no
// response contains it.

import { z } from "@hono/zod-openapi";
import { NOTIFICATION_CHANNEL_KINDS } from "../base/constants.ts";
import { endpoint } from "../base/endpoint.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text, timestamp } from "../base/response-fields.ts";

const channelSchema = z
  .object({
    name: text,
    /** A channel of the kind `ping` gets no messages. The running coordinator requests its URL each minute. */
    kind: z.enum(NOTIFICATION_CHANNEL_KINDS),
    createdAt: timestamp,
    /**
     * `unused`: nothing was sent yet. `retrying`: the last attempt failed. `failing`: davit reports the channel's
     * failures as a problem of the cluster.
     */
    state: z.enum(["unused", "ok", "retrying", "failing"]),
    lastDeliveredAt: optional(timestamp),
    /** Why the last attempt failed. */
    error: optional(text),
    /** The number of messages that wait for delivery. */
    pending: integer,
  })
  .openapi("NotificationChannel");
export type NotificationChannelView = Infer<typeof channelSchema>;

const channelRequestSchema = z
  .strictObject({
    kind: z.enum(NOTIFICATION_CHANNEL_KINDS),
    /** A URL. docs/notifications.md shows its form for each kind. */
    address: z.string().max(2_000),
    /** Default: the kind. */
    name: optional(z.string().max(2_000)),
    /** Replace the channel if the name is in use. Its pending messages go to the new address. */
    replace: optional(z.boolean()),
  })
  .openapi("NotificationChannelRequest");

const addedChannelSchema = z
  .object({
    ...channelSchema.shape,
    /** For a webhook: the key that verifies its signatures (Standard Webhooks). No other response contains it. */
    signingSecret: optional(text),
  })
  .openapi("AddedNotificationChannel");

const testResultSchema = z
  .object({ channel: text, ok: z.boolean(), error: optional(text) })
  .openapi("NotificationTestResult");

const notificationSchema = z
  .object({
    id: text,
    createdAt: timestamp,
    /** `problem` if the message reports at least one problem, and `resolved` if it reports only the end of problems. */
    kind: z.enum(["problem", "resolved", "test"]),
    severity: z.enum(["error", "warning", "info"]),
    title: text,
    /** Plain text with line breaks. */
    text,
    deliveries: z.array(
      z.object({
        channel: text,
        /** `failed` means that davit has stopped trying. */
        state: z.enum(["pending", "delivered", "failed"]),
        attempts: integer,
        /** Why the last attempt failed. */
        error: optional(text),
      }),
    ),
  })
  .openapi("Notification");
export type NotificationView = Infer<typeof notificationSchema>;

export const listNotificationChannels = endpoint("GET /v1/notification-channels", {
  summary: "All notification channels by name, without their addresses",
  access: "read",
  answer: z.array(channelSchema),
});

export const addNotificationChannel = endpoint("POST /v1/notification-channels", {
  summary: "Adds a channel to which davit reports problems, or a URL that it pings each minute",
  access: "admin",
  body: channelRequestSchema,
  answer: addedChannelSchema,
  status: 201,
});

export const removeNotificationChannel = endpoint("DELETE /v1/notification-channels/{name}", {
  summary: "Removes a notification channel and drops its pending messages",
  access: "admin",
});

export const testNotificationChannel = endpoint("POST /v1/notification-channels/{name}/test", {
  summary: "Sends a test message to a channel, and returns whether the channel accepted it",
  access: "admin",
  answer: testResultSchema,
});

export const listNotifications = endpoint("GET /v1/notifications", {
  summary: "The latest messages with their delivery to each channel, newest first; not for tokens limited to a stack",
  access: "read",
  answer: z.array(notificationSchema),
});
