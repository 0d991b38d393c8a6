// Finds the backend or certificate that makes HAProxy reject the configuration. The caller omits that backend or
// certificate, so the other routes keep working, and reports the reason. Pure.

import { routeBackendOf } from "./config/hold.ts";

export type ConfigErrorSource =
  | { readonly kind: "backend"; readonly name: string; readonly reason: string }
  | { readonly kind: "certificate"; readonly file: string; readonly reason: string };

/**
 * Finds the source of an error in the output of `haproxy -c`. Returns undefined if the error is not about a single
 * backend or certificate.
 */
export function findConfigErrorSource(
  output: string,
  config: string,
  certificateFiles: readonly string[],
): ConfigErrorSource | undefined {
  const alerts = output.split("\n").filter((line) => line.includes("[ALERT]") || line.includes("error"));
  for (const line of alerts) {
    const reason = line.replace(/^\[ALERT\]\s*(\(\d+\)\s*:)?\s*/, "").trim();
    const file = certificateFiles.find((path) => line.includes(path));
    if (file !== undefined) return { kind: "certificate", file, reason };
    const lineNumber = /:(\d+)\]/.exec(line)?.[1];
    const name =
      lineNumber === undefined
        ? /(?:backend|proxy) '([^']+)'/.exec(line)?.[1]
        : backendAtLine(config, Number(lineNumber));
    if (name !== undefined) return { kind: "backend", name: routeBackendOf(name), reason };
  }
  return undefined;
}

/** Returns the backend that contains a line (counted from 1). A backend's user list counts as part of it. */
function backendAtLine(config: string, line: number): string | undefined {
  const linesAbove = config.split("\n").slice(0, line).toReversed();
  for (const text of linesAbove) {
    const backend = /^(?:backend |userlist users-)(\S+)/.exec(text)?.[1];
    if (backend !== undefined) return backend;
    if (/^(frontend|listen|global|defaults)\b/.test(text)) return undefined;
  }
  return undefined;
}
