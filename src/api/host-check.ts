// Protects against DNS rebinding by checking that the Host header names a loopback address. A web page can point its
// own domain at 127.0.0.1, but its requests still carry that domain and are refused here. Pure.

import { DavitError } from "../core/model/errors.ts";

const LOOPBACK_HOSTS: readonly string[] = ["localhost", "127.0.0.1", "[::1]"];

/** Whether the host is a loopback name or address. */
export function isLoopback(host: string): boolean {
  return host === "::1" || LOOPBACK_HOSTS.includes(host) || /^127\.[\d.]+$/.test(host);
}

/** Throws `forbidden` unless the Host header names a loopback address. The port is ignored. */
export function checkHost(header: string | undefined): void {
  const host = (header ?? "").toLowerCase().replace(/:\d+$/, "");
  if (isLoopback(host)) return;
  throw new DavitError("forbidden", "the Host header does not name this server", {
    hint: "use 127.0.0.1",
  });
}
