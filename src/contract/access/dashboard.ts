// Defines the API schemas and endpoints for serving the dashboard through the ingress proxy, and for invitation links.

import { z } from "@hono/zod-openapi";
import { endpoint } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { optional, text, timestamp } from "../base/response-fields.ts";
import { tokenSchema } from "./access.ts";

const dashboardSchema = z
  .object({
    enabled: z.boolean(),
    url: optional(text),
    /** Absent until a certificate for the host name exists. `internal` is the cluster's own CA. */
    certificateSource: optional(z.enum(["acme", "internal", "own"])),
    /** The last error in issuing or renewing the certificate. */
    certificateError: optional(text),
    /** Empty while the dashboard is disabled. */
    nodes: z.array(
      z.object({
        name: text,
        /** `pending`: not serving yet. `unavailable`: the node is not connected, or has no ingress. */
        state: z.enum(["serving", "pending", "unavailable"]),
        reason: optional(text),
      }),
    ),
  })
  .openapi("Dashboard");
export type DashboardView = Infer<typeof dashboardSchema>;

const dashboardRequestSchema = z
  .strictObject({
    host: shortText,
    /** Accepts the same values as `tls` of an ingress route, except `off`. Default: `auto`. */
    tls: optional(z.union([z.enum(["auto", "internal"]), z.strictObject({ certificate: shortText })])),
  })
  .openapi("DashboardRequest");

const invitationRequestSchema = z
  .strictObject({
    /** Default: one day. */
    expiresInSeconds: optional(z.int().min(1)),
  })
  .openapi("InvitationRequest");

const invitationSchema = z.object({ url: text, expiresAt: timestamp, token: tokenSchema }).openapi("Invitation");

export const getDashboard = endpoint("GET /v1/dashboard", {
  summary: "Shows at which address the ingress serves the dashboard, and on which nodes",
  access: "read",
  answer: dashboardSchema,
});

export const enableDashboard = endpoint("PUT /v1/dashboard", {
  summary: "Serves the dashboard at a host name of the ingress",
  access: "admin",
  body: dashboardRequestSchema,
  answer: dashboardSchema,
});

export const disableDashboard = endpoint("DELETE /v1/dashboard", {
  summary: "Removes the dashboard from the ingress, and ends all its sessions and invitations",
  access: "admin",
});

export const createInvitation = endpoint("POST /v1/tokens/{ref}/invitation", {
  summary: "Creates a link that logs one browser in to the dashboard with this token. It replaces an earlier link",
  access: "admin",
  body: invitationRequestSchema,
  answer: invitationSchema,
  status: 201,
});
