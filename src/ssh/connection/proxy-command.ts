// Runs the ProxyCommand of the user's SSH configuration. Its standard input and output carry the SSH connection.

import { spawn } from "node:child_process";
import { Duplex } from "node:stream";
import { ConnectError } from "../base/connect-error.ts";
import { lastLine } from "../base/script.ts";
import type { SshTarget } from "../base/target.ts";
import type { ResolveOptions } from "../config/resolve.ts";

/** The command may wait for a password, or for a login in the browser. */
const FIRST_OUTPUT_TIMEOUT_MS = 120_000;

/** Resolves once the server has begun to answer. Destroying the stream ends the command. */
export function openProxyCommand(
  target: SshTarget,
  command: string,
  env: ResolveOptions["environment"],
): Promise<Duplex> {
  const child = spawn(env["SHELL"] || "/bin/sh", ["-c", `exec ${command}`], { env });
  const hangUp = (): void => void child.kill("SIGHUP");
  // There is one listener for each host, and more than ten would cause a warning.
  process.setMaxListeners(process.getMaxListeners() + 1);
  process.once("exit", hangUp);
  const stream = new Duplex({
    read: () => void child.stdout.resume(),
    write: (bytes: Uint8Array, _encoding, done) => void child.stdin.write(bytes, done),
    final: (done) => (child.stdin.end(), done()),
    destroy: (error, done) => (hangUp(), done(error)),
  });
  for (const side of [stream, child.stdin]) side.on("error", () => undefined);
  child.stdout.on("data", (bytes: Buffer) => {
    if (!stream.push(bytes)) child.stdout.pause();
  });
  child.stdout.once("end", () => stream.push(null));
  let messages = "";
  child.stderr.on("data", (text: Buffer) => {
    messages = (messages + text.toString()).slice(-500);
    if (process.stderr.isTTY) process.stderr.write(text);
  });
  return new Promise((resolve, reject) => {
    const fail = (reason: string): void => {
      clearTimeout(timer);
      process.off("exit", hangUp);
      hangUp();
      const hint = `run it yourself; it must print the greeting of the SSH server: ${command}`;
      reject(new ConnectError(target, `its ProxyCommand ${reason}: ${lastLine(messages)}`, { hint }));
    };
    const timer = setTimeout(() => fail("does not answer"), FIRST_OUTPUT_TIMEOUT_MS);
    child.stdout.once("data", () => (clearTimeout(timer), resolve(stream)));
    child.once("error", (error) => ((messages = error.message), fail("did not start")));
    child.once("close", () => fail("has ended"));
  });
}
