// Derives TypeScript types from schemas, so that each data structure of the API is defined only once.

import type { z } from "@hono/zod-openapi";

/** The deeply readonly output type of a schema. */
export type Of<Schema extends z.ZodType> = Frozen<z.output<Schema>>;

type Frozen<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends readonly (infer Item)[]
      ? readonly Frozen<Item>[]
      : { readonly [Key in keyof T]: Frozen<T[Key]> };
