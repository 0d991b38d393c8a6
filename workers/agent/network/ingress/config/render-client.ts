// Renders the rules that decide who a request's client is, also behind a trusted load balancer. The result goes into
// X-Forwarded-For, where all later rules read it. HAProxy's `set-src` is not used: in version 2.4 it changes the whole
// connection, and one connection of a balancer carries many clients. Pure.

import type { TrustedProxies } from "#core/model/network/ingress.ts";
import { renderAddressAcl } from "./render-backend.ts";

/** Renders the lines for a frontend with public ports. */
export function renderTrust(trusted: TrustedProxies | undefined): readonly string[] {
  if (trusted === undefined) return [];
  return [
    ...renderAddressAcl("is_trusted src", trusted.addresses),
    ...(trusted.except === undefined ? ["acl is_node always_false"] : renderAddressAcl("is_node src", trusted.except)),
    ...(trusted.proxyProtocol ? ["tcp-request connection expect-proxy layer4 if is_trusted !is_node"] : []),
  ];
}

/** Renders the rules that replace the headers about the client. */
export function renderClientHeaders(trusted: TrustedProxies | undefined): readonly string[] {
  const believesHeaders = trusted?.proxyProtocol === false;
  const client = believesHeaders ? "var(txn.client)" : "src";
  return [
    ...(believesHeaders ? READ_FORWARDED : []),
    "http-request del-header Forwarded",
    `http-request set-header X-Forwarded-For %[${client}]`,
    "http-request set-header X-Real-IP %[req.fhdr(x-forwarded-for)]",
    "http-request set-header X-Forwarded-Host %[req.hdr(host)]",
    "http-request set-header X-Forwarded-Port %[dst_port]",
    "http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]",
    ...(believesHeaders ? PASS_ON_HTTPS : []),
  ];
}

/** HAProxy's own splitting respects quotes, with which a client could hide the entry that the balancer appends. */
const lastEntryOf = (header: string): string => `req.fhdr(${header},-1),word(-1,', ')`;

/** `ipmask` fails for anything but an address. The balancer then counts as the client. */
const READ_FORWARDED: readonly string[] = [
  "http-request set-var(txn.client) src",
  `http-request set-var(txn.client) "${lastEntryOf("x-forwarded-for")},regsub(^::ffff:,,i),ipmask(32,128)" if is_trusted !is_node`,
  `http-request set-var(txn.proto) "${lastEntryOf("x-forwarded-proto")},lower" if is_trusted !is_node`,
];

const PASS_ON_HTTPS: readonly string[] = [
  "http-request set-header X-Forwarded-Port 443 if { var(txn.proto) -m str https }",
  "http-request set-header X-Forwarded-Proto https if { var(txn.proto) -m str https }",
];
