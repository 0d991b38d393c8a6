// Parses, validates and evaluates placement constraints, such as `node.labels.zone in (a, b)` or the comparison
// `node.labels.disk_gb >= 500`. A value may be a pattern with `*` and `?`, or a CIDR network for addresses. Patterns
// are user input, so matching must stay fast: its worst-case time is proportional to the pattern's length multiplied by
// the value's length. Pure.

import { NODE_ROLES } from "#contract/base/constants.ts";
import { closestMatch } from "../../base/closest-match.ts";
import { assertNever } from "../../base/invariant.ts";
import { isNetwork, overlaps } from "../../base/ip-address.ts";
import { ownValue } from "../../base/own-value.ts";
import { FORMER_NAMES_LABEL } from "../../model/cluster/rebuild.ts";
import type { Node, NodeStatus } from "../../model/records.ts";
import { type Constraint, CONSTRAINT_OPERATORS, type ConstraintOperator } from "../../model/services/service-spec.ts";
import { MAIN_SITE, siteOf } from "./sites.ts";

type Predicate = (value: string | undefined) => boolean;

/**
 * Caches the compiled predicate of each constraint, because it is evaluated for every node. Records are immutable, so
 * the cache is never stale.
 */
const PREDICATE_CACHE = new WeakMap<Constraint, Predicate>();

/**
 * Whether a node meets a constraint. If the node lacks the attribute, no value matches: `!=` and `notin` are true, and
 * numeric comparisons are false. A node with `defaultManager` stands in for a manager while none is promoted, so it
 * meets constraints for both roles.
 */
export function meetsConstraint(constraint: Constraint, node: Node, status: NodeStatus | undefined): boolean {
  const predicate = predicateOf(constraint);
  if (node.defaultManager !== undefined && constraint.attribute === "node.role" && predicate("manager")) return true;
  const formerNames = constraint.attribute === "node.hostname" ? formerNamesOf(node) : [];
  if (formerNames.length > 0) return meetsByName(constraint, node.name, formerNames);
  return predicate(attributeOf(node, status, constraint.attribute));
}

/** A node counts as each of the nodes that it has replaced. But a constraint that excludes its present name holds. */
export function meetsByName(constraint: Constraint, name: string, formerNames: readonly string[]): boolean {
  const predicate = predicateOf(constraint);
  if (formerNames.length === 0) return predicate(name);
  const excludes = constraint.operator === "!=" || constraint.operator === "notin";
  return excludes ? predicate(name) && formerNames.some(predicate) : predicate(name) || formerNames.some(predicate);
}

/** Returns the names of the nodes whose place this one has taken in a rebuild. */
export function formerNamesOf({ labels }: Pick<Node, "labels">): readonly string[] {
  return labels[FORMER_NAMES_LABEL]?.split(",") ?? [];
}

/** Whether only a manager meets the constraint. */
export function requiresManager(constraint: Constraint): boolean {
  const predicate = predicateOf(constraint);
  return constraint.attribute === "node.role" && predicate("manager") && !predicate("worker");
}

/**
 * Whether a constraint admits edge nodes: it names sites, edge nodes, or single nodes. `node.site != shop` does not,
 * because the main site meets it too.
 */
export function asksForEdgeNode(constraint: Constraint): boolean {
  const { attribute, operator, value } = constraint;
  const isPositive = operator === "==" || operator === "in";
  if (attribute === "node.hostname" || attribute === "node.id") return isPositive && !isPattern(value);
  if (attribute !== "node.site" && attribute !== "node.edge") return false;
  return isPositive || !predicateOf(constraint)(attribute === "node.site" ? MAIN_SITE : "false");
}

export function predicateOf(constraint: Constraint): Predicate {
  let predicate = PREDICATE_CACHE.get(constraint);
  if (predicate === undefined) {
    predicate = compilePredicate(constraint);
    PREDICATE_CACHE.set(constraint, predicate);
  }
  return predicate;
}

function compilePredicate({ attribute, operator, value }: Constraint): Predicate {
  const isOneOf = (patterns: readonly string[]): Predicate => {
    const matchers = patterns.map((pattern) => matcherOf(attribute, pattern));
    return (actual) => actual !== undefined && matchers.some((matches) => matches(actual));
  };
  const numericPredicate = (compare: (a: number, b: number) => boolean): Predicate => {
    return (actual) => actual !== undefined && DECIMAL.test(actual) && compare(Number(actual), Number(value));
  };
  switch (operator) {
    case "==":
      return isOneOf([value]);
    case "!=":
      return not(isOneOf([value]));
    case "in":
      return isOneOf(parseValueList(value));
    case "notin":
      return not(isOneOf(parseValueList(value)));
    case "exists":
      return (actual) => actual !== undefined;
    case "!exists":
      return (actual) => actual === undefined;
    case "<":
      return numericPredicate((a, b) => a < b);
    case "<=":
      return numericPredicate((a, b) => a <= b);
    case ">":
      return numericPredicate((a, b) => a > b);
    case ">=":
      return numericPredicate((a, b) => a >= b);
    default:
      return assertNever(operator);
  }
}

