// Finds the backend or certificate that makes HAProxy reject its configuration. The caller leaves it out and reports
// the reason, so the other routes keep working. Pure.

export type Blame =
  | { readonly kind: "backend"; readonly name: string; readonly reason: string }
  | { readonly kind: "certificate"; readonly file: string; readonly reason: string };

/**
 * Finds the source of an error in the output of `haproxy -c`. Returns undefined if the error is not about a single
 * backend or certificate.
 */
export function blameFor(said: string, config: string, certificateFiles: readonly string[]): Blame | undefined {
  const alerts = said.split("\n").filter((line) => line.includes("[ALERT]") || line.includes("error"));
  for (const line of alerts) {
    const reason = line.replace(/^\[ALERT\]\s*(\(\d+\)\s*:)?\s*/, "").trim();
    const file = certificateFiles.find((each) => line.includes(each));
    if (file !== undefined) return { kind: "certificate", file, reason };
    const at = /:(\d+)\]/.exec(line)?.[1];
    const name = at === undefined ? /(?:backend|proxy) '([^']+)'/.exec(line)?.[1] : sectionAt(config, Number(at));
    if (name !== undefined) return { kind: "backend", name, reason };
  }
  return undefined;
}

/** Returns the backend that contains a line (counted from 1). A backend's user list counts as part of it. */
function sectionAt(config: string, line: number): string | undefined {
  const above = config.split("\n").slice(0, line).toReversed();
  for (const text of above) {
    const found = /^(?:backend |userlist users-)(\S+)/.exec(text)?.[1];
    if (found !== undefined) return found;
    if (/^(frontend|global|defaults)\b/.test(text)) return undefined;
  }
  return undefined;
}
