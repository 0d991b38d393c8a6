// Reads the command that starts a project, such as its `start` script. A function's container has no shell, so davit
// takes the one program that the command ends with, and names the parts that it leaves out. Pure.

export type Command = {
  /** A file or a package's program, and its arguments. */
  readonly words: readonly string[];
  readonly variables: Readonly<Record<string, string>>;
  readonly ignored: readonly string[];
};
export type Scripts = Readonly<Record<string, unknown>>;

const WORD = /&&|;|(?:"[^"]*"|'[^']*'|>&|&>|[^\s;&])+|&/g;
/** The function's runtime takes the place of these programs. */
const RUNNER = /^(?:node|bun|tsx|ts-node|nodemon|cross-env|env|exec|npx|bunx|npm|pnpm|yarn|run|watch)$/;
const OPTION_WITH_VALUE =
  /^(?:-r|--require|--import|--loader|--preload|--env-file|--config|-P|--project|--tsconfig|-O|--compiler-options|-C|--conditions|--ignore)$/;
/** With other runners, --watch has no value. */
const NODEMON_OPTION_WITH_VALUE = /^(?:-[weids]|--watch|--ext|--delay|--signal)$/;
/** These programs only start another process: the runner or the source file that follows them. */
const WRAPPER = /^(?:dotenvx?|env-cmd|pm2|pm2-runtime)$/;
const PROGRAM_FILE = /(?<!\.config)\.[cm]?[jt]sx?$/;
const SHELL_SYNTAX = /^(?:[|&<;]|\d?>)|^[^']*[$`]/;

function unquoted(word: string): string {
  return word.replaceAll(/"([^"]*)"|'([^']*)'/g, "$1$2");
}

function isSeparator(word: string, index: number, words: readonly string[]): boolean {
  return ["&&", ";", "&"].includes(word) && (words[index + 1] ?? "wait") !== "wait";
}

/** A command may call one of `scripts`. */
export function parseCommand(text: string, scripts: Scripts): Command {
  const all: readonly string[] = text.match(WORD) ?? [];
  const separator = all.findLastIndex(isSeparator);
  const ignored = separator > 0 ? [all.slice(0, separator).join(" ")] : [];
  const words = all.slice(separator + 1);
  const variables: Record<string, string> = {};
  const isNodemon = words.includes("nodemon");
  let callsScript = false;
  for (let word = words[0]; word !== undefined; word = words[0]) {
    const [, name, value = ""] = /^(\w+)=(.*)$/s.exec(word) ?? [];
    const wrapped = WRAPPER.test(word) ? words.findIndex((each) => RUNNER.test(each) || PROGRAM_FILE.test(each)) : -1;
    if (name !== undefined && !SHELL_SYNTAX.test(value)) variables[name] = unquoted(value);
    else if (wrapped > 0) ignored.push([word, ...words.splice(1, wrapped - 1)].join(" "));
    else if (OPTION_WITH_VALUE.test(word) || (isNodemon && NODEMON_OPTION_WITH_VALUE.test(word)))
      ignored.push([word, ...words.splice(1, 1)].join(" "));
    else if (name !== undefined || word.startsWith("-")) ignored.push(word);
    else if (!RUNNER.test(word)) break;
    callsScript ||= /^(?:run|npm|pnpm|yarn)$/.test(word);
    words.shift();
  }
  const shell = words.findIndex((word) => SHELL_SYNTAX.test(word));
  // An option such as `-p $PORT` is left out together with its value.
  if (shell > 0) ignored.push(words.splice(words[shell - 1]?.startsWith("-") === true ? shell - 1 : shell).join(" "));
  const [program = "", ...args] = words.map(unquoted);
  const script = callsScript ? scripts[program] : undefined;
  if (typeof script !== "string") return { words: words.map(unquoted), variables, ignored };
  const inner = parseCommand(script, { ...scripts, [program]: undefined });
  return {
    words: [...inner.words, ...args.filter((word) => word !== "--")],
    variables: { ...variables, ...inner.variables },
    ignored: [...ignored, ...inner.ignored],
  };
}
