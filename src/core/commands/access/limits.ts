// Enforces the limits of stacks, and defines the command that changes them. A change is refused only if it makes a
// quantity grow and the quantity ends above its limit. So a stack that is above a limit can still run, be deployed and
// shrink. A scope is the name of a stack, or a pattern such as `shop-pr-*` that matches several stacks. Pure.

import { deepEqual } from "../../base/canonical.ts";
import { DavitError } from "../../base/errors.ts";
import { hasConfinedWriter } from "../../facts/access/confined-stacks.ts";
import { clusterOf } from "../../facts/nodes/nodes.ts";
import {
  type MeasuredState,
  measureStacks,
  selectorOf,
  type StackSize,
  taskCountOf,
} from "../../facts/stacks/stack-size.ts";
import {
  formatAmount,
  historyLimitOf,
  LIMIT_NAMES,
  limitHint,
  type LimitName,
  limitOf,
  LIMITS,
  type LimitSetting,
  type LimitValues,
} from "../../model/access/limits.ts";
import { stateAfter } from "../../model/draft-state.ts";
import { listOf, replaceList } from "../../model/lists.ts";
import type { Change } from "../../model/records.ts";
import type { StackSpec } from "../../model/services/service-spec.ts";
import { isStackPattern, matchesStack, STACK_NAME_RULE } from "../../model/services/stack-name.ts";
import type { State } from "../../model/world.ts";
import { type Command, eventOf, outcomeOf, unchanged } from "../base/command.ts";
import { MAX_REPLICAS } from "../checks/check-spec.ts";

export function limitSettingsOf(state: Pick<State, "limitSetting">): readonly LimitSetting[] {
  return listOf(state, "limitSetting");
}

/** Measures a stack, or all stacks of a pattern together. Without `scope`, measures what belongs to no stack. */
export function sizeOfScope(state: MeasuredState, scope: string | undefined): StackSize {
  return measureStacks(state, selectorOf(scope));
}

/** Throws `too_large` if the changes take a stack past a limit. */
export function checkLimits(before: State, after: State, changes: readonly Change[]): void {
  for (const stack of new Set(changes.flatMap(stacksThatMayGrow)))
    checkGrowth(before, stack, sizeOfScope(after, stack));
}

/** Applies the limits to the sum of the pattern's stacks, because a token with a pattern can create any number of them. */
export function withinLimits<Result>(command: Command<Result>, pattern: string): Command<Result> {
  return (state, context) => {
    const outcome = command(state, { ...context, limitedPattern: pattern });
    if (outcome.changes.flatMap(stacksThatMayGrow).length > 0)
      checkGrowth(state, pattern, sizeOfScope(stateAfter(state, outcome.changes), pattern));
    return outcome;
  };
}

/**
 * Refuses a specification that exceeds a limit by itself. This check only counts tasks and ports, so it is cheap and
 * runs before all other checks. The limit of a `pattern` comes first, because raising that of the stack would not help.
 */
export function checkRequestedSize(state: State, { name, services }: StackSpec, pattern: string | undefined): void {
  // Skip services with more than MAX_REPLICAS. Raising the stack's limit would not help them, and a later check reports
  // them with a more fitting error.
  const taskCounts = services.map((spec) => taskCountOf(spec, state)).filter((count) => count <= MAX_REPLICAS);
  const tasks = taskCounts.reduce((sum, count) => sum + count, 0);
  const ports = services.reduce((count, { template }) => count + template.ports.length, 0);
  if (pattern !== undefined) {
    const others = measureStacks(state, (stack) => stack !== name && matchesStack(pattern, stack));
    checkGrowth(state, pattern, { tasks: others.tasks + tasks, ports: others.ports + ports });
  }
  checkGrowth(state, name, { tasks, ports });
}

function checkGrowth(state: State, scope: string | undefined, next: Partial<StackSize>): void {
  const settings = limitSettingsOf(state);
  const isConfined = hasConfinedWriter(state, scope);
  const exceeds = (name: keyof StackSize, limit: number): boolean => {
    const amount = next[name] ?? 0;
    return amount > limit && amount > sizeOfScope(state, scope)[name];
  };
  const refusal = (amount: string, limit: string, hint: string): DavitError =>
    new DavitError("too_large", `${describeScope(scope)} would have ${amount}, and the limit is ${limit}`, { hint });
  for (const name of LIMIT_NAMES) {
    const limit = limitOf(settings, name, scope, isConfined);
    if (name === "uploads" || !exceeds(name, limit)) continue;
    const amount = next[name] ?? 0;
    const hint = limitHint(name, amount, scope);
    throw refusal(`${formatAmount(name, amount)} ${LIMITS[name].noun}`, formatAmount(name, limit), hint);
  }
  const historyLimit = historyLimitOf(settings, scope);
  if (exceeds("history", historyLimit))
    throw refusal(
      `${formatAmount("specifications", next.history ?? 0)} of stored versions`,
      formatAmount("specifications", historyLimit),
      "remove services with large earlier versions, or unused images. An admin raises this limit together with --specifications of `davit limits`",
    );
}

function describeScope(scope: string | undefined): string {
  if (scope === undefined) return "the objects that belong to no stack";
  return scope.endsWith("*") ? `the stacks ${scope} together` : `stack ${scope}`;
}

/**
 * Returns the stacks whose size the change may increase. Changes to the contents of configs and the values of secrets
 * are ignored, because they are always written together with a record that names their stack.
 */
function stacksThatMayGrow(change: Change): readonly (string | undefined)[] {
  if (change.op !== "put") return [];
  const { kind, record } = change;
  if (kind === "serviceVersion") return [record.spec.stack];
  if (kind === "deployment") return [record.stack];
  if (kind === "namedConfig") return [record.entry.stack];
  const hasStack =
    kind === "service" || kind === "volume" || kind === "network" || kind === "secret" || kind === "image";
  return hasStack ? [record.stack] : [];
}

/** Sets limits for a stack or a pattern, or without `stack` for all stacks. Null removes a setting. */
export function setLimits(
  stack: string | undefined,
  patch: { readonly [Name in LimitName]?: number | null },
): Command<undefined> {
  return (state) => {
    checkLimitScope(stack);
    const settings = limitSettingsOf(state);
    const before = settings.find((setting) => setting.stack === stack)?.values ?? {};
    const values: LimitValues = Object.fromEntries(
      Object.entries({ ...before, ...patch }).filter(([, value]) => value !== null),
    );
    if (deepEqual(before, values)) return unchanged(undefined);
    const own = Object.keys(values).length === 0 ? [] : [{ ...(stack === undefined ? {} : { stack }), values }];
    const limits = [...settings.filter((setting) => setting.stack !== stack), ...own];
    const changed = LIMIT_NAMES.filter((name) => before[name] !== values[name]).map(
      (name) => `${name} ${formatAmount(name, limitOf(limits, name, stack, hasConfinedWriter(state, stack)))}`,
    );
    const message = `limits of ${stack === undefined ? "all stacks" : describeScope(stack)} changed: ${changed.join(", ")}`;
    const event = eventOf("cluster.limits_changed", clusterOf(state), message);
    return outcomeOf(undefined, replaceList(state, "limitSetting", limits), [event]);
  };
}

/** Throws `invalid_input` unless `scope` is absent, a stack's name, or the start of a name followed by `*`. */
export function checkLimitScope(scope: string | undefined): void {
  if (scope === undefined || isStackPattern(scope)) return;
  throw new DavitError("invalid_input", `'${scope}' is neither a stack's name nor a pattern such as shop-pr-*`, {
    hint: STACK_NAME_RULE,
  });
}
