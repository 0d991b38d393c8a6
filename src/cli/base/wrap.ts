// Breaks text into lines between words. A terminal would break it inside of them. A command stays on one line, even if
// it is too wide, because a shell would run the first half of a copy with a line break. Pure.

import { DAVIT_COMMANDS, PROSE } from "#client/command-words.ts";
import { withShortReferences } from "#core/model/services/image.ts";

/** Quotes may hold anything. Other punctuation ends a command only at the end of a word. */
const ARGUMENT = String.raw`(?:\\.|'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s().,;:]|[.,;:](?=\S))+|\.`;
/** Such a word can also be an argument: "davit ipv6 on", "davit logs tests --follow". */
const SENTENCE_GOES_ON = `(?:${PROSE}|continues|deletes|runs|starts|undoes) [A-Za-z]`;
const PLAIN_COMMAND = String.raw`(?:sudo )?(?:davit (?:${DAVIT_COMMANDS}|-\S+)|docker|systemctl|journalctl)(?![\w-])`;
/** Their arguments can read like a sentence: "ufw allow in on eth0 to any port 22". So only punctuation ends them. */
const OTHER_PROGRAMS = `apt apt-get ausearch bun cd chmod chown cp curl df dnf echo firewall-cmd git ip ip6?tables
  kubectl mkdir modprobe mv nft npm npx ping restic rm sed sh ss ssh ssh-[a-z0-9-]+ sshd sysctl tar timedatectl ufw`;
const OTHER_COMMAND = `(?:sudo )?(?:${OTHER_PROGRAMS.replaceAll(/\s+/g, "|")})(?= )`;
const COMMAND = [
  `${PLAIN_COMMAND}(?: (?!${SENTENCE_GOES_ON})(?:${ARGUMENT}))*`,
  `${OTHER_COMMAND}(?: (?:${ARGUMENT}))*`,
].join("|");
const QUOTED = String.raw`'[^']+'(?!\w)`;
const WORD = "(?:`[^`]+`|\\S)+";
/** A quoted text, a command with its variables, or a word, together with the spaces before it. */
const UNBROKEN = new RegExp(String.raw`\s*(?:\(?(?:${QUOTED}|(?:[A-Z_]+=\S+ )*(?:${COMMAND}))\S*|${WORD})`, "g");

/** Wraps each line that is too wide, and indents its rest. A pipe has no `columns`, and gets the text as it is. */
export function wrapLines(text: string, columns: number | undefined): string {
  if (columns === undefined) return text;
  const wrap = (line: string): readonly string[] =>
    Bun.stringWidth(line) <= columns ? [line] : breakLine(line, columns, `${/^ */.exec(line)?.[0]}  `);
  return withShortReferences(text).split("\n").flatMap(wrap).join("\n");
}

/** Returns the text as one paragraph whose lines all begin with `indent`. */
export function wrapWords(text: string, columns: number, indent: string): readonly string[] {
  return breakLine(indent + withShortReferences(text).trim().replaceAll(/\s+/g, " "), columns, indent);
}

function breakLine(line: string, columns: number, indent: string): readonly string[] {
  const lines: string[] = [];
  for (const part of line.trimEnd().match(UNBROKEN) ?? []) {
    const last = lines.pop();
    if (last === undefined) lines.push(part);
    else if (Bun.stringWidth(last + part) <= columns) lines.push(last + part);
    else lines.push(last, indent + part.trimStart());
  }
  return lines;
}
