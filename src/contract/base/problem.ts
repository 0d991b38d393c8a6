// Defines the API's error response: problem+json (RFC 9457) with a stable code and a hint. `wayOut` is the former name
// of `hint` and is still sent for clients that read it.

import { z } from "@hono/zod-openapi";
import type { DangerKind, ErrorCode, ErrorKind } from "./constants.ts";
import type { Infer } from "./infer.ts";
import { optional, text, integer } from "./response-fields.ts";

const kind = optional(z.string() as unknown as z.ZodType<ErrorKind>);

/** Harm that a request would do, and that it does not name. */
export const dangerSchema = z
  .object({
    /** A request agrees to the danger by sending this in the header `davit-consent`. */
    id: text,
    kind: z.string() as unknown as z.ZodType<DangerKind>,
    subject: text,
    message: text,
    hint: text,
  })
  .openapi("Danger");
export type DangerView = Infer<typeof dangerSchema>;

/** The field `dangers` of a refusal or a dry run. Absent if there are none. */
export const dangersField = optional(z.array(dangerSchema));

export const problemSchema = z
  .object({
    type: text,
    title: text,
    status: integer,
    // A plain string in the OpenAPI document, so that existing clients accept codes that are added later.
    code: z.string() as unknown as z.ZodType<ErrorCode>,
    /** The specific cause, for errors that a client can react to. */
    kind,
    detail: text,
    hint: optional(text),
    wayOut: optional(text),
    dangers: dangersField,
    errors: optional(
      z.array(
        z.object({
          where: optional(text),
          kind,
          /** If the host has already joined: its node name. */
          node: optional(text),
          message: text,
          hint: optional(text),
          wayOut: optional(text),
        }),
      ),
    ),
  })
  .openapi("Problem");
export type Problem = Infer<typeof problemSchema>;