function not(predicate: Predicate): Predicate {
  return (actual) => !predicate(actual);
}

/**
 * Describes why a node fails a constraint, such as "lacks label disk=ssd" or "has label gpu", in singular and plural.
 */
export function describeUnmetConstraint({ attribute, operator, value }: Constraint): {
  readonly singular: string;
  readonly plural: string;
} {
  const name = attribute.replace(/^node\.labels\./, "label ").replace(/^engine\.labels\./, "engine label ");
  if (operator === "!exists") return { singular: `has ${name}`, plural: `have ${name}` };
  if (operator === "!=") return { singular: `has ${name}=${value}`, plural: `have ${name}=${value}` };
  const shortForm = { "==": `${name}=${value}`, exists: name }[operator as string];
  const isList = operator === "in" || operator === "notin";
  const description = shortForm ?? `${name} ${operator} ${isList ? `(${value})` : value}`;
  return { singular: `lacks ${description}`, plural: `lack ${description}` };
}

export type NodeLabel = { readonly name: string; readonly value: string };

/** Returns the label that would make a node meet the constraint, if the constraint requires exactly one label value. */
export function requiredLabel({ attribute, operator, value }: Constraint): NodeLabel | undefined {
  const name = /^node\.labels\.(.+)$/.exec(attribute)?.[1];
  return name !== undefined && operator === "==" && /^[\w./-]+$/.test(value) ? { name, value } : undefined;
}

/** Whether a node can run one of the platforms, such as "linux/amd64". An empty list allows any platform. */
export function supportsAnyPlatform(
  platforms: readonly string[],
  status: Pick<NodeStatus, "platform"> | undefined,
): boolean {
  if (platforms.length === 0) return true;
  return platforms.some((platform) => {
    const [os = "", architecture = ""] = platform.split("/");
    const matchesArchitecture =
      normalizeArchitecture(architecture) === normalizeArchitecture(status?.platform.arch ?? "");
    return os === status?.platform.os && (architecture === "" || matchesArchitecture);
  });
}

/** Matches the decimal numbers that comparison operators accept. */
const DECIMAL = /^-?\d+(\.\d+)?$/;

const SYMBOL_SYNTAX = /^\s*([^\s=!<>~]+)\s*([=!<>~]+)\s*(.*?)\s*$/;
const SET_SYNTAX = /^\s*(\S+)\s+(in|notin|not\s+in)\s*\((.*)\)\s*$/;
const EXISTS_SYNTAX = /^\s*(\S+)\s+(exists|!\s*exists|not\s+exists)\s*$/;
const FIRST_TWO_WORDS = /^\s*(\S+)\s+(\S+)/;
const OPERATOR_SUGGESTIONS: Readonly<Record<string, ConstraintOperator>> = {
  "=": "==",
  "===": "==",
  "=~": "==",
  "~": "==",
  "!": "!=",
  "<>": "!=",
  "!==": "!=",
  "!~": "!=",
  "=>": ">=",
  "=<": "<=",
};

export type ParsedConstraint = { readonly constraint: Constraint } | { readonly problem: string };

/** Parses one constraint. On failure, `problem` quotes the text and suggests the closest valid form. */
export function parseConstraint(text: string): ParsedConstraint {
  const parsed = parseSyntax(text);
  if ("problem" in parsed) return parsed;
  const problem = constraintProblem(parsed.constraint);
  return problem === undefined ? parsed : { problem };
}

function parseSyntax(text: string): ParsedConstraint {
  const existsMatch = EXISTS_SYNTAX.exec(text);
  if (existsMatch !== null)
    return toParsedConstraint(existsMatch[1], existsMatch[2] === "exists" ? "exists" : "!exists", "");
  const setMatch = SET_SYNTAX.exec(text);
  if (setMatch !== null)
    return toParsedConstraint(
      setMatch[1],
      setMatch[2] === "in" ? "in" : "notin",
      parseValueList(setMatch[3] ?? "")
        .toSorted()
        .join(", "),
    );
  const symbolMatch = SYMBOL_SYNTAX.exec(text);
  const operator = CONSTRAINT_OPERATORS.find((known) => known === symbolMatch?.[2]);
  if (symbolMatch !== null && operator !== undefined)
    return toParsedConstraint(symbolMatch[1], operator, symbolMatch[3] ?? "");
  const invalidOperator = symbolMatch?.[2] ?? FIRST_TWO_WORDS.exec(text)?.[2];
  if (invalidOperator === undefined)
    return { problem: `'${text}' is not a constraint: write node.labels.disk == ssd, or != instead of ==` };
  if (/^(in|notin)\b/.test(invalidOperator))
    return { problem: `'${text}': write its values in parentheses: ${invalidOperator} (a, b)` };
  const suggestion =
    ownValue(OPERATOR_SUGGESTIONS, invalidOperator) ?? closestMatch(invalidOperator, CONSTRAINT_OPERATORS);
  const hint = suggestion === undefined ? `: ${CONSTRAINT_OPERATORS.join(" ")}` : `; did you mean ${suggestion}?`;
  return { problem: `'${text}': '${invalidOperator}' is not an operator${hint}` };
}

