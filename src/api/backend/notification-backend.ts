// Defines what the API needs from the coordinator for notifications. A channel is a destination for
// notifications. Channels are changed by commands, not through this interface.

import type { NotificationChannelView, NotificationView } from "#contract/monitoring/notifications.ts";
import type { NotificationChannel } from "#core/model/cluster/notification-channel.ts";

export interface NotificationBackend {
  /** Returns the channels with the result of their last attempts, sorted by name. */
  channels(): readonly NotificationChannelView[];
  /** Returns the latest messages, newest first. */
  messages(): readonly NotificationView[];
  /** Sends a test message or a ping now. Resolves with the reason if that fails. */
  test(channel: NotificationChannel): Promise<string | undefined>;
}
