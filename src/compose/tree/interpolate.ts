// Interpolates $VARIABLE and ${VARIABLE…} as defined in chapter 12 of the Compose specification: defaults,
// alternatives, required variables and nesting. $$ is a literal dollar sign, and any other use of $ is left unchanged.
// Pure.

import { type ComposeNode, locationKey, type Problem, type ScalarNode } from "./node.ts";

export type Environment = Readonly<Record<string, string>>;

/** The maximum nesting depth of ${A:-${B:-…}}. */
const MAX_NESTING = 20;
/** The maximum length of one value after interpolation. */
const MAX_LENGTH = 1024 * 1024;
const NAME = /^[A-Za-z_][A-Za-z0-9_]*/;
const OPERATOR = /^(:-|-|:\?|\?|:\+|\+)/;

/** Variable values, and the origin of each ("the shell", "the file .env") for `--explain`. */
export type Variables = {
  readonly values: Environment;
  readonly origins: Readonly<Record<string, string>>;
};

export type Interpolated = {
  readonly text: string;
  /** Variables that are not set and have no default. */
  readonly missing: readonly string[];
  /** All variables that were looked up. */
  readonly used: readonly string[];
};

/** Collects the missing and used variables while one string is expanded. */
type VariableUsage = { readonly missing: string[]; readonly used: string[] };

class InterpolationError extends Error {}

/** Throws an error with a readable message if a required variable is missing, or if `${` has no closing brace. */
export function interpolateText(text: string, environment: Environment): Interpolated {
  const usage: VariableUsage = { missing: [], used: [] };
  return { text: expand(text, environment, usage, 0), ...usage };
}

function expand(text: string, environment: Environment, usage: VariableUsage, depth: number): string {
  if (depth > MAX_NESTING) throw new InterpolationError(`variables nest deeper than ${MAX_NESTING}`);
  let result = "";
  for (let index = 0; index < text.length;) {
    const dollar = text.indexOf("$", index);
    if (dollar === -1) return result + text.slice(index);
    result += text.slice(index, dollar);
    if (result.length > MAX_LENGTH) throw new InterpolationError("the value is larger than 1 MiB after interpolation");
    const rest = text.slice(dollar + 1);
    if (rest.startsWith("$")) {
      result += "$";
      index = dollar + 2;
    } else if (rest.startsWith("{")) {
      const end = findClosingBrace(text, dollar + 1);
      result += expandBraces(text.slice(dollar + 2, end), environment, usage, depth);
      index = end + 1;
    } else {
      const name = NAME.exec(rest)?.[0];
      result += name === undefined ? "$" : expandName(name, environment, usage);
      index = dollar + 1 + (name?.length ?? 0);
    }
  }
  return result;
}

function findClosingBrace(text: string, open: number): number {
  let depth = 0;
  for (let index = open; index < text.length; index++) {
    if (text[index] === "{") depth += 1;
    else if (text[index] === "}" && --depth === 0) return index;
  }
  throw new InterpolationError(`'${text.slice(Math.max(0, open - 1), open + 20)}' has no closing brace`);
}

function expandName(name: string, environment: Environment, usage: VariableUsage): string {
  const value = valueOf(environment, name);
  usage.used.push(name);
  if (value === undefined) usage.missing.push(name);
  return value ?? "";
}

function expandBraces(body: string, environment: Environment, usage: VariableUsage, depth: number): string {
  const name = NAME.exec(body)?.[0];
  if (name === undefined)
    throw new InterpolationError(`'\${${body}}' does not begin with a variable's name; write $\${ for a literal one`);
  const rest = body.slice(name.length);
  if (rest === "") return expandName(name, environment, usage);
  const operator = OPERATOR.exec(rest)?.[0];
  if (operator === undefined)
    throw new InterpolationError(`'\${${body}}': after the name, only :- - :? ? :+ + are allowed`);
  const argument = rest.slice(operator.length);
  const value = valueOf(environment, name);
  usage.used.push(name);
  const isSet = operator.startsWith(":") ? value !== undefined && value !== "" : value !== undefined;
  switch (operator.at(-1)) {
    case "-":
      return isSet ? (value ?? "") : expand(argument, environment, usage, depth + 1);
    case "+":
      return isSet ? expand(argument, environment, usage, depth + 1) : "";
    default:
      if (isSet) return value ?? "";
      throw new InterpolationError(
        `variable ${name} is required${argument === "" ? "" : `: ${expand(argument, environment, usage, depth + 1)}`}`,
      );
  }
}

