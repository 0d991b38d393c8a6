// Opens the dashboard's link in the user's browser. Every user of a machine can read the arguments of programs, so the browser gets the path of
// a private file that leads to the link. It is in the home directory, because browsers in a sandbox see neither /tmp nor hidden folders.

import { spawn } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { reasonOf } from "../core/model/errors.ts";
import { type CliContext, note } from "./context.ts";

/** Says so if it cannot. The result removes the file. */
export function openBrowser(context: CliContext, link: string): (() => void) | undefined {
  const { env } = context;
  const { port } = new URL(link);
  const program = browserOf(env);
  if (program === undefined) {
    note(
      context,
      `there is no desktop here. To open the link on another machine, first run there: ssh -L ${port}:127.0.0.1:${port} THIS_HOST`,
    );
    return undefined;
  }
  const path = join(env["HOME"] ?? homedir(), `davit-login-${port}-${context.nowMs()}.html`);
  const failed = (why: unknown): void =>
    note(context, `cannot start a browser: ${reasonOf(why)}. Open the link yourself`);
  try {
    writeFileSync(path, `<!doctype html><meta http-equiv="refresh" content="0;url=${link}">`, {
      mode: 0o600,
      flag: "wx",
    });
  } catch (error) {
    failed(error);
    return undefined;
  }
  spawn(program, [path], { env: { ...env }, stdio: "ignore", detached: true })
    .on("error", failed)
    .on("exit", (code) => (code === 0 || code === null ? undefined : failed(`${program} ended with code ${code}`)))
    .unref();
  return () => rmSync(path, { force: true });
}

function browserOf(env: CliContext["env"]): string | undefined {
  if (env["BROWSER"]) return env["BROWSER"];
  if (process.platform === "darwin") return "open";
  return env["DISPLAY"] || env["WAYLAND_DISPLAY"] ? "xdg-open" : undefined;
}
