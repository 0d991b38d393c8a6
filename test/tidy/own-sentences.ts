// Finds code that matches one of davit's own sentences, so that a rewording would change what it does. A phrase counts
// as davit's own if the source also writes it. The phrases of Docker, restic and other programs are only matched.

import type { Source } from "./sources.ts";

/** The files that may match such a phrase. */
export const SENTENCE_READERS: readonly string[] = [
  // These hold the frozen phrases.
  "src/core/protocol/previous-reports.ts",
  "src/core/facts/services/legacy-texts.ts",
  // These change only how something is shown, or match the names of commands.
  "src/cli/commands/services/ps.ts",
  "src/core/confinement/hidden-texts.ts",
  "src/dashboard/model/remedy-commands.ts",
  "src/dashboard/page/pages/tasks.tsx",
  "src/docker-api/api.ts",
  // These read a marker that davit writes only for them.
  "src/cli/commands/swarm/import.ts",
  "src/cli/commands/export/manifest-files.ts",
  "src/core/autoscale/load.ts",
  "src/ssh/install/remove-host.ts",
  "src/ssh/shell/user-shell.ts",
  "workers/agent/volumes/backup/before-text.ts",
  // These read the texts of other programs, which share some words with davit's.
  "src/function-build/unsupported.ts",
  "src/function-build/writes.ts",
  "src/core/backups/cluster/login.ts",
  "src/core/backups/restic-errors.ts",
  "src/core/backups/volume-backups.ts",
  "src/core/facts/services/docker-errors.ts",
  "src/core/protocol/restic-output.ts",
  "src/ssh/shell/root-access.ts",
  "workers/agent/engine/http-client.ts",
  "workers/agent/engine/pull-errors.ts",
  "workers/agent/network/firewall/foreign-edits.ts",
  "workers/agent/network/firewall/forward-filter.ts",
  "workers/agent/network/firewall/kernel-watch.ts",
  "workers/agent/network/ingress/running-proxy.ts",
  "workers/agent/network/mesh/deletion-watch.ts",
  "workers/agent/volumes/backup/restore.ts",
  "workers/agent/volumes/base/peer-pipe.ts",
  "workers/store/storage-error.ts",
];

const STRING = /"(?:[^"\\\n]|\\.)*"|`(?:[^`\\]|\\.)*`/g;
const SEARCH = String.raw`\.(?:includes|startsWith|endsWith|indexOf|replace|replaceAll|split)\(\s*`;
const COMPARISON = String.raw`(?:[mM]essage|[rR]eason|hint|remedy|reasonOf\(\w+\)) [!=]== `;
/** Captures the string or constant that a text is searched for or compared with. */
const MATCHED = new RegExp(String.raw`(?:${SEARCH}|${COMPARISON})(${STRING.source}|[A-Z][A-Z_]+\b)`, "g");
const REGEXP = /(?<=[(=,[:|&?!]\s*|return )\/(?![/*\s])((?:[^/\\\n[]|\\.|\[(?:[^\]\\\n]|\\.)*\])+)\//g;
const CONSTANT = new RegExp(String.raw`const ([A-Z][A-Z_]+) =\s*(${STRING.source})`, "g");
/** Finds strings too, so that a slash in a string starts no regular expression. */
const LITERAL = new RegExp(`${STRING.source}|${REGEXP.source}`, "g");
const PHRASE = /[A-Za-z][a-z']+(?: [a-z][a-z']*)+/g;

/** Returns each match that is not in one of the SENTENCE_READERS, as "path: phrase". */
export function ownSentenceMatches(files: readonly Source[]): readonly string[] {
  const code = files.map(({ path, text }) => ({ path, text: text.replaceAll(/^\s*(\/\/|\/?\*).*$/gm, "") }));
  const constants = new Map(code.flatMap(({ text }) => [...text.matchAll(CONSTANT)].map((one) => [one[1], one[2]])));
  const written = code.flatMap(({ text }) => writtenStrings(text)).join("\n");
  return code
    .filter(({ path }) => !SENTENCE_READERS.includes(path))
    .flatMap(({ path, text }) => {
      const phrases = [...text.matchAll(MATCHED), ...text.matchAll(LITERAL)]
        .map(([, pattern = ""]) => constants.get(pattern) ?? pattern)
        .flatMap((pattern) => pattern.replaceAll(/\$\{[^}]*\}|\\./g, "|").match(PHRASE) ?? []);
      return [...new Set(phrases)].filter((phrase) => written.includes(phrase)).map((phrase) => `${path}: ${phrase}`);
    });
}

/** A constant counts as written if it is exported, or used for anything but matching. */
function writtenStrings(text: string): readonly string[] {
  const rest = text.replaceAll(MATCHED, "").replaceAll(REGEXP, "").replaceAll(CONSTANT, "");
  const constants = [...text.matchAll(CONSTANT)].filter(
    ([match, name = ""]) => text.includes(`export ${match}`) || rest.includes(name),
  );
  return [...(rest.match(STRING) ?? []), ...constants.map(([match]) => match)];
}
