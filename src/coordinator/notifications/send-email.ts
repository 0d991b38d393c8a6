// Sends a message as a plain-text e-mail over SMTP, and explains failures. An explanation never quotes the server's
// reply, which may contain parts of the SMTP URL (a secret). nodemailer is loaded on first use.

import type { SmtpAddress } from "#core/notifications/address.ts";
import type { Message } from "#core/notifications/message.ts";
import type { SendFailure } from "#core/notifications/outbox.ts";
import { describeConnectionError, SEND_TIMEOUT_MS } from "./connection-errors.ts";

/** Keyed by nodemailer's error codes. */
const EXPLANATION_BY_CODE: Readonly<Record<string, string>> = {
  EAUTH: "the mail server does not accept the user name and password",
  ETLS: "the mail server does not offer STARTTLS, which davit needs to send a password; use smtps://, or add tls=off",
  EENVELOPE: "the mail server refuses the sender or the recipients",
  EMESSAGE: "the mail server refuses the message",
};

export async function sendEmail(address: SmtpAddress, message: Message): Promise<SendFailure | undefined> {
  const { host, port, tls, credentials, from, to } = address;
  const { createTransport } = await import("nodemailer");
  const transport = createTransport({
    host,
    port,
    secure: tls === "implicit",
    requireTLS: tls === "required",
    ignoreTLS: tls === "off",
    ...(credentials === undefined ? {} : { auth: { user: credentials.user, pass: credentials.password } }),
    dnsTimeout: SEND_TIMEOUT_MS,
    connectionTimeout: SEND_TIMEOUT_MS,
    greetingTimeout: SEND_TIMEOUT_MS,
    socketTimeout: SEND_TIMEOUT_MS,
  });
  try {
    const { rejected, rejectedErrors = [] } = await transport.sendMail({
      from: { name: "davit", address: from },
      to: [...to],
      subject: message.title,
      text: `${message.text}\n`,
      date: new Date(message.createdAt),
      messageId: `<${message.id}@${from.slice(from.indexOf("@") + 1)}>`,
      headers: { "Auto-Submitted": "auto-generated" },
    });
    if (rejected.length === 0) return undefined;
    const positions = to.flatMap((mailbox, index) => (rejected.includes(mailbox) ? [index + 1] : []));
    const recipients = positions.length > 0 ? `recipient ${positions.join(" and ")} of ${to.length}` : "a recipient";
    const code = rejectedErrors[0]?.responseCode ?? "unknown";
    return {
      reason: `the mail server refuses ${recipients} (SMTP code ${code}); the others got the message`,
      isPartial: true,
    };
  } catch (error) {
    return failureOf(error, address);
  } finally {
    transport.close();
  }
}

function failureOf(error: unknown, { tls }: SmtpAddress): SendFailure {
  const { code = "", responseCode } = error as { readonly code?: string; readonly responseCode?: number };
  // A server that expects TLS from the start sends no greeting.
  if (code === "ETIMEDOUT" && tls !== "implicit")
    return { reason: `${describeConnectionError(error)}; if its port expects TLS from the start, use smtps://` };
  if (responseCode === undefined) return { reason: describeConnectionError(error) };
  const explanation = EXPLANATION_BY_CODE[code] ?? "the mail server reports an error";
  return {
    reason: `${explanation} (SMTP code ${responseCode})`,
    isMessageRejected: code === "EMESSAGE" && responseCode >= 500,
  };
}
