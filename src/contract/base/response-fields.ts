// Defines the basic field schemas of API responses. They have no limits, because responses are not validated at run
// time.

import { z } from "@hono/zod-openapi";

export const text = z.string();
export const integer = z.int();
/** ISO 8601, in UTC. */
export const timestamp = z.iso.datetime();
export const optional = z.exactOptional;
