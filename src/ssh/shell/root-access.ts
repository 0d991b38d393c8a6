// Determines how to get root access on a host: by direct login, or through sudo with or without a password.

import { DavitError } from "#core/base/errors.ts";
import type { ExecResult } from "#ports/host-shell.ts";
import type { RootAccess } from "../base/quote.ts";
import { scriptArgv, lastLine } from "../base/script.ts";
import type { Connection } from "../connection/connection.ts";
import { SshHostShell } from "./host-shell.ts";
import probeRootScript from "./probe-root.sh" with { type: "text" };

export type RootAccessResult =
  | { readonly access: RootAccess }
  | { readonly access?: undefined; readonly problem: DavitError };

/** Patterns for the English error messages of sudo and of sudo-rs (Ubuntu 25.10 and later). The first match wins. */
const SUDO_ERROR_PATTERNS = [
  { pattern: /not in the sudoers|not allowed|may not run|can't do that/i, kind: "refused" },
  { pattern: /incorrect|try again|no password/i, kind: "wrong-password" },
  { pattern: /password is required|authentication is required/i, kind: "password-needed" },
] as const;

/** Classifies sudo's error output. An unrecognised message counts as `refused`. */
export function classifySudoError(stderr: string): (typeof SUDO_ERROR_PATTERNS)[number]["kind"] {
  return SUDO_ERROR_PATTERNS.find(({ pattern }) => pattern.test(stderr))?.kind ?? "refused";
}

/** Tries in this order: the user is root, sudo without a password, sudo with the given password. */
export async function findRootAccess(
  connection: Connection,
  sudoPassword: string | undefined,
): Promise<RootAccessResult> {
  const userShell = new SshHostShell(connection, { rootAccess: "is-root" });
  const probeResult = await userShell.exec(scriptArgv("davit-probe", probeRootScript));
  const probeOutput = probeResult.stdout.trim();
  if (probeOutput === "is-root" || probeOutput === "sudo") return { access: probeOutput };
  const user = connection.target.user;
  if (probeOutput !== "none" && probeOutput !== "refused") return { problem: unexpectedOutputError(user, probeResult) };
  if (probeOutput === "none") {
    return {
      problem: new DavitError("preflight_failed", `sudo is not installed, and ${user} is not root`, {
        hint: "join as root, or install sudo and allow this user to use it",
      }),
    };
  }
  if (sudoPassword === undefined) {
    const needsPassword = classifySudoError(probeResult.stderr) === "password-needed";
    return {
      problem: new DavitError(
        "preflight_failed",
        needsPassword ? `sudo asks ${user} for a password` : `sudo refuses ${user}: ${lastLine(probeResult.stderr)}`,
        {
          kind: needsPassword ? "sudo_password_needed" : undefined,
          hint: needsPassword
            ? "use --sudo-password-stdin, or join as root"
            : "allow this user to use sudo, or join as root",
        },
      ),
    };
  }
  const shell = new SshHostShell(connection, { rootAccess: "sudo-password", sudoPassword });
  const sudoResult = await shell.exec(["true"], { root: true, timeoutMs: 20_000 });
  if (sudoResult.exitCode === 0) return { access: "sudo-password" };
  const isWrongPassword = classifySudoError(sudoResult.stderr) !== "refused";
  return {
    problem: new DavitError(
      "preflight_failed",
      isWrongPassword
        ? `sudo did not accept ${user}'s password`
        : `sudo refuses ${user}: ${lastLine(sudoResult.stderr)}`,
      {
        kind: isWrongPassword ? "sudo_password_wrong" : undefined,
        hint: isWrongPassword
          ? "use the right password with --sudo-password-stdin"
          : "allow this user to use sudo, or join as root",
      },
    ),
  };
}

/** Cloud images answer root's login with the name of the right user. A shell's start files may print text too. */
function unexpectedOutputError(user: string, { stdout, stderr }: ExecResult): DavitError {
  const output = (stdout.trim() || stderr.trim()).replaceAll(/[\s\p{Cc}]+/gu, " ").slice(0, 300);
  const otherUser = /log ?in as the user "([\w.-]+)"/i.exec(output)?.[1];
  return new DavitError("preflight_failed", `the host answers a command of ${user} with: ${output || "nothing"}`, {
    hint:
      otherUser === undefined
        ? "log in with ssh, and make sure that `ssh HOST true` succeeds and prints nothing: look for an expired password, a forced command, or output of ~/.bashrc"
        : `write ${otherUser}@ in place of ${user}@`,
  });
}
