// Decides which files a backup lacks. restic ends with 3 both for files that it could not read and for files that vanished, which is normal
// while programs run. Before 0.17.1 it gives no reason for some errors, so the file itself must be looked at. Pure.

export type FileError = {
  /** Absolute, or relative to the parent of the volume's folder. */
  readonly path: string;
  /** `unclear`: the file may have vanished or been replaced. */
  readonly kind: "vanished" | "unreadable" | "unclear";
  /** Empty if restic gave none. */
  readonly reason: string;
};

type ErrorLine = {
  readonly message_type?: string;
  readonly during?: string;
  readonly item?: string;
  readonly error?: { readonly Err?: unknown; readonly message?: string } | null;
};

/** Older versions give Linux's error number, newer ones these words. */
const REASONS: Readonly<Record<number, string>> = {
  1: "operation not permitted",
  2: "no such file or directory",
  5: "input/output error",
  13: "permission denied",
  20: "not a directory",
  40: "too many levels of symbolic links",
};
/** The last one means that a file was replaced with a symbolic link. */
const VANISHED = /^(no such file or directory|not a directory|too many levels of symbolic links)$/i;

/** Reads a line of the standard error of `restic backup --json`. Undefined if it is no error about a file. */
export function fileErrorOf(line: string): FileError | undefined {
  if (!line.startsWith("{")) return undefined;
  const { message_type: type, during, item: path = "", error } = JSON.parse(line) as ErrorLine;
  if (type !== "error") return undefined;
  const number = error?.Err;
  const message = error?.message ?? "";
  const reason = typeof number === "number" ? (REASONS[number] ?? `error ${number}`) : lastPart(message);
  // the scan only estimates the size: a file that the backup cannot read has an error of its own
  if (during === "scan" || VANISHED.test(reason)) return { path, reason, kind: "vanished" };
  const isUnclear = reason === "" || /changed type, refusing to archive$|readlink .*: invalid argument$/.test(message);
  // restic replaces bytes that are not UTF-8, so such a name cannot be looked up
  return { path, reason, kind: isUnclear && !path.includes("\uFFFD") ? "unclear" : "unreadable" };
}

/** `stat`: the file's times of birth and change in seconds, or the error of stat. A file that is newer than the backup replaced the one it missed. */
export function hasVanished(stat: string, backupStartS: number): boolean {
  const [, born, changed] = /^([\d.]+) ([\d.]+)$/.exec(stat) ?? [];
  if (born === undefined) return VANISHED.test(lastPart(stat));
  // 0: the file system does not know the time of birth
  return (Number(born) || Number(changed)) >= backupStartS;
}

/** "a/b (permission denied)" */
export function describeFileError({ path, reason }: FileError): string {
  const name = path.replace(/^(.*?\/)??_data\//s, "");
  return reason === "" ? name : `${name} (${reason})`;
}

function lastPart(message: string): string {
  return message.split(": ").at(-1) ?? "";
}
