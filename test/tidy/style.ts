// Defines the style rules that regular expressions can check. oxlint enforces the others (see .oxlintrc.json).

import type { Source } from "./sources.ts";
import { isCode } from "./sources.ts";

const MAX_HEADER_LINES = 8;
/** APIs that core must not use. It receives time, randomness and facts about the machine as values. */
const IMPURE =
  /\b(Date\.now|Math\.random|performance\.now|process\.|Bun\.|setTimeout|setInterval|setImmediate|queueMicrotask|fetch\(|crypto\.|console\.)|new Date\(\)/;
/** Code that runs in the simulator. It may wait only through ports. */
const SIMULATED =
  /^(src\/core\/|src\/coordinator\/|workers\/agent\/(plan|session|tasks)\/|workers\/agent\/images\/image-pruner)/;
/** Adapters and composition roots inside those folders, which are exempt. */
const NOT_SIMULATED =
  /^(src\/coordinator\/(main|base\/options|agent-client\/client|nodes\/agent-binary|keys\/secret-key)|workers\/agent\/tasks\/probes)\.ts$/;
const UNSIMULATED =
  /\b(Date\.now|Math\.random|performance\.now|setTimeout|setInterval|setImmediate|crypto\.subtle|randomBytes|randomUUID)\b|new Date\(\)/;

/** The readers of what every release has stored: the database, restic's passwords, files on hosts, and host names. */
const READS_STORED_DATA = /^workers\/store\/|\/(restic-secrets|history-files|sent-files\/journal|kept-hostnames)\.ts$/;

type Rule = {
  readonly name: string;
  readonly on: (path: string) => boolean;
  /** Returns the violation in the text, or undefined if there is none. */
  readonly fault: (text: string, path: string) => string | undefined;
};

/** Creates a rule that no line may match the pattern. Comments are ignored unless `inProse` is set. */
function never(name: string, pattern: RegExp, on: (path: string) => boolean = isCode, inProse = false): Rule {
  return {
    name,
    on: (path) => on(path) && !isTidyItself(path),
    fault: (text) => {
      const lines = (inProse ? text : withoutComments(text)).split("\n");
      const at = lines.findIndex((line) => pattern.test(line));
      return at === -1 ? undefined : `line ${at + 1}: ${lines[at]?.trim()}`;
    },
  };
}

/** Creates a rule that the code of a file may match the pattern only so often. A match may span lines. */
function atMost(count: number, name: string, pattern: RegExp, on: (path: string) => boolean): Rule {
  return { name, on, fault: (text) => withoutComments(text).match(pattern)?.[count] };
}

function withoutComments(text: string): string {
  return text
    .replaceAll(/\/\*[\s\S]*?\*\//g, (comment) => comment.replaceAll(/[^\n]/g, ""))
    .replaceAll(/(^|\s)\/\/.*$/gm, "$1");
}

/** Whether a file belongs to these checks. They contain the forbidden text as patterns and planted violations. */
function isTidyItself(path: string): boolean {
  return path.startsWith("test/tidy/");
}

/** Matches the product's source, apart from the file that has the shared function. */
function sourceExcept(file: string): (path: string) => boolean {
  return (path) => isCode(path) && /^(src|workers)\//.test(path) && path !== file;
}

/** These keep their object literals, which the engine builds faster than objects with computed keys. */
const RUNS_FOR_EVERY_TASK = /^(src\/core\/(plan|place|routes|assignments)|workers\/agent\/plan)\//;

const LATER = /\b(TODO|FIXME|XXX)\b/;

/** Metaphors that once were names. docs/internals.md lists the terms to use. */
const RETIRED_NAMES =
  /(?:\b|_|[a-z](?=[A-Z]))(?:[Dd]oors?|[Ss]eat|[Dd]esk|[Oo]bedience|[Cc]hores?|[Dd]oomed|[Hh]omeOf|[Hh]omeless|[Pp]atience|[Uu]nseal|[Ee]pochChain|[Pp]airRow|[Oo]wnData|[Ii]sStranded)(?![a-z])|(?:\b|_)(?:DOORS?|SEATS?|PATIENCE|WAY_OUT)(?![A-Z])/;
/** Former words for kinds of data. Users need only four: current data, second copy, old data and backup. */
const RETIRED_DATA_WORDS =
  /\b(old cop(y|ies)|(earlier|kept|other|present|replaced|stale|superseded) (data|copy|copies)|on hold|counts as gone)\b/i;
/** The source, whose strings users read, and the pages of the manual that are not for developers. */
const READ_BY_USERS = /^(src\/|workers\/|README\.md$|docs\/(?!internals|simulation|testing)[\w-]+\.md$)/;
/** The only source files that name the released JSON field `wayOut`. */
const WRITES_RELEASED_JSON =
  /^src\/(contract\/(base\/problem|nodes\/nodes)|api\/server\/errors|client\/response-errors|api\/views\/nodes\/node-views|cli\/operations\/nodes\/check-pair)\.ts$/;

/** Syntax that only a shell script has. */
const SHELL_SYNTAX =
  /^\s*(set -[eu]|export [A-Z_]+=|(fi|done|esac)$)|; (then|do)\b|[12]?> ?\/dev\/null|>&2|\|\| (exit|true)\b|"\$[1-9@]"|\$\([a-z]+ /m;
/** Volume and restic code, whose scripts have not been moved to files. */
const HAS_INLINE_SHELL = /^src\/(ssh\/host-data\/host-volumes|coordinator\/volumes\/clients\/restic-client)/;

/** Returns the first line of a multi-line string that contains shell. Commands in systemd units do not count. */
function findInlineShell(text: string): string | undefined {
  const strings = withoutComments(text).match(/"(?:[^"\\\n]|\\.)*"|`(?:[^`\\]|\\[^])*`/g) ?? [];
  return strings
    .map((literal) =>
      literal
        .slice(1, -1)
        .replaceAll("\\n", "\n")
        .replaceAll(/^Exec\w+=.*$/gm, ""),
    )
    .find((content) => content.trim().includes("\n") && SHELL_SYNTAX.test(content))
    ?.split("\n")[0];
}

export const RULES: readonly Rule[] = [
  {
    name: "opens with one to eight lines of comment",
    on: (path) => isCode(path),
    fault: (text) => {
      const lines = text.replace(/^#!.*\n/, "").split("\n");
      const header = lines.findIndex((line) => !line.startsWith("//"));
      return header >= 1 && header <= MAX_HEADER_LINES ? undefined : `${header} lines of comment`;
    },
  },
  {
    name: "has a kebab-case name",
    on: isCode,
    fault: (_, path) => (/(^|\/)[a-z0-9]+(-[a-z0-9]+)*(\.test)?\.tsx?$/.test(path) ? undefined : path),
  },
  {
    name: "uses no retired name",
    on: (path) => isCode(path) && !isTidyItself(path),
    // strings are left out: names in stored data and in the kernel's packet rules cannot change
    fault: (text) =>
      text
        .replaceAll(/"[^"\n]*"|`[^`]*`/g, "")
        .split("\n")
        .find((line) => RETIRED_NAMES.test(line))
        ?.trim(),
  },
  {
    name: "keeps multi-line shell in .sh files",
    on: (path) => isCode(path) && /^(src|workers)\//.test(path) && !HAS_INLINE_SHELL.test(path),
    fault: findInlineShell,
  },
  never(
    "calls a hint `hint`",
    /wayOut/,
    (path) => /^(src|workers)\//.test(path) && !WRITES_RELEASED_JSON.test(path),
    true,
  ),
  never("says current data, second copy, old data or backup", RETIRED_DATA_WORDS, (path) => READ_BY_USERS.test(path)),
  never("leaves nothing to do later", LATER, (path) => isCode(path) || path.endsWith(".sql"), true),
  never("has no any", /(:|\bas|<|,)\s*any\b(?!\w)\s*([;,)=>[\]|&]|$)/),
  never(
    "has no enum, namespace or decorator",
    /^\s*(export\s+)?(declare\s+)?(const\s+enum|enum|namespace)\s+\w|^\s*@\w+(\(.*\))?$/,
  ),
  never(
    "has no default export",
    /^export default\b/,
    (path) => isCode(path) && !/^test\/(config|released\/[\d.]+\/project)\//.test(path),
  ),
  never("imports with the file's ending", /from "[.#][^"]*(?<!\.(tsx?|mjs|sql|sh|pl|zsh|fish|json|md))"/),
  never("makes no HTML of text", /innerHTML|outerHTML|insertAdjacentHTML/i, (path) =>
    path.startsWith("src/dashboard/"),
  ),
  never(
    "uses typed fields instead of the wording of a reason",
    /\b(reason|message|remedy|hint)\??\.(includes|startsWith|endsWith|match)\(["`/]|\/\.(test|exec)\([\w.?]*\.(reason|message)\b/,
    (path) => /^src\/(api|cli|function-build|dashboard|core\/(problems|plan))\//.test(path),
  ),
  never("syncs files itself, because Bun ignores a failed `flush`", /\bflush: true\b/, (path) =>
    /^(src|workers)\//.test(path),
  ),
  never(
    "asks `supports` instead of comparing protocol versions",
    /[pP]rotocol (\?\?|=) 1\b|[pP]rotocol\)? [<>]=? (?!HANDSHAKE_VERSION|b\.protocol)|\bFIRST_PROTOCOL/,
    sourceExcept("src/core/model/features.ts"),
  ),
  never(
    "changes a volume's copies only with `observe`, `makeCurrent`, `discard` and `renameNode`",
    /\b(withCopies|mapCurrent|withTie|withLineage)\b|\.\.\.pin, copies\b/,
    (path) => /^src\/(?!core\/volumes\/(copy-list|observe|make-current|discard)\.ts$)/.test(path),
  ),
  never(
    "doubles delays with `backoffMs`",
    /(Ms|_MS) \* 2 \*\*|\b(\w+Ms) = .*(\b2 \* (this\.#)?\2|\2 \* 2)\b/,
    sourceExcept("src/core/base/backoff.ts"),
  ),
  never(
    "replaces a file with `replaceFile`",
    /\brename(Sync)?\(`[^`]*\.new`/,
    sourceExcept("src/disk/replace-file.ts"),
  ),
  atMost(
    2,
    "leaves out undefined fields with `optionalField`, if it has several",
    /(?<![\w.?#]|[|&]\s+)([\w.]+) === undefined\s+\? \{\}\s+: \{ (?:\w+: )?\1 \}/g,
    (path) => sourceExcept("src/core/base/optional-field.ts")(path) && !RUNS_FOR_EVERY_TASK.test(path),
  ),
  atMost(
    1,
    "sorts with `byName`, `compareBy` or `compareText`, if it sorts more than once",
    / < [^?\n]+ \? -1 : 1\b/g,
    sourceExcept("src/core/base/compare.ts"),
  ),
  atMost(
    0,
    "looks up a volume's name with `volumeByName`",
    /\.volume\s*\.values\(\)\]?\s*\.(find|some)\(\s*\((\{ name \}\) => name|(\w+)\) => \3\.name) === [\w.?]+,?\s*\)/g,
    sourceExcept("src/core/model/world.ts"),
  ),
  never(
    "reads the cluster record with `clusterOf` or `findCluster`",
    /const \[\w+\] = [\w.#()]+\.cluster\.values\(\)/,
    // world.ts depends on the types of this file, which therefore cannot import it.
    sourceExcept("src/core/model/services/named-config.ts"),
  ),
  never(
    "names no release in a comment, unless it reads stored data",
    /(^\s*\/?\*|(^|\s)\/\/ ).*(?<![\d.])0\.[1-9]\.\d+(?![\d/]|\.\d)/,
    (path) => /^(src|workers)\/.*\.tsx?$/.test(path) && !READS_STORED_DATA.test(path),
    true,
  ),
  never("is pure in core", IMPURE, (path) => path.startsWith("src/core/")),
  never(
    "waits for ports only where the simulator runs it",
    UNSIMULATED,
    (path) => SIMULATED.test(path) && !NOT_SIMULATED.test(path),
  ),
  never("skips no test", /\b(test|it|describe)\.(skip|todo|only|skipIf|runIf)\b/, (path) => path.endsWith(".test.ts")),
  never(
    "names no path or registry of a workplace",
    /(^|[\s"'`(=])\/(work|workspace|builds)\/|\/home\/runner|\bregistry\.npm[a-z]*\.\w+|artifactory|\bnexus\b/i,
    () => true,
    true,
  ),
];

/** Returns "path: rule: violation" for each rule that a file breaks. */
export function styleFaults({ path, text }: Source): readonly string[] {
  return RULES.filter((rule) => rule.on(path)).flatMap((rule) => {
    const fault = rule.fault(text, path);
    return fault === undefined ? [] : [`${path}: ${rule.name}: ${fault}`];
  });
}