/** Looks up a variable, ignoring inherited object properties such as `constructor`. */
function valueOf(environment: Environment, name: string): string | undefined {
  return Object.hasOwn(environment, name) ? environment[name] : undefined;
}

/**
 * Records the likely causes of problems, so that the problems can be explained later. The causes are unset variables
 * (their names, by location), interpolation errors, and Unicode spaces that YAML does not treat as whitespace.
 */
export type ProblemCauses = {
  readonly unsetVariables: Map<string, readonly string[]>;
  readonly interpolationErrors: Set<Problem>;
  /** Messages about Unicode spaces, by file and line. A message is shown only if its line has a problem. */
  readonly unicodeSpaces: Map<string, ReadonlyMap<number, string>>;
};

/** Collects problems and warnings. */
export type Diagnostics = {
  readonly problems: Problem[];
  readonly warnings: Problem[];
  readonly sizeBudget: SizeBudget;
  readonly causes: ProblemCauses;
};

/**
 * Limits the total number of characters that interpolation produces. A large value that is used many times, by mistake
 * or as an attack, could exhaust memory.
 */
export class SizeBudget {
  #remaining = 8 * 1024 * 1024;

  /** Throws when the limit is exceeded. */
  consume(text: string): void {
    this.#remaining -= text.length;
    if (this.#remaining < 0) throw new Error("the file is larger than 8 MiB after interpolation");
  }
}

/** Interpolates all values of a tree, but not its keys. Subtrees without variables are returned unchanged. */
export function interpolate(node: ComposeNode, variables: Variables, diagnostics: Diagnostics, path = ""): ComposeNode {
  switch (node.kind) {
    case "scalar":
      return typeof node.value === "string" && node.value.includes("$")
        ? interpolateScalar(node, variables, diagnostics, path)
        : node;
    case "list": {
      const items = node.items.map((item, index) => interpolate(item, variables, diagnostics, `${path}[${index}]`));
      return items.every((item, index) => item === node.items[index]) ? node : { ...node, items };
    }
    case "map": {
      let isChanged = false;
      const entries = new Map(node.entries);
      for (const [key, entry] of node.entries) {
        const interpolated = interpolate(entry.node, variables, diagnostics, path === "" ? key : `${path}.${key}`);
        if (interpolated === entry.node) continue;
        isChanged = true;
        entries.set(key, { ...entry, node: interpolated });
      }
      return isChanged ? { ...node, entries } : node;
    }
  }
}

function interpolateScalar(
  node: ScalarNode,
  { values, origins }: Variables,
  diagnostics: Diagnostics,
  path: string,
): ScalarNode {
  const { at, text: sourceText } = node;
  try {
    const { text, missing, used } = interpolateText(sourceText, values);
    diagnostics.sizeBudget.consume(text);
    if (missing.length > 0) diagnostics.causes.unsetVariables.set(locationKey(at), [...new Set(missing)]);
    for (const name of missing)
      diagnostics.warnings.push({ at, path, message: `variable ${name} is not set: davit uses an empty string` });
    const variables = Object.fromEntries(
      used.map((name) => [name, Object.hasOwn(origins, name) ? (origins[name] ?? "") : "not set"]),
    );
    return { ...node, value: text, text, origin: { sourceText, variables, missing } };
  } catch (error) {
    const problem = { at, path, message: error instanceof Error ? error.message : String(error) };
    diagnostics.problems.push(problem);
    diagnostics.causes.interpolationErrors.add(problem);
    return { ...node, value: "", text: "" };
  }
}
