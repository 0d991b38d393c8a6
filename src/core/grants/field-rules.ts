// Builds the rule tables that decide which settings a confined token may use. Every field of a specification has a
// rule: "allowed", or a function that returns the grants (permissions from an admin) that the field's value requires. A
// table that lacks a field does not compile. At run time, a field that is not in the table is refused. Pure.

import { type GrantKind, grantOf } from "../model/access/grants.ts";
import type { StackScope } from "./stack-scope.ts";

/** The grant that a setting requires, because a confined token cannot use that setting by default. */
export type RequiredGrant = {
  /** A phrase that follows the name of a service or volume, such as "mounts /etc of its node". */
  readonly what: string;
  /** The grant that allows the setting. Absent if no grant does. */
  readonly grant?: string;
  /** The object that the setting names, written like a grant. Only for a setting that no grant allows. */
  readonly object?: string;
  /** Set if a grant with a `*` is not enough. */
  readonly isExact?: true;
  /** What the user can do instead of asking for the grant. Default: deploy without the setting. */
  readonly remedy?: string;
  /** Set if `remedy` also helps a running service, so that the hint proposes neither its removal nor the grant. */
  readonly isOnlyRemedy?: true;
};

export type Rule<Value> = (value: Value, scope: StackScope) => readonly RequiredGrant[];

type Scalar = string | number | boolean;
/** Only a value without fields of its own can be allowed as a whole. Otherwise a new field would go unchecked. */
type Allowed<Value> = [Value] extends [Scalar | readonly Scalar[]]
  ? "allowed"
  : string extends keyof Value
    ? "allowed"
    : never;

type FieldRule<Value, Parent> =
  | Allowed<Value>
  | ((value: Value, scope: StackScope, parent: Parent) => readonly RequiredGrant[]);
type FieldRules<Parent> = { readonly [Key in keyof Parent]-?: FieldRule<NonNullable<Parent[Key]>, Parent> };

export function requireGrant(what: string, kind: GrantKind, value?: string): readonly RequiredGrant[] {
  return [{ what, grant: grantOf(kind, value) }];
}

/** For a setting that no grant allows. */
export function refused(what: string): readonly RequiredGrant[] {
  return [{ what }];
}

/** Returns the rule for an object, from the rules of all its fields. */
export function fields<Parent extends object>(rules: NoInfer<FieldRules<Parent>>): Rule<Parent> {
  const byName = new Map(Object.entries<FieldRule<unknown, Parent> | "allowed">(rules as never));
  return (parent, scope) =>
    Object.entries(parent).flatMap(([name, value]) => {
      const rule = byName.get(name);
      if (value === undefined || rule === "allowed") return [];
      return rule === undefined ? refused(`has the unknown setting '${name}'`) : rule(value, scope, parent);
    });
}

/** Returns the rule for a union, from the rules of all fields of each kind. */
export function kinds<Union extends { readonly kind: string }>(tables: {
  readonly [Kind in Union["kind"]]: Omit<FieldRules<Extract<Union, { readonly kind: Kind }>>, "kind">;
}): Rule<Union> {
  const rules = new Map(
    Object.entries<object>(tables).map(([kind, table]) => [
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
