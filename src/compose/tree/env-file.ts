// Parses .env files: NAME=value or NAME: value lines, comments, quotes, `export`, and variables in values. It follows
// the rules of Docker Compose, so that existing files keep their meaning. Pure.

import { type Environment, interpolateText } from "./interpolate.ts";

type Remark = { readonly line: number; readonly message: string };

export type EnvFile = {
  readonly values: Environment;
  readonly problems: readonly Remark[];
  readonly warnings: readonly Remark[];
};

/**
 * Matches a name and its separator. A name without a separator inherits its value. Slashes are allowed because label
 * names use them.
 */
const NAME = /(?:export[^\S\n]+)?([\p{L}\p{N}_.\-[\]][\p{L}\p{N}_.\-[\]/]*)[^\S\n]*(?:[=:][^\S\n]*|(?=\n|$)())/uy;
/**
 * An inline comment starts after a space or a tab. Docker Compose differs here: it treats a tab as part of the value.
 */
const COMMENT = /[ \t]#/;
const AFTER_QUOTE = /[^\S\n]*(?:#[^\n]*)?(?=\n|$)/y;
const MAX_SHOWN = 60;

/**
 * Parses a .env file. `outer` holds the shell's variables, which take precedence over the file's when values are
 * interpolated. `earlier` holds the variables of previous files.
 */
export function parseEnvFile(text: string, outer: Environment, earlier: Environment = {}): EnvFile {
  return new EnvReader(text, outer, earlier).read();
}

class EnvReader implements EnvFile {
  readonly values: Record<string, string> = {};
  readonly problems: Remark[] = [];
  readonly warnings: Remark[] = [];
  readonly #text: string;
  readonly #outer: Environment;
  /**
   * The variables for interpolation. Updated line by line, because rebuilding it for each line would take quadratic
   * time.
   */
  readonly #scope: Record<string, string>;
  #at = 0;
  /** The last offset whose line number was computed, so that each line is counted once. */
  #counted = { at: 0, line: 1 };

  constructor(text: string, outer: Environment, earlier: Environment) {
    this.#text = withPlainLineEnds(text);
    this.#outer = outer;
    this.#scope = { ...earlier, ...outer };
  }

  read(): EnvFile {
    for (this.#skipBlank(); this.#at < this.#text.length; this.#skipBlank()) this.#readEntry();
    return this;
  }

  #readEntry(): void {
    const start = this.#at;
    NAME.lastIndex = start;
    const [whole = "", name, alone] = NAME.exec(this.#text) ?? [];
    if (name === undefined)
      return this.#complain(start, `'${this.#restOfLine().slice(0, MAX_SHOWN)}' is not NAME=value`);
    this.#at += whole.length;
    if (alone !== undefined) {
      const inherited = Object.hasOwn(this.#scope, name) ? this.#scope[name] : undefined;
      if (inherited !== undefined) this.#set(name, inherited);
      return;
    }
    const quote = this.#text[this.#at];
    if (quote === '"' || quote === "'") return this.#readQuoted(start, name, quote);
    const line = this.#restOfLine();
    const comment = line.search(COMMENT);
    this.#setFilled(start, name, (comment === -1 ? line : line.slice(0, comment)).trimEnd());
  }

  /** A quoted value may span several lines. */
  #readQuoted(start: number, name: string, quote: string): void {
    const end = endOfQuoted(this.#text, this.#at + 1, quote);
    if (end === undefined) {
      this.#restOfLine();
      return this.#complain(start, `the value of ${name} has no closing quote`);
    }
    const value = this.#text
      .slice(this.#at + 1, end)
      .replaceAll(/\\(.)/gs, (pair, next) => (next === quote ? next : pair));
    this.#at = end + 1;
    AFTER_QUOTE.lastIndex = this.#at;
    if (!AFTER_QUOTE.test(this.#text)) {
      const rest = this.#restOfLine().trim().slice(0, MAX_SHOWN);
      return this.#complain(
        end,
        `'${rest}' follows the closing quote of ${name}: put it inside the quotes, or a # before it`,
      );
    }
    this.#restOfLine();
    if (quote === "'") this.#set(name, value);
    else this.#setFilled(start, name, withoutEscapes(value));
  }

  #setFilled(start: number, name: string, value: string): void {
    try {
      const { text, missing } = interpolateText(value, this.#scope);
      this.#set(name, text);
      for (const variable of new Set(missing))
        this.warnings.push({
          line: this.#lineOf(start),
          message: `${name} uses the variable ${variable}, which is not set: davit uses an empty string; for a literal dollar sign write $$, or put the value in single quotes`,
        });
    } catch (error) {
      this.#complain(start, error instanceof Error ? error.message : String(error));
    }
  }

  #set(name: string, value: string): void {
    this.values[name] = value;
    if (!Object.hasOwn(this.#outer, name)) this.#scope[name] = value;
  }

  #skipBlank(): void {
    for (;;) {
      const blank = /\s*/y;
      blank.lastIndex = this.#at;
      this.#at += blank.exec(this.#text)?.[0].length ?? 0;
      if (this.#text[this.#at] !== "#") return;
      this.#restOfLine();
    }
  }

  /** Consumes and returns the rest of the current line. */
  #restOfLine(): string {
    const end = this.#text.indexOf("\n", this.#at);
    const rest = this.#text.slice(this.#at, end === -1 ? undefined : end);
    this.#at += rest.length;
    return rest;
  }

  #complain(at: number, message: string): void {
    this.problems.push({ line: this.#lineOf(at), message });
  }

  #lineOf(at: number): number {
    let { line, at: next } = this.#counted;
    for (next = this.#text.indexOf("\n", next); next !== -1 && next < at; next = this.#text.indexOf("\n", next + 1))
      line += 1;
    this.#counted = { at, line };
    return line;
  }
}

/**
 * Parses NAME=value lines literally: no quotes, variables or inline comments. A name without a value takes it from
 * `environment`.
 */
export function parseRawEnvFile(text: string, known: Environment = {}): EnvFile {
  const values: Record<string, string> = {};
  const problems: Remark[] = [];
  for (const [at, line] of withPlainLineEnds(text).split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const cut = line.indexOf("=");
    const name = (cut === -1 ? line : line.slice(0, cut)).trim();
    if (name === "" || /\s/.test(name))
      problems.push({ line: at + 1, message: `'${line.slice(0, MAX_SHOWN)}' is not NAME=value` });
    else if (cut !== -1) values[name] = line.slice(cut + 1);
    else if (Object.hasOwn(known, name)) values[name] = known[name] ?? "";
  }
  return { values, problems, warnings: [] };
}

/** Removes the byte order mark and converts all line endings to \n. */
function withPlainLineEnds(text: string): string {
  return text.replace(/^\uFEFF/, "").replaceAll(/\r\n?/g, "\n");
}

/** Returns the index of the closing quote, searching from `from`. Returns undefined if there is none. */
function endOfQuoted(text: string, from: number, quote: string): number | undefined {
  for (let at = from; at < text.length; at++) {
    if (text[at] === "\\") at += 1;
    else if (text[at] === quote) return at;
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
function withoutEscapes(text: string): string {
  return text.replaceAll(/\\(?:([abfnrtv$"\\])|0([0-3][0-7]{2}))/g, (_, letter: string | undefined, octal: string) =>
    letter === undefined ? String.fromCodePoint(Number.parseInt(octal, 8)) : (ESCAPED[letter] ?? letter),
  );
}
