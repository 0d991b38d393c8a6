// Classifies restic's file errors to find the files that a backup lacks. restic exits with code 3 both for unreadable
// files and for files that vanished, which is normal while programs run. Before 0.17.1 restic gives no reason for
// some errors, so the file's timestamps must show whether the file vanished. Pure.

export type FileError = {
  /** Absolute, or relative to the parent of the volume's folder. */
  readonly path: string;
  /** `possiblyVanished`: the file may have vanished or been replaced. */
  readonly kind: "vanished" | "unreadable" | "possiblyVanished";
  /** Empty if restic reported no reason. */
  readonly reason: string;
};

type ErrorLine = {
  readonly message_type?: string;
  readonly during?: string;
  readonly item?: string;
  readonly error?: { readonly Err?: unknown; readonly message?: string } | null;
};

/**
 * The messages for Linux error numbers. Older restic versions report the number, and newer versions report the message.
 */
const ERRNO_MESSAGES: Readonly<Record<number, string>> = {
  1: "operation not permitted",
  2: "no such file or directory",
  5: "input/output error",
  13: "permission denied",
  20: "not a directory",
  40: "too many levels of symbolic links",
};
/**
 * Matches the errors for a file that has vanished. "Too many levels" means that the file was replaced with a symbolic
 * link.
 */
const VANISHED_PATTERN = /^(no such file or directory|not a directory|too many levels of symbolic links)$/i;

/** Parses a stderr line of `restic backup --json`. Returns undefined unless it is an error about a file. */
export function parseFileError(line: string): FileError | undefined {
  if (!line.startsWith("{")) return undefined;
  const { message_type: type, during, item: path = "", error } = parseErrorLine(line);
  if (type !== "error") return undefined;
  const errno = error?.Err;
  const message = error?.message ?? "";
  const reason = typeof errno === "number" ? (ERRNO_MESSAGES[errno] ?? `error ${errno}`) : rootCauseOf(message);
  // Scan errors are harmless, so they count as "vanished". The scan only estimates the size, and the backup reports
  // unreadable files separately.
  if (during === "scan" || VANISHED_PATTERN.test(reason)) return { path, reason, kind: "vanished" };
  const mayHaveVanished =
    reason === "" || /changed type, refusing to archive$|readlink .*: invalid argument$/.test(message);
  // restic replaces bytes that are not valid UTF-8, so such a path cannot be looked up.
  return { path, reason, kind: mayHaveVanished && !path.includes("\uFFFD") ? "possiblyVanished" : "unreadable" };
}

/** Formats an error like "a/b (permission denied)". */
export function describeFileError({ path, reason }: FileError): string {
  const name = path.replace(/^(.*?\/)??_data\//s, "");
  return reason === "" ? name : `${name} (${reason})`;
}

/** Parses one JSON line. A truncated line is treated as an error about an unknown file. */
function parseErrorLine(line: string): ErrorLine {
  try {
    return JSON.parse(line) as ErrorLine;
  } catch {
    return { message_type: "error", error: { message: "restic's message is damaged" } };
  }
}

function rootCauseOf(message: string): string {
  return message.split(": ").at(-1) ?? "";
}
