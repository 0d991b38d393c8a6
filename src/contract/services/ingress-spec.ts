// Defines the schema of an ingress route: a host and path that lead to a container port of a service, and the proxy's
// options for the route. Routes are not part of the task template, so changing a route replaces no task. An absent
// option means the default. core/model/network/ingress.ts validates the values.

import { z } from "@hono/zod-openapi";
import { bytes, count, durationMs, MAX_ITEMS, optional, text, textMap, texts } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";

export const ingressSpecSchema = z.strictObject({
  /** In lower case. In `*.example.com`, the wildcard matches exactly one label. */
  host: text,
  /** Starts with a slash and has no trailing slash, except for `/`. Matches this path and all paths below it. */
  path: text,
  /** Port inside the container. */
  port: z.int(),
  /**
   * The source of the certificate. `auto`: ACME for public names, the cluster's own CA for others. `internal`: the
   * cluster's own CA. `off`: HTTP only.
   */
  tls: z.union([z.enum(["auto", "internal", "off"]), z.strictObject({ certificate: text })]),
  /** Also serve the route over plain HTTP, instead of redirecting to HTTPS. */
  plainHttp: optional(z.boolean()),
  /**
   * The protocol of the containers. Default: HTTP/1.1. `h2c`: HTTP/2 without TLS, as gRPC needs. `tcp`: TLS
   * passthrough; connections to port 443 are routed by SNI (the host name in the TLS handshake) and are not decrypted.
   */
  protocol: optional(z.enum(["h2c", "tcp"])),
  /** Sticky sessions: a cookie keeps a client on the same task for as long as that task accepts requests. */
  sticky: optional(z.boolean()),
  /** Remove the route's path prefix before the request is forwarded. */
  stripPath: optional(z.boolean()),
  /** How long a container may send nothing before the request fails. Default: DEFAULT_RESPONSE_TIMEOUT_MS. */
  responseTimeoutMs: optional(durationMs),
  /** How long a WebSocket may be idle. Default: DEFAULT_TUNNEL_TIMEOUT_MS. */
  tunnelTimeoutMs: optional(durationMs),
  /** Larger request bodies are rejected with 413, and bodies of unknown length with 411. */
  maxBodyBytes: optional(bytes),
  /** Users for HTTP basic authentication, with crypt(3) hashes of their passwords. */
  users: optional(z.array(z.strictObject({ name: text, hash: text })).max(MAX_ITEMS)),
  /** Headers to set. An empty value removes the header. */
  requestHeaders: optional(textMap),
  responseHeaders: optional(textMap),
  /** Maximum requests per client address within `perMs`. Further requests get 429. */
  rateLimit: optional(z.strictObject({ requests: count, perMs: durationMs })),
  /** If set, only these IP addresses or networks have access. */
  allow: optional(texts),
  deny: optional(texts),
  /** HTML that is shown while maintenance is on. */
  maintenancePage: optional(text),
  /** HTML pages by status code, which replace the proxy's default error pages. */
  errorPages: optional(textMap),
  /** Compress text with gzip for clients that accept it. */
  compress: optional(z.boolean()),
  /** Redirect to the same path at this host name. Older agents ignore it, and serve the route with its other options. */
  redirectTo: optional(text),
  /** Log each request to the node's journal. */
  accessLog: optional(z.boolean()),
});
export type IngressSpec = Infer<typeof ingressSpecSchema>;
export type IngressTls = IngressSpec["tls"];
/** The options that need route-specific proxy configuration. Changing one of them requires a reload of the proxy. */
export type IngressOptions = Omit<IngressSpec, "host" | "path" | "port" | "tls" | "plainHttp">;
