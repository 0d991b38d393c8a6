// Defines the basic field schemas of specifications and requests. Strings and lists have size limits, so that a request
// cannot be unreasonably large.

import { z } from "@hono/zod-openapi";

/** Maximum length of a string field. An argument or environment variable may hold a small file, but not a large one. */
const MAX_TEXT_LENGTH = 131_072;
/** Maximum number of items in a list or map of a specification. */
export const MAX_ITEMS = 1_000;

export const text = z.string().max(MAX_TEXT_LENGTH);
export const texts = z.array(text).max(MAX_ITEMS);
export const textMap = z.record(z.string().max(1_024), text);
export const count = z.int().min(0);
export const durationMs = z.number().min(0);
export const bytes = z.number().min(0);
export const optional = z.exactOptional;
/** A short non-empty string, such as a name, a host or an id. */
export const shortText = z.string().min(1).max(255);
/** Changes to a string map. A null value removes its key. */
export const patchMap = z.record(z.string().max(1_024), z.union([z.string().max(131_072), z.null()]));

export const acceptedRiskSchema = z.enum(["covered", "own_writes", "maybe_last"]);

/** Returns the schema of the query parameter `accept`, for requests that delete the data of volumes. */
export function acceptParam(byDefault: z.infer<typeof acceptedRiskSchema>) {
  const description = `the highest risk of /v1/volume-risks with which data is deleted; by default ${byDefault}`;
  return z.exactOptional(acceptedRiskSchema.openapi({ description }));
}
