// Checks a request body against a shape (a function that validates one JSON value), and names the first field that does
// not fit. It follows Docker's JSON decoder: the case of field names does not matter, and null is the same as absent.
// Unknown fields are refused. No schema library is used, because this code runs in the CLI, and loading one takes
// longer than most commands do. Pure.

import { DavitError } from "#core/base/errors.ts";

/** Returns the value with Docker's own field names and without nulls. Throws `invalid_input` or `not_supported`. */
export type Shape = (value: unknown, path: string) => unknown;

/** The limits of davit's own API. */
const MAX_TEXT_CHARS = 131_072;
const MAX_ITEMS = 1_000;
/** A message quotes at most this much of a name or a value. */
const MAX_QUOTED_CHARS = 80;

export function quote(value: string): string {
  return `'${value.slice(0, MAX_QUOTED_CHARS)}'`;
}

export function invalidField(path: string, problem: string): DavitError {
  return new DavitError("invalid_input", `invalid request: ${path === "" ? "its body" : path} ${problem}`);
}

export function unsupported(what: string, hint: string): DavitError {
  return new DavitError("not_supported", `davit does not support ${what}`, { hint });
}

export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function scalar(description: string, fits: (value: unknown) => boolean): Shape {
  return (value, path) => {
    if (!fits(value)) throw invalidField(path, `must be ${description}`);
    return value;
  };
}

export function textUpTo(maxChars: number): Shape {
  return scalar(
    `a string of at most ${maxChars} characters`,
    (value) => typeof value === "string" && value.length <= maxChars,
  );
}

/** Durations in nanoseconds can exceed the safe integers, so the default limit is that of Go's int64. */
export function integer(min = 0, max = 2 ** 63): Shape {
  return scalar(
    max === 2 ** 63 ? `a whole number of at least ${min}` : `a whole number from ${min} to ${max}`,
    (value) => typeof value === "number" && Number.isInteger(value) && value >= min && value <= max,
  );
}

export const text = textUpTo(MAX_TEXT_CHARS);
export const flag = scalar("true or false", (value) => typeof value === "boolean");
export const fraction = scalar(
  "a number from 0 to 1",
  (value) => typeof value === "number" && value >= 0 && value <= 1,
);

/** An empty string is the same as absent. */
export function oneOf(...words: readonly string[]): Shape {
  return (value, path) => {
    if (value === "") return undefined;
    if (typeof value === "string" && words.includes(value.toLowerCase())) return value.toLowerCase();
    const given = typeof value === "string" ? `, not ${quote(value)}` : "";
    throw invalidField(path, `must be ${words.join(" or ")}${given}`);
  };
}

export function listOf(item: Shape): Shape {
  return (value, path) => {
    if (!Array.isArray(value) || value.length > MAX_ITEMS)
      throw invalidField(path, `must be a list of at most ${MAX_ITEMS} items`);
    return value.map((each, index) => item(each, `${path}[${index}]`));
  };
}

export const texts = listOf(text);

export const textMap: Shape = (value, path) => {
  if (!isRecord(value) || Object.keys(value).length > MAX_ITEMS)
    throw invalidField(path, `must be an object with at most ${MAX_ITEMS} strings`);
  for (const [key, each] of Object.entries(value)) text(each, `${path}[${quote(key)}]`);
  return value;
};

export function fields(shapes: Readonly<Record<string, Shape>>): Shape {
  const byLowerCase = new Map(Object.entries(shapes).map(([name, shape]) => [name.toLowerCase(), { name, shape }]));
  return (value, path) => {
    if (!isRecord(value)) throw invalidField(path, "must be an object");
    const entries = Object.entries(value).flatMap(([key, each]) => {
      const field = byLowerCase.get(key.toLowerCase());
      if (field === undefined) throw invalidField(path, `has the field ${quote(key)}, which davit does not know`);
      const checked = each === null ? undefined : field.shape(each, path === "" ? field.name : `${path}.${field.name}`);
      return checked === undefined ? [] : [[field.name, checked] as const];
    });
    return Object.fromEntries(entries);
  };
}

/**
 * The shape of a field that davit does not support. Clients send such fields even if the user did not set them, so zero
 * values and `defaults` are accepted.
 */
export function refused(hint: string, ...defaults: readonly unknown[]): Shape {
  const isZero = (value: unknown): boolean => value === null || value === false || value === "" || value === 0;
  return (value, path) => {
    const isUnset = typeof value === "object" && value !== null ? Object.values(value).every(isZero) : isZero(value);
    if (!isUnset && !defaults.includes(value)) throw unsupported(path, hint);
    return undefined;
  };
}
