// Parses, validates and evaluates placement constraints such as `node.labels.zone in (a, b)` or `node.labels.disk_gb >=
// 500`. A value may be a pattern with * and ?, or a CIDR network for addresses. Patterns are user input, so matching
// takes time proportional to pattern length times value length at worst. Pure.

import { assertNever } from "../model/invariant.ts";
import { nearest } from "../model/nearest.ts";
import type { Node, NodeStatus } from "../model/records.ts";
import { type Constraint, CONSTRAINT_OPERATORS, type ConstraintOperator } from "../model/service-spec.ts";
import { parseCidr } from "../model/subnets.ts";

type Test = (value: string | undefined) => boolean;

/**
 * Caches the compiled predicate of each constraint, because it is evaluated for every node. Records are immutable, so
 * the cache is never stale.
 */
const TESTS = new WeakMap<Constraint, Test>();

/**
 * Whether a node meets a constraint. A missing attribute equals nothing: `!=` and `notin` are true for it, numeric
 * comparisons are false.
 */
export function meets(constraint: Constraint, node: Node, status: NodeStatus | undefined): boolean {
  let test = TESTS.get(constraint);
  if (test === undefined) {
    test = testOf(constraint);
    TESTS.set(constraint, test);
  }
  return test(attributeOf(node, status, constraint.attribute));
}

function testOf({ attribute, operator, value }: Constraint): Test {
  const isOneOf = (patterns: readonly string[]): Test => {
    const matchers = patterns.map((pattern) => matcherOf(attribute, pattern));
    return (actual) => actual !== undefined && matchers.some((matches) => matches(actual));
  };
  const compares = (holds: (a: number, b: number) => boolean): Test => {
    return (actual) => actual !== undefined && DECIMAL.test(actual) && holds(Number(actual), Number(value));
  };
  switch (operator) {
    case "==":
      return isOneOf([value]);
    case "!=":
      return not(isOneOf([value]));
    case "in":
      return isOneOf(valuesIn(value));
    case "notin":
      return not(isOneOf(valuesIn(value)));
    case "exists":
      return (actual) => actual !== undefined;
    case "!exists":
      return (actual) => actual === undefined;
    case "<":
      return compares((a, b) => a < b);
    case "<=":
      return compares((a, b) => a <= b);
    case ">":
      return compares((a, b) => a > b);
    case ">=":
      return compares((a, b) => a >= b);
    default:
      return assertNever(operator);
  }
}

function not(test: Test): Test {
  return (actual) => !test(actual);
}

/**
 * Describes why a node fails a constraint, such as "lacks label disk=ssd" or "has label gpu", in singular and plural.
 */
export function describeUnmet({ attribute, operator, value }: Constraint): {
  readonly one: string;
  readonly several: string;
} {
  const name = attribute.replace(/^node\.labels\./, "label ").replace(/^engine\.labels\./, "engine label ");
  if (operator === "!exists") return { one: `has ${name}`, several: `have ${name}` };
  const what = { "==": `${name}=${value}`, "!=": `${name} other than ${value}`, exists: name }[operator as string];
  const isList = operator === "in" || operator === "notin";
  const told = what ?? `${name} ${operator} ${isList ? `(${value})` : value}`;
  return { one: `lacks ${told}`, several: `lack ${told}` };
}

export type NodeLabel = { readonly name: string; readonly value: string };

/** The label that would make a node meet the constraint, if the constraint asks for exactly one. */
export function requiredLabel({ attribute, operator, value }: Constraint): NodeLabel | undefined {
  const name = /^node\.labels\.(.+)$/.exec(attribute)?.[1];
  return name !== undefined && operator === "==" && /^[\w./-]+$/.test(value) ? { name, value } : undefined;
}

/** Whether a node can run one of the platforms, such as "linux/amd64". An empty list allows any platform. */
export function runsPlatform(platforms: readonly string[], status: NodeStatus | undefined): boolean {
  if (platforms.length === 0) return true;
  return platforms.some((platform) => {
    const [os = "", architecture = ""] = platform.split("/");
    const isArchitecture = normalArchitecture(architecture) === normalArchitecture(status?.platform.arch ?? "");
    return os === status?.platform.os && (architecture === "" || isArchitecture);
  });
}

/** Matches the decimal numbers that comparison operators accept. */
const DECIMAL = /^-?\d+(\.\d+)?$/;

