// Handles the API endpoints for notification channels and sent messages. Addresses are encrypted here, before
// any command sees them, and are never returned.

import { randomBytes } from "node:crypto";
import type * as contract from "#contract/monitoring/notifications.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import {
  addNotificationChannel,
  findNotificationChannel,
  removeNotificationChannel,
} from "#core/commands/cluster/notification-channels.ts";
import { checkAddress } from "#core/notifications/address.ts";
import { type Handlers, mutate } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { toIsoTime } from "../../views/base/view-helpers.ts";
import { allowedStackOf } from "./status.ts";

/** The Standard Webhooks specification allows 24 to 64 bytes. */
const SIGNING_KEY_BYTES = 32;

export function notificationHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  return {
    "GET /v1/notification-channels": () => backend.notifications.channels(),
    "POST /v1/notification-channels": async ({ body: { kind, address, name = kind, replace = false }, actor }) => {
      checkAddress(kind, address);
      const signingSecret =
        kind === "webhook" ? `whsec_${randomBytes(SIGNING_KEY_BYTES).toString("base64")}` : undefined;
      const channel = {
        name,
        kind,
        encryptedAddress: backend.encrypt(address),
        ...optionalField("encryptedSigningSecret", signingSecret && backend.encrypt(signingSecret)),
      };
      const { result } = await mutate(deps, actor, "channel.add", addNotificationChannel(channel, replace));
      const pending = backend.notifications.channels().find((view) => view.name === name)?.pending ?? 0;
      const createdAt = toIsoTime(result.createdAtMs);
      return { name, kind, createdAt, state: "unused", pending, ...optionalField("signingSecret", signingSecret) };
    },
    "DELETE /v1/notification-channels/{name}": async ({ params, actor }) => {
      await mutate(deps, actor, "channel.remove", removeNotificationChannel(params.name));
      return undefined;
    },
    "POST /v1/notification-channels/{name}/test": async ({ params }) => {
      const channel = findNotificationChannel(backend.world().state, params.name);
      const error = await backend.notifications.test(channel);
      return { channel: channel.name, ok: error === undefined, ...optionalField("error", error) };
    },
    "GET /v1/notifications": ({ actor }) => {
      const stack = allowedStackOf(deps, actor);
      if (stack === undefined) return backend.notifications.messages();
      throw new DavitError(
        "forbidden",
        `permission denied: the token '${actor.name}' is for the stack ${stack}, but notifications are about the whole cluster`,
        { hint: "`davit status` shows the problems of the stack" },
      );
    },
  };
}