function toParsedConstraint(attribute = "", operator: ConstraintOperator, value: string): ParsedConstraint {
  return { constraint: { attribute, operator, value } };
}

/** Returns the distinct values of an `in` or `notin` list. */
function parseValueList(value: string): readonly string[] {
  return [...new Set(value.split(",").map((item) => item.trim()))].filter((item) => item !== "");
}

/** Formats a constraint as a user would write it. */
export function renderConstraint({ attribute, operator, value }: Constraint): string {
  if (operator === "exists" || operator === "!exists") return `${attribute} ${operator}`;
  return `${attribute} ${operator} ${operator === "in" || operator === "notin" ? `(${value})` : value}`;
}

/** Validates a constraint from any source. Returns an error message, or undefined if it is valid. */
export function constraintProblem(constraint: Constraint): string | undefined {
  const { attribute, operator, value } = constraint;
  const text = renderConstraint(constraint);
  const attributeError = attributeProblem(attribute);
  if (attributeError !== undefined) return attributeError;
  switch (operator) {
    case "exists":
    case "!exists":
      return value === "" ? undefined : `'${text}': ${operator} takes no value`;
    case "<":
    case "<=":
    case ">":
    case ">=":
      return DECIMAL.test(value)
        ? undefined
        : `'${text}': '${value}' is not a number: ${operator} compares numbers, such as 500 or 1.5`;
    case "in":
    case "notin": {
      const values = parseValueList(value);
      if (values.length === 0) return `'${text}': there are no values: write ${attribute} ${operator} (a, b)`;
      const [valueError] = values.flatMap((item) => patternProblem(attribute, item) ?? []);
      return valueError === undefined ? undefined : `'${text}': ${valueError}`;
    }
    case "==":
    case "!=": {
      const valueError = patternProblem(attribute, value);
      return valueError === undefined ? roleProblem(constraint) : `'${text}': ${valueError}`;
    }
  }
}

/**
 * Rejects a mistyped role after `==`. With the other operators, earlier releases accepted a mistyped role, so it is
 * still accepted there.
 */
function roleProblem(constraint: Constraint): string | undefined {
  const { attribute, operator, value } = constraint;
  if (attribute !== "node.role" || operator !== "==" || NODE_ROLES.some(predicateOf(constraint))) return undefined;
  return `'${renderConstraint(constraint)}': ${describeUnknownRole(value)}`;
}

function describeUnknownRole(value: string): string {
  return `'${value}' is not a role: write ${NODE_ROLES.join(" or ")}`;
}

const FIXED_ATTRIBUTES = [
  "node.id",
  "node.hostname",
  "node.role",
  "node.ip",
  "node.platform.os",
  "node.platform.arch",
  "node.site",
  "node.edge",
] as const;
const LABEL_PREFIXES = ["node.labels", "engine.labels"] as const;
const LABEL_NAME = /^[A-Za-z0-9_./-]+$/;

/** Returns the value of a node's attribute, or undefined if the node does not have it. */
export function attributeOf(node: Node, status: NodeStatus | undefined, attribute: string): string | undefined {
  if (attribute.startsWith("node.labels.")) return ownValue(node.labels, attribute.slice("node.labels.".length));
  if (attribute.startsWith("engine.labels."))
    return ownValue(status?.engineLabels, attribute.slice("engine.labels.".length));
  switch (attribute) {
    case "node.id":
      return node.id;
    case "node.hostname":
      return node.name;
    case "node.ip":
      return node.address.host;
    case "node.role":
      return node.isManager === true ? "manager" : "worker";
    case "node.site":
      return siteOf(node);
    case "node.edge":
      return String(node.edge !== undefined);
    case "node.platform.os":
      return status?.platform.os;
    case "node.platform.arch":
      return status?.platform.arch;
    default:
      return undefined;
  }
}

/**
 * Validates an attribute name. Returns an error message that suggests the closest known name, or undefined if the name
 * is valid.
 */