const SIGNS = /^\s*([^\s=!<>~]+)\s*([=!<>~]+)\s*(.*?)\s*$/;
const SET = /^\s*(\S+)\s+(in|notin|not\s+in)\s*\((.*)\)\s*$/;
const PRESENCE = /^\s*(\S+)\s+(exists|!\s*exists|not\s+exists)\s*$/;
const WORDS = /^\s*(\S+)\s+(\S+)/;
const OTHER_SIGNS: Readonly<Record<string, ConstraintOperator>> = {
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
  const parsed = split(text);
  if ("problem" in parsed) return parsed;
  const problem = constraintProblem(parsed.constraint);
  return problem === undefined ? parsed : { problem };
}

function split(text: string): ParsedConstraint {
  const presence = PRESENCE.exec(text);
  if (presence !== null) return made(presence[1], presence[2] === "exists" ? "exists" : "!exists", "");
  const set = SET.exec(text);
  if (set !== null)
    return made(
      set[1],
      set[2] === "in" ? "in" : "notin",
      valuesIn(set[3] ?? "")
        .toSorted()
        .join(", "),
    );
  const signs = SIGNS.exec(text);
  const operator = CONSTRAINT_OPERATORS.find((known) => known === signs?.[2]);
  if (signs !== null && operator !== undefined) return made(signs[1], operator, signs[3] ?? "");
  const wrong = signs?.[2] ?? WORDS.exec(text)?.[2];
  if (wrong === undefined)
    return { problem: `'${text}' is not a constraint: write node.labels.disk == ssd, or != instead of ==` };
  if (/^(in|notin)\b/.test(wrong)) return { problem: `'${text}': write its values in parentheses: ${wrong} (a, b)` };
  const near = OTHER_SIGNS[wrong] ?? nearest(wrong, CONSTRAINT_OPERATORS);
  const hint = near === undefined ? `: ${CONSTRAINT_OPERATORS.join(" ")}` : `; did you mean ${near}?`;
  return { problem: `'${text}': '${wrong}' is not an operator${hint}` };
}

function made(attribute = "", operator: ConstraintOperator, value: string): ParsedConstraint {
  return { constraint: { attribute, operator, value } };
}

/** Returns the distinct values of an `in` or `notin` list. */
function valuesIn(value: string): readonly string[] {
  return [...new Set(value.split(",").map((one) => one.trim()))].filter((one) => one !== "");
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
  const unknown = attributeProblem(attribute);
  if (unknown !== undefined) return unknown;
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
      const values = valuesIn(value);
      if (values.length === 0) return `'${text}': there are no values: write ${attribute} ${operator} (a, b)`;
      const [wrong] = values.flatMap((one) => patternProblem(attribute, one) ?? []);
      return wrong === undefined ? undefined : `'${text}': ${wrong}`;
    }
    case "==":
    case "!=": {
      const wrong = patternProblem(attribute, value);
      return wrong === undefined ? roleProblem(constraint) : `'${text}': ${wrong}`;
    }
  }
}

/**
 * Rejects role constraints that no node can meet. Files written for Swarm may ask for a manager, but the coordinator is
 * not a node.
 */
function roleProblem(constraint: Constraint): string | undefined {
  const { attribute, operator, value } = constraint;
  if (attribute !== "node.role" || (operator === "==") === (value.toLowerCase() === "worker")) return undefined;
  return `'${renderConstraint(constraint)}' fits no node: the coordinator runs no tasks, and every node is a worker. Label one (davit node label n1 main=1) and write node.labels.main == 1`;
}

const FIXED = ["node.id", "node.hostname", "node.role", "node.ip", "node.platform.os", "node.platform.arch"] as const;
const LABELLED = ["node.labels", "engine.labels"] as const;
const LABEL = /^[A-Za-z0-9_./-]+$/;

