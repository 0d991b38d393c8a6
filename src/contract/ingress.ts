// HTTP routes, what they counted, and certificates.

import { z } from "@hono/zod-openapi";
import { optional, text, time } from "./answer-fields.ts";
import { endpoint } from "./endpoint.ts";
import { count } from "./fields.ts";
import { serviceSchema } from "./services.ts";
import { logQuery } from "./tasks.ts";
import type { Of } from "./of.ts";

const state = z.enum(["valid", "waiting", "failing"]);

const ingressRouteSchema = z
  .object({
    host: text,
    path: text,
    /** Full name of the service. */
    service: text,
    port: z.int(),
    /** `auto`, `internal`, `off`, or `certificate NAME`. */
    tls: text,
    /** Absent without TLS. */
    certificate: optional(state),
    /** Why the certificate could not be had, or not be renewed. */
    trouble: optional(text),
    /** Names of the options that it has. */
    options: z.array(text),
    maintenance: z.boolean(),
  })
  .openapi("IngressRoute");
export type IngressRouteView = Of<typeof ingressRouteSchema>;

const figuresSchema = z
  .object({
    /** Answers by the first digit of their status, those that the proxy gave itself included; none for connections led by SNI. */
    answers: z.object({ "1": count, "2": count, "3": count, "4": count, "5": count }),
    /** Requests that were led to the service; connections where they are led by SNI. */
    requests: count,
    bytesIn: count,
    bytesOut: count,
    /** Refused by an option of the route: users, allow, deny, rate limit, body limit. */
    rejected: count,
    /** Tries to connect to a container, beyond the first of a request. */
    retries: count,
    /** Requests for which no container could be reached. */
    unreached: count,
    /** Answers that broke off or were no HTTP. */
    broken: count,
    /** Requests or connections that are open now. */
    open: count,
    /** Mean of the last 1,024 requests until the first byte of the answer, in milliseconds. */
    firstByteMs: count,
    /** Mean of the last 1,024 requests until the end of the answer, in milliseconds. */
    tookMs: count,
  })
  .openapi("IngressFigures");
export type IngressFigures = Of<typeof figuresSchema>;

const ingressStatsSchema = z
  .object({
    /** By name. */
    services: z.array(
      z.object({
        /** Full name. */
        service: text,
        total: figuresSchema,
        /** By name; those that answered. */
        nodes: z.array(z.object({ node: text, figures: figuresSchema })),
      }),
    ),
    /** Nodes whose figures are not in it. */
    missing: z.array(z.object({ node: text, reason: text })),
  })
  .openapi("IngressStats");
/** What the ingress of all nodes has counted. */
export type IngressStatsView = Of<typeof ingressStatsSchema>;

const certificateSchema = z
  .object({
    name: text,
    source: z.enum(["acme", "internal", "own"]),
    hosts: z.array(text),
    /** `valid`: there is one; `waiting`: it is being asked for; `failing`: it could not be had. */
    state,
    issuer: optional(text),
    notBefore: optional(time),
    notAfter: optional(time),
    renewsAt: optional(time),
    trouble: optional(text),
    nextTryAt: optional(time),
    index: z.int(),
  })
  .openapi("Certificate");
export type CertificateView = Of<typeof certificateSchema>;

const authoritySchema = z.object({ certificatePem: text, notAfter: time }).openapi("Authority");
export type AuthorityView = Of<typeof authoritySchema>;

const certificateRequestSchema = z
  .strictObject({ certificatePem: z.string().max(131_072), keyPem: z.string().max(32_768) })
  .openapi("CertificateRequest");
/** PEM texts. */
export type CertificateRequest = Of<typeof certificateRequestSchema>;

const maintenanceRequestSchema = z.strictObject({ on: z.boolean() }).openapi("Maintenance");

export const listIngress = endpoint("GET /v1/ingress", {
  summary: "Lists the ingress routes, sorted by host name",
  access: "read",
  answer: z.array(ingressRouteSchema),
  isCached: true,
});

export const getIngressStats = endpoint("GET /v1/ingress/stats", {
  summary: "Traffic of each service through the ingress proxies, in total and by node",
  access: "read",
  query: z.strictObject({
    service: z.exactOptional(z.string().min(1).max(255).openapi({ description: "only this service: name or ID" })),
  }),
  answer: ingressStatsSchema,
});

export const getMetrics = endpoint("GET /v1/metrics", {
  summary: "Metrics of nodes, tasks and ingress, in the text format of Prometheus",
  access: "read",
  sends: "text",
});

export const getAccessLog = endpoint("GET /v1/services/{ref}/access-log", {
  summary: "Access log of a service's routes, if they have `access_log`: events `log` and `note`",
  access: "read",
  query: logQuery,
  sends: "events",
});

export const setMaintenance = endpoint("POST /v1/services/{ref}/maintenance", {
  summary: "Turns the maintenance page of a service on or off",
  access: "deploy",
  ifMatch: true,
  body: maintenanceRequestSchema,
  answer: serviceSchema,
});

export const listCertificates = endpoint("GET /v1/certificates", {
  summary: "Lists the TLS certificates",
  access: "read",
  answer: z.array(certificateSchema),
});

export const getAuthority = endpoint("GET /v1/authority", {
  summary: "The certificate of the cluster's internal CA, for clients that should trust it",
  access: "read",
  answer: authoritySchema,
});

export const putCertificate = endpoint("PUT /v1/certificates/{name}", {
  summary: "Adds your own certificate; its key is stored encrypted",
  access: "admin",
  ifMatch: true,
  body: certificateRequestSchema,
  answer: certificateSchema,
  etag: true,
});

export const removeCertificate = endpoint("DELETE /v1/certificates/{name}", {
  summary: "Removes a certificate that you added",
  access: "admin",
  ifMatch: true,
});

export const renewCertificate = endpoint("POST /v1/certificates/{name}/renew", {
  summary: "Renews a certificate now",
  access: "admin",
  ifMatch: true,
  answer: certificateSchema,
  etag: true,
});
