// Defines a notification channel: a destination to which davit reports problems, or a URL that it pings. Pure.

import type { NotificationChannelKind } from "#contract/base/constants.ts";
import type { WallMs } from "../../base/ids.ts";

export type NotificationChannel = {
  /** Changes when the channel is replaced, so that the new address does not inherit the failures of the old one. */
  readonly id: string;
  /** Unique. */
  readonly name: string;
  readonly kind: NotificationChannelKind;
  /** The destination's address, encrypted. */
  readonly encryptedAddress: string;
  /** Webhooks only. */
  readonly encryptedSigningSecret?: string;
  readonly createdAtMs: WallMs;
};
