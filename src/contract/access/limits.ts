// Defines the API schemas and endpoints for the limits of stacks and tokens.

import { z } from "@hono/zod-openapi";
import { LIMIT_NAMES, type LimitName } from "../base/constants.ts";
import { endpoint } from "../base/endpoint.ts";
import { shortText } from "../base/fields.ts";
import type { Infer } from "../base/infer.ts";
import { integer, optional, text } from "../base/response-fields.ts";

const limitsSchema = z
  .object({
    limits: z.array(
      z.object({
        name: z.enum(LIMIT_NAMES),
        /** A count, or bytes. */
        limit: integer,
        /** The usage of the requested stack. If the request names no stack, the highest usage of any stack or token. */
        used: integer,
        /** The stack whose usage `used` shows. For the limit `uploads`, this is a token instead of a stack. */
        usedBy: optional(text),
      }),
    ),
    /** The limits, set by an admin, that apply to the request. An entry without `stack` applies to all stacks. */
    settings: z.array(z.object({ stack: optional(text), name: z.enum(LIMIT_NAMES), limit: integer })),
  })
  .openapi("Limits");
export type LimitsView = Infer<typeof limitsSchema>;

const query = z.strictObject({ stack: optional(shortText.openapi({ description: "a stack's name, or a pattern" })) });
const newLimit = optional(z.union([z.int().min(0), z.null()]));
const newLimits = Object.fromEntries(LIMIT_NAMES.map((name) => [name, newLimit])) as Record<LimitName, typeof newLimit>;

export const getLimits = endpoint("GET /v1/limits", {
  summary: "The limits of a stack or of all stacks, and how much is used",
  access: "read",
  query,
  answer: limitsSchema,
});

export const updateLimits = endpoint("PATCH /v1/limits", {
  summary: "Changes the limits of a stack or of all stacks. Null removes a setting",
  access: "admin",
  query,
  body: z.strictObject(newLimits).openapi("LimitsChange"),
  answer: limitsSchema,
});
