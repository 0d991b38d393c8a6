// Defines the commands for notification channels (destinations such as a webhook). A channel's address is a secret URL.
// The address arrives encrypted, so its plain text never appears in the state, an event or the audit log. A user may
// type the address in place of the channel's name, so errors never repeat an invalid name. Pure.

import { byName } from "../../base/compare.ts";
import { DavitError } from "../../base/errors.ts";
import type { NotificationChannel } from "../../model/cluster/notification-channel.ts";
import { deleteEntry, listOf, putEntry } from "../../model/lists.ts";
import type { State } from "../../model/world.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf } from "../base/command.ts";

const NAME_PATTERN = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,31}$/;
/** Every message goes to every channel, so a cluster has no use for more. */
const MAX_CHANNELS = 20;

/** Returns the channels, sorted by name. */
export function notificationChannels(state: State): readonly NotificationChannel[] {
  return listOf(state, "notificationChannel").sort(byName);
}

/** Throws `not_found`. */
export function findNotificationChannel(state: State, name: string): NotificationChannel {
  const channel = state.notificationChannel.get(name)?.entry;
  if (channel !== undefined) return channel;
  throw new DavitError(
    "not_found",
    `there is no notification channel ${NAME_PATTERN.test(name) ? `'${name}'` : "with this name"}`,
    { hint: "list the channels: `davit notify ls`" },
  );
}

export function addNotificationChannel(
  input: Omit<NotificationChannel, "id" | "createdAtMs">,
  replace: boolean,
): Command<NotificationChannel> {
  return (state, { newId, nowMs }) => {
    const { name } = input;
    if (!NAME_PATTERN.test(name))
      throw new DavitError("invalid_input", "cannot add the notification channel: its name is not valid", {
        hint: "use up to 32 letters, digits, '.', '_' and '-', and begin with a letter or a digit",
      });
    const exists = state.notificationChannel.has(name);
    if (exists && !replace)
      throw new DavitError("already_exists", `cannot add the notification channel ${name}: the name is in use`, {
        hint: "choose another name with --name, or change the channel's address with --replace",
      });
    if (!exists && state.notificationChannel.size >= MAX_CHANNELS)
      throw new DavitError("conflict", `cannot add the notification channel ${name}: the limit is ${MAX_CHANNELS}`, {
        hint: "remove another one: `davit notify rm NAME`",
      });
    return channelOutcome({ ...input, id: newId(), createdAtMs: nowMs }, exists ? "replaced" : "added");
  };
}

export function removeNotificationChannel(name: string): Command<NotificationChannel> {
  return (state) => channelOutcome(findNotificationChannel(state, name), "removed");
}

function channelOutcome(
  channel: NotificationChannel,
  change: "added" | "replaced" | "removed",
): CommandOutcome<NotificationChannel> {
  const { id, name, kind } = channel;
  const event = eventOf(`channel.${change}`, { id, name }, `notification channel ${name} (${kind}) was ${change}`);
  return outcomeOf(channel, [(change === "removed" ? deleteEntry : putEntry)("notificationChannel", channel)], [event]);
}