export function attributeProblem(attribute: string): string | undefined {
  const [first = "", second = "", ...rest] = attribute.split(".");
  const prefix = `${first}.${second}`;
  if (FIXED_ATTRIBUTES.some((name) => name === attribute)) return undefined;
  if (LABEL_PREFIXES.some((name) => name === prefix))
    return LABEL_NAME.test(rest.join(".")) ? undefined : `'${attribute}' names no label: write ${prefix}.NAME`;
  const closestPrefix = closestMatch(prefix, LABEL_PREFIXES);
  const suggestion =
    rest.length > 0 && closestPrefix !== undefined
      ? `${closestPrefix}.${rest.join(".")}`
      : closestMatch(attribute, FIXED_ATTRIBUTES);
  const knownAttributes = `: ${FIXED_ATTRIBUTES.join(", ")}, ${LABEL_PREFIXES.map((name) => `${name}.NAME`).join(", ")}`;
  return `'${attribute}' is not an attribute of a node${suggestion === undefined ? knownAttributes : `; did you mean ${suggestion}?`}`;
}

/** Validates a constraint's value. Returns an error message, or undefined if it is valid. */
function patternProblem(attribute: string, pattern: string): string | undefined {
  if (pattern === "") return "its value is empty";
  if (/(^|[^\\])(\\\\)*\\$/.test(pattern))
    return `'${pattern}' ends in the middle of an escape: write \\\\ for a backslash`;
  if (attribute === "node.role" && !isPattern(pattern) && closestMatch(pattern.toLowerCase(), NODE_ROLES) === undefined)
    return describeUnknownRole(pattern);
  if (attribute === "node.edge" && !["true", "false"].includes(pattern.toLowerCase()))
    return `node.edge is true or false, not '${pattern}'`;
  if (attribute !== "node.ip" || !pattern.includes("/")) return undefined;
  return isNetwork(pattern) ? undefined : `'${pattern}' is not an IP network: write 10.0.0.0/8 or 2001:db8::/32`;
}

/**
 * Returns a function that matches values against a pattern. `attribute` selects the special handling of addresses and
 * architectures.
 */
export function matcherOf(attribute: string, pattern: string): (value: string) => boolean {
  if (attribute === "node.ip" && isNetwork(pattern)) return (value) => overlaps(pattern, value);
  const normalize = attribute === "node.platform.arch" ? normalizeArchitecture : (text: string): string => text;
  const expected = normalize(pattern.toLowerCase());
  if (!isPattern(pattern)) return (value) => normalize(value.toLowerCase()) === expected;
  const parts = parsePattern(expected);
  return (value) => matchesParts(parts, normalize(value.toLowerCase()));
}

/** Converts the kernel's name of an architecture to the name that images use. */
function normalizeArchitecture(name: string): string {
  return ownValue(ARCHITECTURE_NAMES, name) ?? name;
}

const ARCHITECTURE_NAMES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  aarch64: "arm64",
  armv7l: "arm",
  i386: "386",
  i686: "386",
};

export function isPattern(text: string): boolean {
  return /[*?\\]/.test(text);
}

const ANY_CHARACTERS = Symbol("any run of characters");
const ONE_CHARACTER = Symbol("one character");
type PatternPart = string | typeof ANY_CHARACTERS | typeof ONE_CHARACTER;

/** Splits a pattern into literal characters and wildcards. A backslash escapes the next character. */
function parsePattern(pattern: string): readonly PatternPart[] {
  const parts: PatternPart[] = [];
  const characters = Array.from(pattern);
  for (let index = 0; index < characters.length; index++) {
    const character = characters[index] ?? "";
    if (character === "\\") parts.push(characters[++index] ?? "");
    else parts.push(character === "*" ? ANY_CHARACTERS : character === "?" ? ONE_CHARACTER : character);
  }
  return parts;
}

/**
 * Matches a value against a wildcard pattern. On a mismatch it backtracks only to the last star, which then consumes
 * one more character.
 */
function matchesParts(parts: readonly PatternPart[], value: string): boolean {
  const characters = Array.from(value);
  let partIndex = 0;
  let charIndex = 0;
  let lastStar: { readonly partIndex: number; charIndex: number } | undefined;
  while (charIndex < characters.length) {
    const expected = parts[partIndex];
    if (expected === ANY_CHARACTERS) lastStar = { partIndex: partIndex++, charIndex };
    else if (expected === ONE_CHARACTER || expected === characters[charIndex]) {
      partIndex += 1;
      charIndex += 1;
    } else if (lastStar !== undefined) {
      lastStar.charIndex += 1;
      partIndex = lastStar.partIndex + 1;
      charIndex = lastStar.charIndex;
    } else return false;
  }
  return parts.slice(partIndex).every((rest) => rest === ANY_CHARACTERS);
}
