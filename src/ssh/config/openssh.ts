// Asks OpenSSH for the settings of a host (`ssh -G`), so that every directive means what it means to ssh.
// ssh takes the home folder from the user's account, while davit follows $HOME. This file bridges that difference.

import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { readFileOrEmpty } from "../base/local-file.ts";
import type { ConfigLine } from "./parse.ts";
import { isPlainName, type PathContext } from "./tokens.ts";

export const SYSTEM_CONFIG = "/etc/ssh/ssh_config";
/** The command of a `Match exec` may wait for a login in the browser. */
const TIMEOUT_MS = 120_000;

type Place = Omit<PathContext, "tokens"> & { readonly configFile?: string };
type Question = { readonly host: string; readonly user?: string; readonly port?: number };

/** Returns the lines that apply to the host. Throws if ssh is missing, or rejects the configuration. */
export function askOpenSsh({ host, user, port }: Question, place: Place): readonly ConfigLine[] {
  // Before version 9.6, ssh passes any name to the shell of a `Match exec`.
  if (!isPlainName(host) || !isPlainName(user ?? ""))
    throw new Error("ssh is not asked about names with special characters");
  const { home, configFile } = place;
  const args = [...(user === undefined ? [] : ["-l", user]), ...(port === undefined ? [] : ["-p", `${port}`]), host];
  const ask = (file: string | undefined): string => runSsh(file === undefined ? args : ["-F", file, ...args], place);
  const defaults = runSsh(["-F", "/dev/null", "any"], place);
  const accountHome = /^userknownhostsfile (.*?)\/\.ssh\/known_hosts /m.exec(defaults)?.[1] ?? "~";
  if (accountHome === resolve(home)) return parseAnswer(ask(configFile));
  const userFile = configFile ?? join(home, ".ssh/config");
  const answer = configFile === undefined ? withJoinedFiles([userFile, SYSTEM_CONFIG], ask) : ask(configFile);
  const written = readFileOrEmpty(userFile);
  const withTilde = (path: string): string =>
    path.startsWith(`${accountHome}/`) && !path.startsWith(`${home}/`) && !written.includes(path)
      ? `~${path.slice(accountHome.length)}`
      : path;
  return parseAnswer(answer).map((line) =>
    EXPANDED_KEYWORDS.has(line.keyword) ? { ...line, values: line.values.map(withTilde) } : line,
  );
}

/** ssh prints these with `~` replaced, and other paths as they are written. */
const EXPANDED_KEYWORDS = new Set(["identityagent", "userknownhostsfile"]);

function runSsh(args: readonly string[], { home, environment }: Place): string {
  const program = Bun.which("ssh", { PATH: environment["PATH"] ?? "" });
  if (program === null) throw new Error("ssh is not installed");
  const { status, stdout, stderr } = spawnSync(program, ["-G", "-T", ...args], {
    env: { ...environment, HOME: home },
    encoding: "utf8",
    timeout: TIMEOUT_MS,
  });
  if (status !== 0 || !/^hostname /m.test(stdout)) throw new Error(`ssh -G failed: ${stderr.trim()}`);
  return stdout;
}

/** `ssh -F` takes only one file, and then leaves out the system's. */
function withJoinedFiles(files: readonly string[], ask: (file: string) => string): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-ssh-"));
  try {
    const lines = files.filter((file) => existsSync(file)).map((file) => `Include ${JSON.stringify(resolve(file))}\n`);
    writeFileSync(join(folder, "config"), lines.join(""));
    return ask(join(folder, "config"));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** ssh prints no quotes. So in a list of files, only a space before the start of a path separates two of them. */
function parseAnswer(text: string): readonly ConfigLine[] {
  return [...text.matchAll(/^(?!host )(\w+) (.*)$/gm)].map(([, keyword = "", value = ""], index) => ({
    keyword,
    values: keyword.endsWith("knownhostsfile") ? value.split(/^[/~]/.test(value) ? / (?=[/~%]|\.+\/)/ : " ") : [value],
    file: "ssh -G",
    line: index + 1,
  }));
}
