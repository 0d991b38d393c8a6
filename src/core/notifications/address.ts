// Checks and parses the address of a notification channel. Every address is one URL, which contains all that the
// channel needs. The address is a secret, so no error quotes any part of it. Pure.

import type { NotificationChannelKind } from "#contract/base/constants.ts";
import { DavitError } from "../base/errors.ts";

const EXAMPLE_BY_KIND: Readonly<Record<NotificationChannelKind, string>> = {
  webhook: "https://example.org/hook",
  ntfy: "https://ntfy.example.org/TOPIC",
  slack: "https://hooks.slack.com/services/…",
  discord: "https://discord.com/api/webhooks/…",
  telegram: "'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT'",
  email: "'smtp://USER:PASSWORD@HOST:587?from=davit@example.org&to=you@example.org'",
  ping: "https://hc-ping.com/UUID",
};
const EMAIL_ADDRESS_PATTERN = /^[^\s\p{Cc}@<>(),;:"\\[\]]+@[\p{L}\p{N}.-]+$/u;

type Credentials = { readonly user: string; readonly password: string };

export type HttpAddress = {
  /** The URL without the credentials. */
  readonly url: string;
  readonly credentials: Credentials | undefined;
};

export type SmtpAddress = {
  readonly host: string;
  readonly port: number;
  /** `implicit`: TLS from the first byte. `required` and `optional`: STARTTLS. */
  readonly tls: "implicit" | "required" | "optional" | "off";
  readonly credentials: Credentials | undefined;
  readonly from: string;
  readonly to: readonly string[];
};

/** Throws `invalid_input`. */
export function checkAddress(kind: NotificationChannelKind, address: string): void {
  if (kind === "email") parseSmtpAddress(address);
  else parseHttpAddress(kind, address);
}

export function parseHttpAddress(kind: NotificationChannelKind, address: string): HttpAddress {
  const url = parseUrl(kind, address, ["https", "http"]);
  if (kind === "ntfy" && !/\/[\w-]{1,64}$/.test(url.pathname)) throw invalidAddress(kind, "does not end with a topic");
  if (kind === "telegram" && !/\/bot[^/]+\/sendMessage$/.test(url.pathname))
    throw invalidAddress(kind, "does not have the path /botTOKEN/sendMessage");
  if (kind === "telegram" && (url.searchParams.get("chat_id") ?? "") === "")
    throw invalidAddress(kind, "has no chat_id");
  const credentials = credentialsOf(kind, url);
  url.username = "";
  url.password = "";
  return { url: url.href, credentials };
}

export function parseSmtpAddress(address: string): SmtpAddress {
  const url = parseUrl("email", address, ["smtp", "smtps"]);
  // In an e-mail address, a plus sign does not stand for a space.
  const parameters = new URLSearchParams(url.search.replaceAll("+", "%2B"));
  if (url.pathname.length > 1 || [...parameters.keys()].some((key) => !["from", "to", "tls"].includes(key)))
    throw invalidAddress("email", "has a path, or other parameters than from, to and tls");
  const readEmailAddresses = (key: string): readonly string[] => {
    const values = parameters.getAll(key).flatMap((list) => list.split(","));
    if (values.length > 0 && values.every((value) => EMAIL_ADDRESS_PATTERN.test(value))) return values;
    throw invalidAddress("email", `needs an e-mail address in the parameter '${key}'`);
  };
  const [from = "", ...otherSenders] = readEmailAddresses("from");
  if (otherSenders.length > 0) throw invalidAddress("email", "has more than one sender");
  const isImplicitTls = url.protocol === "smtps:";
  const tls = parameters.get("tls");
  if (tls !== null && (tls !== "off" || isImplicitTls))
    throw invalidAddress("email", "can have the parameter 'tls' only as tls=off, and only with smtp://");
  const credentials = credentialsOf("email", url);
  return {
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port: url.port === "" ? (isImplicitTls ? 465 : 587) : Number(url.port),
    tls: isImplicitTls ? "implicit" : (tls ?? (credentials === undefined ? "optional" : "required")),
    credentials,
    from,
    to: readEmailAddresses("to"),
  };
}

function parseUrl(kind: NotificationChannelKind, address: string, schemes: readonly string[]): URL {
  if (/[\s\p{Cc}]/u.test(address)) throw invalidAddress(kind, "contains a space or a line break");
  if (!schemes.some((scheme) => address.toLowerCase().startsWith(`${scheme}://`)))
    throw invalidAddress(kind, `does not begin with ${schemes.map((scheme) => `${scheme}://`).join(" or ")}`);
  const url = URL.parse(address);
  if (url === null || url.hostname === "" || address.includes("#"))
    throw invalidAddress(kind, "is not a valid URL. In a password, write / as %2F, ? as %3F and # as %23");
  return url;
}

function credentialsOf(kind: NotificationChannelKind, { username, password }: URL): Credentials | undefined {
  if (username === "" && password === "") return undefined;
  try {
    return { user: decodeURIComponent(username), password: decodeURIComponent(password) };
  } catch {
    throw invalidAddress(kind, "has a % in its user name or password. Write it as %25");
  }
}

function invalidAddress(kind: NotificationChannelKind, reason: string): DavitError {
  return new DavitError("invalid_input", `cannot add the ${kind} channel: its address ${reason}`, {
    hint: `write it like ${EXAMPLE_BY_KIND[kind]}`,
  });
}
