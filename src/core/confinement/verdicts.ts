// Provides the means to give every field of a specification a verdict: allowed, or a rule that says which grant its
// value needs. A table that lacks a field does not compile, and a field that it does not know is refused. Pure.

import { type GrantKind, grantOf } from "../model/grants.ts";
import type { StackScope } from "./stack-scope.ts";

/** A setting that a confined token cannot use by default. */
export type Need = {
  /** A phrase that follows the name of a service or volume, such as "mounts /etc of its node". */
  readonly what: string;
  /** The grant that allows it. Absent if none does. */
  readonly grant?: string;
  /** Set if a grant with a `*` is not enough. */
  readonly isExact?: true;
};

export type Rule<Value> = (value: Value, scope: StackScope) => readonly Need[];

type Scalar = string | number | boolean;
/** Only a value without fields of its own can be allowed as a whole. Otherwise a new field in it would pass. */
type Allowed<Value> = [Value] extends [Scalar | readonly Scalar[]]
  ? "allowed"
  : string extends keyof Value
    ? "allowed"
    : never;

type Verdict<Value, Parent> = Allowed<Value> | ((value: Value, scope: StackScope, parent: Parent) => readonly Need[]);
type Verdicts<Parent> = { readonly [Key in keyof Parent]-?: Verdict<NonNullable<Parent[Key]>, Parent> };

export function needs(what: string, kind: GrantKind, value?: string): readonly Need[] {
  return [{ what, grant: grantOf(kind, value) }];
}

/** For a setting that no grant allows. */
export function refused(what: string): readonly Need[] {
  return [{ what }];
}

/** Returns the rule for an object, from the verdicts of all its fields. */
export function fields<Parent extends object>(verdicts: NoInfer<Verdicts<Parent>>): Rule<Parent> {
  const byName = new Map(Object.entries<Verdict<unknown, Parent> | "allowed">(verdicts as never));
  return (parent, scope) =>
    Object.entries(parent).flatMap(([name, value]) => {
      const verdict = byName.get(name);
      if (value === undefined || verdict === "allowed") return [];
      return verdict === undefined ? refused(`has the unknown setting '${name}'`) : verdict(value, scope, parent);
    });
}

/** Returns the rule for a union, from the verdicts of all fields of each kind. */
export function kinds<Union extends { readonly kind: string }>(verdicts: {
  readonly [Kind in Union["kind"]]: Omit<Verdicts<Extract<Union, { readonly kind: Kind }>>, "kind">;
}): Rule<Union> {
  const rules = new Map(
    Object.entries<object>(verdicts).map(([kind, table]) => [
      kind,
      fields<Union>({ ...table, kind: "allowed" } as never),
    ]),
  );
  return (value, scope) => rules.get(value.kind)?.(value, scope) ?? refused(`has the unknown kind '${value.kind}'`);
}

/** Returns the rule for a list, from the rule for its items. */
export function each<Item>(rule: Rule<Item>): Rule<readonly Item[]> {
  return (items, scope) => items.flatMap((item) => rule(item, scope));
}
