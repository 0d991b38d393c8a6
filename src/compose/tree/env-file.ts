// Parses .env files: NAME=value or NAME: value lines, comments, quotes, `export`, and variables in values. It follows
// the rules of Docker Compose, so that existing files keep their meaning. Pure.

import { type Environment, interpolateText, SizeBudget } from "./interpolate.ts";

type LineMessage = { readonly line: number; readonly message: string };

export type EnvFile = {
  readonly values: Environment;
  readonly problems: readonly LineMessage[];
  readonly warnings: readonly LineMessage[];
};

/**
 * Matches a name and its separator. A name without a separator takes its value from the variables that are already set.
 * Slashes are allowed because label names use them. The last group is empty, and matches only if there is no separator.
 */
const NAME_AND_SEPARATOR =
  /(?:export[^\S\n]+)?([\p{L}\p{N}_.\-[\]][\p{L}\p{N}_.\-[\]/]*)[^\S\n]*(?:[=:][^\S\n]*|(?=\n|$)())/uy;
/**
 * An inline comment starts after a space or a tab. Docker Compose differs here: it treats a tab as part of the value.
 */
const COMMENT = /[ \t]#/;
const AFTER_QUOTE = /[^\S\n]*(?:#[^\n]*)?(?=\n|$)/y;
const MAX_EXCERPT_CHARS = 60;

/**
 * Parses a .env file. In interpolation, `shellVariables` take precedence over the file's variables. `earlierVariables`
 * come from previous files.
 */
export function parseEnvFile(text: string, shellVariables: Environment, earlierVariables: Environment = {}): EnvFile {
  return new EnvReader(text, shellVariables, earlierVariables).read();
}

class EnvReader implements EnvFile {
  readonly values: Record<string, string> = {};
  readonly problems: LineMessage[] = [];
  readonly warnings: LineMessage[] = [];
  readonly #text: string;
  readonly #shellVariables: Environment;
  /**
   * The variables for interpolation. Updated line by line, because rebuilding it for each line would take quadratic
   * time.
   */
  readonly #scope: Record<string, string>;
  readonly #growth = new SizeBudget();
  #offset = 0;
  /**
   * The offset and line number from the last call of `#lineOf`. The next call continues from here, so that no line is
   * counted twice.
   */
  #lastCounted = { at: 0, line: 1 };

  constructor(text: string, shellVariables: Environment, earlierVariables: Environment) {
    this.#text = normalizeLineEndings(text);
    this.#shellVariables = shellVariables;
    this.#scope = { ...earlierVariables, ...shellVariables };
  }

  read(): EnvFile {
    for (this.#skipWhitespaceAndComments(); this.#offset < this.#text.length; this.#skipWhitespaceAndComments())
      this.#readEntry();
    return this;
  }

  #readEntry(): void {
    const start = this.#offset;
    NAME_AND_SEPARATOR.lastIndex = start;
    const [matched = "", name, noSeparator] = NAME_AND_SEPARATOR.exec(this.#text) ?? [];
    if (name === undefined)
      return this.#addProblem(start, `'${this.#consumeLine().slice(0, MAX_EXCERPT_CHARS)}' is not NAME=value`);
    this.#offset += matched.length;
    if (noSeparator !== undefined) {
      const inherited = Object.hasOwn(this.#scope, name) ? this.#scope[name] : undefined;
      if (inherited !== undefined) this.#set(name, inherited);
      return;
    }
    const quote = this.#text[this.#offset];
    if (quote === '"' || quote === "'") return this.#readQuoted(start, name, quote);
    const line = this.#consumeLine();
    const commentIndex = line.search(COMMENT);
    this.#setInterpolated(start, name, (commentIndex === -1 ? line : line.slice(0, commentIndex)).trimEnd());
  }

  /** A quoted value may span several lines. */
  #readQuoted(start: number, name: string, quote: string): void {
    const end = findClosingQuote(this.#text, this.#offset + 1, quote);
    if (end === undefined) {
      this.#consumeLine();
      return this.#addProblem(start, `the value of ${name} has no closing quote`);
    }
    const value = this.#text
      .slice(this.#offset + 1, end)
      .replaceAll(/\\(.)/gs, (pair, next) => (next === quote ? next : pair));
    this.#offset = end + 1;
    AFTER_QUOTE.lastIndex = this.#offset;
    if (!AFTER_QUOTE.test(this.#text)) {
      const rest = this.#consumeLine().trim().slice(0, MAX_EXCERPT_CHARS);
      return this.#addProblem(
        end,
        `'${rest}' follows the closing quote of ${name}: move it inside the quotes, or start it with # to make it a comment`,
      );
    }
    this.#consumeLine();
    if (quote === "'") this.#set(name, value);
    else this.#setInterpolated(start, name, resolveEscapes(value));
  }

  #setInterpolated(start: number, name: string, value: string): void {
    try {
      const { text, missing } = interpolateText(value, this.#scope);
      this.#growth.consume(text);
      this.#set(name, text);
      for (const variable of new Set(missing))
        this.warnings.push({
          line: this.#lineOf(start),
          message: `${name} uses the variable ${variable}, which is not set: davit uses an empty string; for a literal dollar sign write $$, or put the value in single quotes`,
        });
    } catch (error) {
      this.#addProblem(start, error instanceof Error ? error.message : String(error));
    }
  }

  #set(name: string, value: string): void {
    this.values[name] = value;
    if (!Object.hasOwn(this.#shellVariables, name)) this.#scope[name] = value;
  }

  #skipWhitespaceAndComments(): void {
    for (;;) {
      const blank = /\s*/y;
      blank.lastIndex = this.#offset;
      this.#offset += blank.exec(this.#text)?.[0].length ?? 0;
      if (this.#text[this.#offset] !== "#") return;
      this.#consumeLine();
    }
  }

  /** Consumes and returns the rest of the current line. */
  #consumeLine(): string {
    const end = this.#text.indexOf("\n", this.#offset);
    const rest = this.#text.slice(this.#offset, end === -1 ? undefined : end);
    this.#offset += rest.length;
    return rest;
  }

  #addProblem(at: number, message: string): void {
    this.problems.push({ line: this.#lineOf(at), message });
  }

  #lineOf(at: number): number {
    let { line, at: next } = this.#lastCounted;
    for (next = this.#text.indexOf("\n", next); next !== -1 && next < at; next = this.#text.indexOf("\n", next + 1))
      line += 1;
    this.#lastCounted = { at, line };
    return line;
  }
}

/**
 * Parses NAME=value lines literally: no quotes, variables or inline comments. A name without a value gets its value
 * from `environment`.
 */
export function parseRawEnvFile(text: string, environment: Environment = {}): EnvFile {
  const values: Record<string, string> = {};
  const problems: LineMessage[] = [];
  for (const [index, line] of normalizeLineEndings(text).split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const splitIndex = line.indexOf("=");
    const name = (splitIndex === -1 ? line : line.slice(0, splitIndex)).trim();
    if (name === "" || /\s/.test(name))
      problems.push({ line: index + 1, message: `'${line.slice(0, MAX_EXCERPT_CHARS)}' is not NAME=value` });
    else if (splitIndex !== -1) values[name] = line.slice(splitIndex + 1);
    else if (Object.hasOwn(environment, name)) values[name] = environment[name] ?? "";
  }
  return { values, problems, warnings: [] };
}

/** Removes the byte order mark and converts all line endings to \n. */
function normalizeLineEndings(text: string): string {
  return text.replace(/^\uFEFF/, "").replaceAll(/\r\n?/g, "\n");
}

/** Returns the index of the closing quote, searching from `from`. Returns undefined if there is none. */
function findClosingQuote(text: string, from: number, quote: string): number | undefined {
  for (let index = from; index < text.length; index++) {
    if (text[index] === "\\") index += 1;
    else if (text[index] === quote) return index;
  }
  return undefined;
}

const ESCAPED: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  $: "$$",
};

/**
 * Resolves the escapes of a double-quoted value, such as \n. \$ becomes $$, which interpolation turns into a literal
 * dollar sign.
 */
function resolveEscapes(text: string): string {
  return text.replaceAll(/\\(?:([abfnrtv$"\\])|0([0-3][0-7]{2}))/g, (_, letter: string | undefined, octal: string) =>
    letter === undefined ? String.fromCodePoint(Number.parseInt(octal, 8)) : (ESCAPED[letter] ?? letter),
  );
}
