// Finds what the sources of a serverless function use but the runtime lacks, so that the deployment reports it before
// any request fails. Packages are not searched, because they test for such features first. Pure.

import type { BundleMessage } from "#compose/x-davit/function-files.ts";
import { DENO_MEMBERS, HTTP_METHODS } from "#core/model/functions/function.ts";

/** `file` is the name for messages. */
export type SourceText = { readonly file: string; readonly text: string };

type Rule = {
  readonly pattern: RegExp;
  readonly message: (match: string) => string;
  /** The rule is skipped for a file that matches this pattern, because the file checks whether the feature exists. */
  readonly unless?: RegExp;
  /** Set if the function may work all the same. */
  readonly isWarning?: true;
};

const RULES: readonly Rule[] = [
  {
    pattern: new RegExp(`(?<![\\w$./])Deno\\.(?!(?:${DENO_MEMBERS.join("|")})\\b)[a-z]\\w*(?=[(.[])`),
    unless: /typeof Deno\b|["']Deno["'] in\b|globalThis\.Deno/,
    message: (name) => `${name} does not exist. Of Deno there are only ${DENO_MEMBERS.join(", ")}: use node: modules`,
  },
  {
    pattern: /(?<=\b(?:from|import)\s*["'])https?:\/\/[^"']+/,
    message: (url) => `cannot import ${url}: install the package with \`npm install\`, and import it by its name`,
  },
  {
    pattern: /\bnew WebSocketPair\b/,
    unless: /typeof WebSocketPair\b/,
    message: () => "WebSocketPair does not exist: call env.upgrade(request), and export a websocket handler as in Bun",
  },
  {
    pattern: /(?<![\w$./])Netlify\.(?:env|context)\b/,
    unless: /typeof Netlify\b/,
    message: (name) => `${name} does not exist: use process.env and the request`,
  },
  {
    pattern: /(?<=(?<![\w$.])|self\.)addEventListener\(\s*["']fetch["']/,
    message: () => "a listener for 'fetch' events is not called: write export default { fetch(request) { … } }",
  },
  {
    pattern: /(?<=(?:from |require\()["'](?:node:)?)cluster(?=["'][^]*\.fork\()/,
    message: () => "cluster.fork does not work: start the server directly, and add --replicas or --max for more tasks",
  },
  {
    pattern: /(?<=["'](?:node:)?)child_process(?=["'])/,
    isWarning: true,
    message: () =>
      "a function's container has no shell, no node and no other program to start: use a Worker, or a container image",
  },
  {
    pattern: /\b(?:request|req|raw)\.cf\b/,
    isWarning: true,
    message: (name) => `${name} is undefined: only Cloudflare has these data. env.requestIP(request) has the address`,
  },
];
const STARTS_SERVER = /\.listen\(|\bserve\b|\bWebSocketServer\b|\bWebSocket\.Server\b/;
/** The bundler does not list `module.exports` among the exports. */
const COMMONJS_EXPORT = /^export default /m;
const HANDLER_EXPORTS = ["default", "fetch", "routes", "scheduled", ...HTTP_METHODS];

/** `code` is the bundle. A match counts only if the bundle has it too, so comments and unused code do not count. */
export function findUnsupported(
  sources: readonly SourceText[],
  code: string,
): { readonly problems: readonly BundleMessage[]; readonly warnings: readonly BundleMessage[] } {
  const messagesOf = (rules: readonly Rule[]): readonly BundleMessage[] =>
    sources.flatMap((source) =>
      rules.flatMap(({ pattern, unless, message }) => {
        if (unless?.test(source.text) === true) return [];
        const matches = new Set(source.text.match(new RegExp(pattern, "g")));
        return [...matches]
          .filter((match) => code.includes(match.replaceAll("'", '"')))
          .map((match) => messageAt(source, match, message(match)));
      }),
    );
  return {
    problems: messagesOf(RULES.filter(({ isWarning }) => isWarning !== true)),
    warnings: messagesOf(RULES.filter(({ isWarning }) => isWarning === true)),
  };
}

/** Whether a bundle may answer requests: it exports a handler, or has code that starts a server. */
export function mayServe(exportNames: readonly string[], code: string): boolean {
  return (
    exportNames.some((name) => HANDLER_EXPORTS.includes(name)) || COMMONJS_EXPORT.test(code) || STARTS_SERVER.test(code)
  );
}

/** Creates a message that points to the first occurrence of `match`. */
export function messageAt({ file, text }: SourceText, match: string, message: string): BundleMessage {
  const lines = text.slice(0, Math.max(text.indexOf(match), 0)).split("\n");
  return { at: { file, line: lines.length, column: (lines.at(-1)?.length ?? 0) + 1 }, message };
}
