// Reads and applies the files _redirects and _headers of a static site, in the format of Netlify and Cloudflare. The
// deployment reports the lines that have no effect, and the runtime applies the others. Pure.

/** `names` are those of the placeholders, in the order of the expression's groups. */
type Pattern = { readonly host: string | undefined; readonly path: RegExp; readonly names: readonly string[] };
/** `isForced` means that the rule applies although a file has the path. */
export type Redirect = { readonly to: string; readonly status: number; readonly isForced: boolean };
export type RedirectRule = Redirect & { readonly from: Pattern };
/** A header without a value is removed. */
export type HeaderRule = { readonly from: Pattern; readonly name: string; readonly value: string | undefined };
/** `path` is decoded. */
export type SiteAddress = { readonly host: string; readonly path: string };
type Parsed<Rule> = {
  readonly rules: readonly Rule[];
  readonly skipped: readonly { readonly line: number; readonly reason: string }[];
};

export const REDIRECT_STATUSES: readonly number[] = [301, 302, 303, 307, 308];
/** With these, the target's contents are the answer. */
const PAGE_STATUSES: readonly number[] = [200, 404, 410];
const BAD_PATTERN = "a path must start with / and may have one * and no query";
const REFUSED_HEADERS: ReadonlyMap<string, string> = new Map([
  ["basic-auth", "the site asks for no password. Protect its route in a Compose file"],
  ...["content-length", "transfer-encoding", "connection"].map((name) => [name, `davit sets ${name}`] as const),
]);

export function parseRedirects(text: string): Parsed<RedirectRule> {
  return parseLines(text, (line) => {
    const [source = "", to = "", code = "301", ...conditions] = line.replace(/\s#.*/, "").trim().split(/\s+/);
    const [from, status] = [parsePattern(source), Number(code.replace(/!$/, ""))];
    if (from === undefined) return BAD_PATTERN;
    if (conditions.length > 0 || code.includes("=") || /^\w+=/.test(to)) return "conditions are not supported";
    if (!/^(?:\/|https?:\/\/)/.test(to)) return "the target must be a path or a URL";
    if (![...REDIRECT_STATUSES, ...PAGE_STATUSES].includes(status)) return `the status ${code} is not supported`;
    if (PAGE_STATUSES.includes(status) && !/^\/(?![/.])/.test(to)) return "davit passes no requests to another server";
    return [{ from, to, status, isForced: code.endsWith("!") }];
  });
}

export function parseHeaders(text: string): Parsed<HeaderRule> {
  let from: Pattern | undefined;
  return parseLines(text, (line) => {
    if (/^(?:[/*]|https?:\/\/)/.test(line)) {
      from = parsePattern(line);
      return from === undefined ? BAD_PATTERN : [];
    }
    const [, name, value] = /^([\w-]+)\s*:\s*([\t -~]*)$/.exec(line) ?? /^!\s*([\w-]+)$/.exec(line) ?? [];
    if (name === undefined) return "write a path, or Name: value in ASCII";
    if (from === undefined) return "a header needs a path above it";
    return REFUSED_HEADERS.get(name.toLowerCase()) ?? [{ from, name: name.toLowerCase(), value }];
  });
}

/** `parse` returns the rules of a line, or the reason to skip it. */
function parseLines<Rule>(text: string, parse: (line: string) => readonly Rule[] | string): Parsed<Rule> {
  const results = text.split(/\r\n?|\n/).map((line) => (/^\s*(?:#|$)/.test(line) ? [] : parse(line.trim())));
  return {
    rules: results.flatMap((result) => (typeof result === "string" ? [] : result)),
    skipped: results.flatMap((reason, index) => (typeof reason === "string" ? { line: index + 1, reason } : [])),
  };
}

/** A slash at the end makes no difference. With several stars, matching could take very long. */
function parsePattern(text: string): Pattern | undefined {
  const [, host, encoded] = /^(?:https?:\/\/([\w.-]+))?(\/[^?*]*(?:\*[^?*]*)?)$/.exec(text) ?? [];
  const path = encoded === undefined ? undefined : decodeOrUndefined(encoded);
  if (path === undefined) return undefined;
  const names: string[] = [];
  const source = path.replace(/\/$/, "").replaceAll(/\/\*$|\/:\w+|[$()*+.?[\\\]^{|}]/g, (token) => {
    if (token !== "*" && token.length === 1) return `\\${token}`;
    names.push(token.endsWith("*") ? "splat" : token.slice(2));
    return token === "/*" ? "(?:/(.*))?" : token === "*" ? "(.*)" : "/([^/]+)";
  });
  return { host: host?.toLowerCase(), path: new RegExp(`^${source}/?$`, "s"), names };
}

export function decodeOrUndefined(path: string): string | undefined {
  try {
    return decodeURIComponent(path);
  } catch {
    return undefined;
  }
}

/** Returns `template` with the values of the placeholders, or undefined if the address does not match. */
function fill(from: Pattern, { host, path }: SiteAddress, template: string): string | undefined {
  const match = (from.host ?? host) === host ? from.path.exec(path) : null;
  if (match === null) return undefined;
  return template.replaceAll(/:(\w+)/g, (token, name: string) =>
    from.names.includes(name)
      ? (match[from.names.indexOf(name) + 1] ?? "").split("/").map(encodeURIComponent).join("/")
      : token,
  );
}

/** Returns the first rule that applies, with its target encoded. */
export function findRedirect(
  rules: readonly RedirectRule[],
  address: SiteAddress,
  hasFile: boolean,
): Redirect | undefined {
  for (const rule of rules) {
    const target = hasFile && !rule.isForced ? undefined : fill(rule.from, address, rule.to);
    // A visitor's path must not turn the target into //another.host.
    const to = target?.replace(/^\/+/, rule.to.startsWith("//") ? "//" : "/").replaceAll(/[^!-~]+/g, encodeURI);
    if (to === undefined) continue;
    // Such a rule is meant to add a slash, or to lead from HTTP to HTTPS.
    const isLoop = [address.path, `https://${address.host}${address.path}`].includes(decodeOrUndefined(to) ?? "");
    if (!isLoop || !REDIRECT_STATUSES.includes(rule.status)) return { ...rule, to };
  }
  return undefined;
}

/** Returns the headers for an address. The values of several rules are joined, and undefined removes a header. */
export function findHeaders(
  rules: readonly HeaderRule[],
  address: SiteAddress,
): ReadonlyMap<string, string | undefined> {
  const headers = new Map<string, string | undefined>();
  for (const { from, name, value } of rules) {
    const text = fill(from, address, value ?? "");
    if (text === undefined) continue;
    headers.set(name, value === undefined ? undefined : [headers.get(name) ?? [], text].flat().join(", "));
  }
  return headers;
}
