// Fits numbers into the types of Docker's clients. davit's API also accepts fractions and huge values, and one number that
// a client cannot decode makes it refuse a whole list of services or tasks. Pure.

import { isRecord } from "./shapes.ts";

/** A round number below the limit of Go's int64. */
const MAX_INTEGER = 9e18;
const MAX_FILE_MODE = 2 ** 32 - 1;

/** Returns a part of a Swarm specification with each number replaced by the nearest one that its field can hold. */
export function withNumbersInRange<Value>(value: Value): Value {
  return fit(value, "") as Value;
}

function fit(value: unknown, field: string): unknown {
  if (Array.isArray(value)) return value.map((item) => fit(item, field));
  if (isRecord(value)) return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, fit(item, key)]));
  if (typeof value !== "number" || field === "MaxFailureRatio") return value;
  return Math.max(-MAX_INTEGER, Math.min(Math.round(value), field === "Mode" ? MAX_FILE_MODE : MAX_INTEGER));
}
