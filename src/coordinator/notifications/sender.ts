// Sends a message or a ping to a notification channel of any kind, such as email. This is the only place that decrypts
// a channel's address.

import { DavitError } from "#core/base/errors.ts";
import { parseHttpAddress, parseSmtpAddress } from "#core/notifications/address.ts";
import type { Clock } from "#ports/clock.ts";
import { REQUEST_BUILDERS } from "./http-requests.ts";
import type { Send } from "./notification-controller.ts";
import { sendEmail } from "./send-email.ts";
import { sendHttp } from "./send-http.ts";

export function createSender(decrypt: (encrypted: string) => string, clock: Pick<Clock, "nowMs">): Send {
  const send: Send = ({ kind, encryptedAddress, encryptedSigningSecret }, message) => {
    const [url, nowMs] = [decrypt(encryptedAddress), clock.nowMs()];
    if (kind === "ping" || message === undefined) return sendHttp(kind, parseHttpAddress(kind, url), undefined, nowMs);
    if (kind === "email") return sendEmail(parseSmtpAddress(url), message);
    const address = parseHttpAddress(kind, url);
    const signingSecret = encryptedSigningSecret === undefined ? "" : decrypt(encryptedSigningSecret);
    return sendHttp(kind, address, REQUEST_BUILDERS[kind]({ message, address, signingSecret, nowMs }), nowMs);
  };
  return async (channel, message) => {
    try {
      return await send(channel, message);
    } catch (error) {
      // The message of a library's error may contain the address.
      return { reason: error instanceof DavitError ? error.message : "davit cannot use the address" };
    }
  };
}
