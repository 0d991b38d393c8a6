// Splits the short port syntax into its parts without validating them. It is used both to merge Compose files and to
// read a service's ports. Pure.

export type PortText = {
  readonly hostIp: string | undefined;
  /** A port, a range, or "" if davit picks the port. */
  readonly published: string;
  /** A port or a range. */
  readonly target: string;
  readonly protocol: string;
};

const SHORT_SYNTAX =
  /^(?:(?<ip>\[[0-9a-fA-F:.]+\]|\d+\.\d+\.\d+\.\d+|):)?(?:(?<published>[0-9-]*):)?(?<target>[0-9-]+)(?:\/(?<protocol>\w+))?$/;

/** Parses "127.0.0.1:8080:80/udp", "[::1]:80:80", "3000-3005" or "80". Returns undefined for other formats. */
export function parsePortText(text: string): PortText | undefined {
  const groups = SHORT_SYNTAX.exec(text)?.groups;
  if (groups === undefined) return undefined;
  const { ip, published = "", target = "", protocol = "tcp" } = groups;
  // An empty address, as in ":8080:80", means any address.
  return { hostIp: ip === "" ? undefined : ip?.replace(/^\[|\]$/g, ""), published, target, protocol };
}
