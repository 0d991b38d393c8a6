// Opens the dashboard's login link in the user's browser. The link is not passed as an argument, because every user of
// a machine can see a process's arguments. Instead, the browser gets the path of a private file that redirects to the
// link. The file is in the home directory, because sandboxed browsers can read neither `/tmp` nor hidden folders.

import { spawn } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { reasonOf } from "#core/base/errors.ts";
import { type CliContext, printInfo } from "../../base/context.ts";

/** Prints a message if no browser can be started. Returns a function that removes the redirect file. */
export function openBrowser(context: CliContext, link: string): (() => void) | undefined {
  const { env } = context;
  const { port } = new URL(link);
  const program = browserCommand(env);
  if (program === undefined) {
    printInfo(
      context,
      `there is no desktop here. To open the link on another machine, first run there: \`ssh -L ${port}:127.0.0.1:${port} THIS_HOST\``,
    );
    return undefined;
  }
  const path = join(env["HOME"] ?? homedir(), `davit-login-${port}-${context.nowMs()}.html`);
  const reportFailure = (error: unknown): void =>
    printInfo(context, `cannot start a browser: ${reasonOf(error)}. Open the link yourself`);
  try {
    writeFileSync(path, `<!doctype html><meta http-equiv="refresh" content="0;url=${link}">`, {
      mode: 0o600,
      flag: "wx",
    });
  } catch (error) {
    reportFailure(error);
    return undefined;
  }
  spawn(program, [path], { env: { ...env }, stdio: "ignore", detached: true })
    .on("error", reportFailure)
    .on("exit", (code) =>
      code === 0 || code === null ? undefined : reportFailure(`${program} ended with code ${code}`),
    )
    .unref();
  return () => rmSync(path, { force: true });
}

function browserCommand(env: CliContext["env"]): string | undefined {
  if (env["BROWSER"]) return env["BROWSER"];
  if (process.platform === "darwin") return "open";
  return env["DISPLAY"] || env["WAYLAND_DISPLAY"] ? "xdg-open" : undefined;
}
