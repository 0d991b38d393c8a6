// Formats errors as text or JSON. The text has the message, one line for each detail, and a hint. Pure.

import { dangersOf } from "#core/base/dangers.ts";
import { DavitError, type ErrorDetail, reasonOf } from "#core/base/errors.ts";
import { sanitize, toSafeJson } from "../base/sanitize.ts";
import { wrapLines } from "../base/wrap.ts";

/** Returns the text for standard error, without a trailing line break. */
export function renderError(error: unknown, withStack: boolean, columns?: number): string {
  const dangers = dangersOf(error).map(({ message, hint }) => renderDetail({ message: `${message}\nhint: ${hint}` }));
  const summary = `${reasonOf(error).split(":")[0]}, because of ${dangers.length === 1 ? "this danger" : "these dangers"}:`;
  const lines = [`davit: ${dangers.length === 0 ? sanitize(reasonOf(error)) : summary}`, ...dangers];
  if (error instanceof DavitError) {
    if (!hasRedundantDetail(error)) lines.push(...error.details.map(renderDetail));
    if (error.hint !== undefined) lines.push(`  hint: ${error.hint}`);
  } else if (!withStack) {
    lines.push("  hint: this is a bug in davit; set DAVIT_DEBUG=1 to see where it happened");
  }
  if (withStack && error instanceof Error && error.stack !== undefined) lines.push(error.stack);
  return wrapLines(lines.join("\n"), columns);
}

/** Returns true if the error has a single detail that only repeats its message and hint. */
function hasRedundantDetail({ message, hint, details }: DavitError): boolean {
  const [detail, ...otherDetails] = details;
  if (detail === undefined || otherDetails.length > 0 || detail.at !== undefined) return false;
  return message.endsWith(detail.message) && (detail.hint === undefined || detail.hint === hint);
}

function renderDetail({ at, where, message, hint }: ErrorDetail): string {
  const position = at === undefined ? "" : `${at.file}:${at.line}:${at.column} `;
  const location = `${position}${where === undefined ? "" : `${where}: `}`;
  const text = `${location}${sanitize(message)}${hint === undefined ? "" : `; ${hint}`}`;
  return `  - ${text.replaceAll("\n", "\n    ")}`;
}

/** Returns the JSON that `--json` prints on standard error: code, message, hint and details. */
export function renderErrorAsJson(error: unknown): string {
  const data =
    error instanceof DavitError
      ? {
          code: error.code,
          kind: error.kind,
          message: error.message,
          hint: error.hint,
          details: error.details,
          ...(error.dangers.length > 0 && { dangers: error.dangers }),
        }
      : { code: "internal", message: reasonOf(error), details: [] };
  return toSafeJson({ error: data }, 2);
}
