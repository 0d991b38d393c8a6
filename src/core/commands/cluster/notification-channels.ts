// Defines the commands for notification channels (destinations such as a webhook). A channel's address is a secret URL.
// The address arrives encrypted, so its plain text never appears in the state, an event or the audit log. A user may
// type the address in place of the channel's name, so errors never repeat an invalid name. Pure.

import { DavitError } from "../../base/errors.ts";
import { clusterOf, putCluster } from "../../facts/nodes/nodes.ts";
import type { NotificationChannel } from "../../model/cluster/notification-channel.ts";
import type { State } from "../../model/world.ts";
import { type Command, type CommandOutcome, eventOf, outcomeOf } from "../base/command.ts";

const NAME_PATTERN = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,31}$/;
/** Every message goes to every channel, so a cluster has no use for more. */
const MAX_CHANNELS = 20;

/** Returns the channels, sorted by name. */
export function notificationChannels(state: State): readonly NotificationChannel[] {
  return clusterOf(state).notificationChannels ?? [];
}

/** Throws `not_found`. */
export function findNotificationChannel(state: State, name: string): NotificationChannel {
  const channel = notificationChannels(state).find((candidate) => candidate.name === name);
  if (channel !== undefined) return channel;
  throw new DavitError(
    "not_found",
    `there is no notification channel ${NAME_PATTERN.test(name) ? `'${name}'` : "with this name"}`,
    { hint: "list the channels: davit notify ls" },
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
    const others = notificationChannels(state).filter((channel) => channel.name !== name);
    const exists = others.length < notificationChannels(state).length;
    if (exists && !replace)
      throw new DavitError("already_exists", `cannot add the notification channel ${name}: the name is in use`, {
        hint: "choose another name with --name, or change the channel's address with --replace",
      });
    if (others.length >= MAX_CHANNELS)
      throw new DavitError("conflict", `cannot add the notification channel ${name}: the limit is ${MAX_CHANNELS}`, {
        hint: "remove another one: davit notify rm NAME",
      });
    const channel = { ...input, id: newId(), createdAtMs: nowMs };
    const channels = [...others, channel].sort((a, b) => (a.name < b.name ? -1 : 1));
    return saveChannels(state, channels, channel, exists ? "replaced" : "added");
  };
}

export function removeNotificationChannel(name: string): Command<NotificationChannel> {
  return (state) => {
    const channel = findNotificationChannel(state, name);
    const others = notificationChannels(state).filter((other) => other !== channel);
    return saveChannels(state, others, channel, "removed");
  };
}

function saveChannels(
  state: State,
  channels: readonly NotificationChannel[],
  changedChannel: NotificationChannel,
  change: "added" | "replaced" | "removed",
): CommandOutcome<NotificationChannel> {
  const { id, name, kind } = changedChannel;
  const message = `notification channel ${name} (${kind}) was ${change}`;
  const event = eventOf(`channel.${change}`, { id, name }, message);
  return outcomeOf(changedChannel, [putCluster({ ...clusterOf(state), notificationChannels: channels })], [event]);
}
