// Defines the API schemas and endpoints for ingress routes, their traffic statistics, and certificates.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { count, texts } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp } from "../base/response-fields.ts";
import { maintainedServiceSchema } from "../services/services.ts";
import { accessLogQuery } from "../services/tasks.ts";

const certificateStateSchema = z.enum(["valid", "waiting", "failing"]);

const ingressRouteSchema = z
  .object({
    host: text,
    path: text,
    /** Full name of the service. */
    service: text,
    port: z.int(),
    /** `auto`, `internal`, `off`, or `certificate NAME`. */
    tls: text,
    /** The state of the route's certificate. Absent without TLS. */
    certificate: optional(certificateStateSchema),
    /** The last error in issuing or renewing the certificate. */
    trouble: optional(text),
    /** Why the route has no working task. Absent while its service starts, sleeps or is stopped. */
    problem: optional(text),
    /** Names of the options that are set on the route. */
    options: z.array(text),
    maintenance: z.boolean(),
  })
  .openapi("IngressRoute");
export type IngressRouteView = Infer<typeof ingressRouteSchema>;

const trafficStatsSchema = z
  .object({
    /**
     * The number of responses by the first digit of the status code, including responses that the proxy generated. TLS
     * passthrough connections, which are routed by SNI, are not counted.
     */
    answers: z.object({ "1": count, "2": count, "3": count, "4": count, "5": count }),
    /** Requests that were routed to the service. For TLS passthrough routes, this counts connections. */
    requests: count,
    bytesIn: count,
    bytesOut: count,
    /** Requests that an option of the route rejected: users, allow, deny, rate limit or body limit. */
    rejected: count,
    /** Attempts to connect to a container, not counting the first attempt of each request. */
    retries: count,
    /** Requests for which no container could be reached. */
    unreached: count,
    /** Responses that were incomplete or not valid HTTP. */
    broken: count,
    /** Requests or connections that are open now. */
    open: count,
    /** Mean time until the first byte of the response, over the last 1,024 requests. */
    firstByteMs: count,
    /** Mean time until the end of the response, over the last 1,024 requests. */
    tookMs: count,
  })
  .openapi("IngressFigures");
export type TrafficStats = Infer<typeof trafficStatsSchema>;

const ingressStatsSchema = z
  .object({
    /** Sorted by name. */
    services: z.array(
      z.object({
        /** Full name of the service. */
        service: text,
        total: trafficStatsSchema,
        /** The nodes that responded, sorted by name. `figures` are the node's traffic statistics. */
        nodes: z.array(z.object({ node: text, figures: trafficStatsSchema })),
      }),
    ),
    /** The nodes whose statistics could not be collected. */
    missing: z.array(z.object({ node: text, reason: text })),
  })
  .openapi("IngressStats");
/** The traffic statistics of the ingress proxies of all nodes. */
export type IngressStatsView = Infer<typeof ingressStatsSchema>;

const certificateSchema = z
  .object({
    name: text,
    source: z.enum(["acme", "internal", "own"]),
    hosts: z.array(text),
    /**
     * `valid`: a certificate exists. `waiting`: it has been requested. `failing`: it could not be issued, and the field
     * `trouble` holds the last error.
     */
    state: certificateStateSchema,
    issuer: optional(text),
    notBefore: optional(timestamp),
    notAfter: optional(timestamp),
    renewsAt: optional(timestamp),
    trouble: optional(text),
    nextTryAt: optional(timestamp),
    index: z.int(),
  })
  .openapi("Certificate");
export type CertificateView = Infer<typeof certificateSchema>;

const authoritySchema = z.object({ certificatePem: text, notAfter: timestamp }).openapi("Authority");
export type AuthorityView = Infer<typeof authoritySchema>;

const certificateRequestSchema = z
  .strictObject({ certificatePem: z.string().max(131_072), keyPem: z.string().max(32_768) })
  .openapi("CertificateRequest");
/** A certificate and its private key, in PEM format. */
export type CertificateRequest = Infer<typeof certificateRequestSchema>;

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
  summary: "Metrics of problems, nodes, services, jobs and ingress, in the text format of Prometheus",
  access: "read",
  sends: "text",
});

export const getAccessLog = endpoint("GET /v1/services/{ref}/access-log", {
  summary:
    "Access log of a service's routes, if they have `access_log`: server-sent events of the types `log` and `note`",
  access: "read",
  query: accessLogQuery,
  sends: "events",
});

export const setMaintenance = endpoint("POST /v1/services/{ref}/maintenance", {
  summary: "Turns the maintenance page of a service on or off, and waits for the nodes to apply that",
  access: "deploy",
  ifMatch: true,
  body: maintenanceRequestSchema,
  answer: maintainedServiceSchema,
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

const trustSchema = z
  .object({
    addresses: z.array(text),
    proxyProtocol: z.boolean(),
    /** After a change: the nodes that have not applied it in time. */
    laggingNodes: optional(z.array(text)),
  })
  .openapi("IngressTrust");

export const getIngressTrust = endpoint("GET /v1/ingress/trust", {
  summary: "The load balancers that may name their clients to the ingress",
  access: "read",
  answer: trustSchema,
});

export const setIngressTrust = endpoint("PUT /v1/ingress/trust", {
  summary: "Replaces the list of trusted load balancers, and waits for the nodes",
  access: "admin",
  body: z.strictObject({ addresses: texts, proxyProtocol: z.boolean() }).openapi("IngressTrustChange"),
  answer: trustSchema,
});
