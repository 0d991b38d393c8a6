// Implements the Log interface with LogTape. Writes lines to standard error, such as `2026-01-02T03:04:05.000Z info
// sessions opened node=n1`.

import { configureSync, getLogger, type Logger, type LogRecord } from "@logtape/logtape";
import type { Log, LogFields } from "#ports/log.ts";

export type LogLevel = "debug" | "info" | "warning" | "error";

/** Writes all entries of `level` or higher to standard error. Call it once at start-up. */
export function configureLog(level: LogLevel): void {
  configureSync({
    reset: true,
    sinks: { stderr: (record: LogRecord) => process.stderr.write(renderLine(record)) },
    loggers: [
      { category: ["davit"], lowestLevel: level, sinks: ["stderr"] },
      { category: ["logtape", "meta"], lowestLevel: "error", sinks: ["stderr"] },
    ],
  });
}

/** Creates the logger for one component. */
export function createLog(name: string): Log {
  return wrap(getLogger(["davit", name]));
}

function wrap(logger: Logger): Log {
  return {
    debug: (message, fields) => logger.debug(escapeBraces(message), toProperties(fields)),
    info: (message, fields) => logger.info(escapeBraces(message), toProperties(fields)),
    warn: (message, fields) => logger.warn(escapeBraces(message), toProperties(fields)),
    error: (message, fields) => logger.error(escapeBraces(message), toProperties(fields)),
    with: (fields) => wrap(logger.with(toProperties(fields))),
  };
}

/** Escapes braces, because LogTape treats {name} in a message as a placeholder and davit's messages are plain text. */
function escapeBraces(message: string): string {
  return message.replaceAll("{", "{{").replaceAll("}", "}}");
}

function toProperties(fields: LogFields | undefined): Record<string, unknown> {
  return { ...fields };
}

/**
 * Escapes a control character, so that an entry stays on one line and terminals do not interpret escape sequences from
 * untrusted input.
 */
function escapeControlCharacter(character: string): string {
  return character === "\n" ? "\\n" : `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}

function renderLine(record: LogRecord): string {
  const fields = Object.entries(record.properties)
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) =>
        `${name}=${typeof value === "string" && /[\s"]/.test(value) ? JSON.stringify(value) : String(value)}`,
    );
  const time = new Date(record.timestamp).toISOString();
  const parts = [
    time,
    record.level,
    record.category.slice(1).join("."),
    record.message.map(String).join(""),
    ...fields,
  ];
  return `${parts.join(" ").replaceAll(/\p{Cc}/gu, escapeControlCharacter)}\n`;
}
