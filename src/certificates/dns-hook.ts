// Runs the user's hook program that creates and removes DNS records for DNS-01 challenges.

import { spawn } from "node:child_process";
import { DavitError } from "#core/base/errors.ts";
import type { DnsHook } from "#ports/certificate-issuer.ts";

/** Timeout of the hook. It is long because the hook itself waits for the records to propagate. */
const HOOK_TIMEOUT_MS = 300_000;

/** Returns a hook that runs `PROGRAM present|cleanup NAME VALUE` and kills it after `timeoutMs`. */
export function createDnsHook(program: string, timeoutMs = HOOK_TIMEOUT_MS): DnsHook {
  return (action, name, value) =>
    new Promise((resolve, reject) => {
      const child = spawn(program, [action, name, value], { stdio: ["ignore", "pipe", "pipe"] });
      let output = "";
      const appendOutput = (chunk: Buffer): void => void (output = (output + chunk.toString("utf8")).slice(-2_000));
      child.stdout.on("data", appendOutput);
      child.stderr.on("data", appendOutput);
      const fail = (reason: string): void =>
        reject(new DavitError("unavailable", `the DNS hook failed for ${name}: ${program} ${action}: ${reason}`));
      const timer = setTimeout(() => {
        child.kill("SIGKILL");
        // A child process of the hook may survive and keep these pipes open, so close them instead of waiting for it.
        child.stdout.destroy();
        child.stderr.destroy();
        fail(`timed out after ${timeoutMs / 1_000} s: ${output.trim()}`);
      }, timeoutMs);
      child.on("error", (error) => (clearTimeout(timer), fail(error.message)));
      child.on("close", (code, signal) => {
        clearTimeout(timer);
        if (code === 0) resolve();
        else fail(`${code === null ? `ended by ${signal}` : `exit code ${code}`}: ${output.trim()}`);
      });
    });
}