/** Returns the value of a node's attribute, or undefined if the node does not have it. */
export function attributeOf(node: Node, status: NodeStatus | undefined, attribute: string): string | undefined {
  if (attribute.startsWith("node.labels.")) return node.labels[attribute.slice("node.labels.".length)];
  if (attribute.startsWith("engine.labels.")) return status?.engineLabels[attribute.slice("engine.labels.".length)];
  switch (attribute) {
    case "node.id":
      return node.id;
    case "node.hostname":
      return node.name;
    case "node.ip":
      return node.address.host;
    case "node.role":
      return "worker";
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
  const family = `${first}.${second}`;
  if (FIXED.some((name) => name === attribute)) return undefined;
  if (LABELLED.some((name) => name === family))
    return LABEL.test(rest.join(".")) ? undefined : `'${attribute}' names no label: write ${family}.NAME`;
  const label = nearest(family, LABELLED);
  const near = rest.length > 0 && label !== undefined ? `${label}.${rest.join(".")}` : nearest(attribute, FIXED);
  const known = `: ${FIXED.join(", ")}, ${LABELLED.map((name) => `${name}.NAME`).join(", ")}`;
  return `'${attribute}' is not an attribute of a node${near === undefined ? known : `; did you mean ${near}?`}`;
}

/** Validates a constraint's value. Returns an error message, or undefined if it is valid. */
function patternProblem(attribute: string, pattern: string): string | undefined {
  if (pattern === "") return "its value is empty";
  if (/(^|[^\\])(\\\\)*\\$/.test(pattern))
    return `'${pattern}' ends in the middle of an escape: write \\\\ for a backslash`;
  if (
    attribute === "node.role" &&
    !isPattern(pattern) &&
    nearest(pattern.toLowerCase(), ["worker", "manager"]) === undefined
  )
    return `'${pattern}' is not a role: every node is a worker`;
  if (attribute !== "node.ip" || !pattern.includes("/")) return undefined;
  return networkOf(pattern) === undefined ? `'${pattern}' is not an IPv4 network: write 10.0.0.0/8` : undefined;
}

/**
 * Returns a function that matches values against a pattern. `attribute` selects the special handling of addresses and
 * architectures.
 */
export function matcherOf(attribute: string, pattern: string): (value: string) => boolean {
  const network = attribute === "node.ip" && pattern.includes("/") ? networkOf(pattern) : undefined;
  if (network !== undefined) {
    return (value) => networkOf(`${value}/${network.bits}`)?.base === network.base;
  }
  const normal = attribute === "node.platform.arch" ? normalArchitecture : (text: string): string => text;
  const wanted = normal(pattern.toLowerCase());
  if (!isPattern(pattern)) return (value) => normal(value.toLowerCase()) === wanted;
  const parts = partsOf(wanted);
  return (value) => matchesParts(parts, normal(value.toLowerCase()));
}

/** Converts the kernel's name of an architecture to the name that images use. */
function normalArchitecture(name: string): string {
  return ARCHITECTURE_NAMES[name] ?? name;
}

const ARCHITECTURE_NAMES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  aarch64: "arm64",
  armv7l: "arm",
  i386: "386",
  i686: "386",
};

function networkOf(text: string): { readonly base: number; readonly bits: number } | undefined {
  try {
    return parseCidr(text);
  } catch {
    return undefined;
  }
}

function isPattern(text: string): boolean {
  return /[*?\\]/.test(text);
}

const ANY = Symbol("any run of characters");
const ONE = Symbol("one character");
type Part = string | typeof ANY | typeof ONE;

/** Splits a pattern into literal characters and wildcards. A backslash escapes the next character. */
function partsOf(pattern: string): readonly Part[] {
  const parts: Part[] = [];
  const characters = Array.from(pattern);
  for (let at = 0; at < characters.length; at++) {
    const character = characters[at] ?? "";
    if (character === "\\") parts.push(characters[++at] ?? "");
    else parts.push(character === "*" ? ANY : character === "?" ? ONE : character);
  }
  return parts;
}

/**
 * Matches a value against a wildcard pattern. On a mismatch it backtracks only to the last star, which then consumes
 * one more character.
 */
function matchesParts(parts: readonly Part[], value: string): boolean {
  const characters = Array.from(value);
  let part = 0;
  let at = 0;
  let star: { readonly part: number; at: number } | undefined;
  while (at < characters.length) {
    const wanted = parts[part];
    if (wanted === ANY) star = { part: part++, at };
    else if (wanted === ONE || wanted === characters[at]) {
      part += 1;
      at += 1;
    } else if (star !== undefined) {
      star.at += 1;
      part = star.part + 1;
      at = star.at;
    } else return false;
  }
  return parts.slice(part).every((rest) => rest === ANY);
}
