// Parses the destination of volume backups: a directory on the volume's node or on another node, an SFTP server, or an
// S3 bucket. Pure.

/** The variables from which restic takes the keys of an S3 store. */
export const S3_KEY_VARIABLES: readonly string[] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];

export type BackupRepository =
  /** A directory on the node that has the volume, such as a mount point. */
  | { readonly kind: "directory"; readonly path: string }
  | { readonly kind: "node"; readonly node: string; readonly path: string }
  | {
      readonly kind: "sftp";
      readonly host: string;
      readonly user?: string;
      readonly port?: number;
      readonly path: string;
    }
  /** In restic's syntax: "s3:https://host/bucket/folder". */
  | { readonly kind: "s3"; readonly url: string };

const PATH = String.raw`(/[^\p{Cc}]*)`;
const DIRECTORY = new RegExp(`^${PATH}$`, "u");
/** Matches NODE:/PATH. Two slashes after the colon would be a URL instead. */
const NODE = new RegExp(`^([a-zA-Z0-9][a-zA-Z0-9_.-]*):(?!//)${PATH}$`, "u");
const USER_AND_HOST = String.raw`(?:([a-zA-Z0-9_][a-zA-Z0-9_.-]*)@)?([a-zA-Z0-9][a-zA-Z0-9.-]*)`;
/** A relative path begins in the user's home. SFTP does not expand "~", and a leading number is a misplaced port. */
const SFTP_PATH = String.raw`(?!~|\s|(?:\d+|\.\.)(?:[:/]|$))([^\p{Cc}]+)`;
const SFTP = new RegExp(`^sftp:${USER_AND_HOST}:${SFTP_PATH}$`, "u");
const SFTP_URL = new RegExp(String.raw`^sftp://${USER_AND_HOST}(?::(\d{1,5}))?/${SFTP_PATH}$`, "u");
const S3 = /^s3:(?:https?:\/\/)?[a-zA-Z0-9][a-zA-Z0-9.-]*(?::\d{1,5})?\/[^\s\p{Cc}?#]+$/u;

export const REPOSITORY_FORMS =
  "/PATH, NODE:/PATH, sftp:USER@HOST:[/]PATH, sftp://USER@HOST:PORT/[/]PATH or s3:https://HOST/BUCKET";

/** Returns undefined if the text matches none of the supported forms. */
export function parseRepository(text: string): BackupRepository | undefined {
  if (text.split("/").includes("..")) return undefined;
  if (text.startsWith("s3:")) return S3.test(text) ? { kind: "s3", url: trimTrailingSlashes(text) } : undefined;
  if (text.startsWith("sftp:")) {
    const [, user, host, port, path] = SFTP_URL.exec(text) ?? withEmptyPortGroup(SFTP.exec(text)) ?? [];
    if (host === undefined || path === undefined || Number(port ?? 1) > 65_535) return undefined;
    return {
      kind: "sftp",
      host,
      ...(user === undefined ? {} : { user }),
      ...(port === undefined ? {} : { port: Number(port) }),
      path: trimTrailingSlashes(path),
    };
  }
  const [, directory] = DIRECTORY.exec(text) ?? [];
  if (directory !== undefined) return { kind: "directory", path: trimTrailingSlashes(directory) };
  const [, node, path] = NODE.exec(text) ?? [];
  return node === undefined || path === undefined ? undefined : { kind: "node", node, path: trimTrailingSlashes(path) };
}

type RegexMatch = readonly (string | undefined)[];

function withEmptyPortGroup(match: RegexMatch | null): RegexMatch | undefined {
  return match === null ? undefined : [match[0], match[1], match[2], undefined, match[3]];
}

function trimTrailingSlashes(path: string): string {
  return path.replace(/\/+$/, "");
}
