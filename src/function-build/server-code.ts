// Finds server code among a site's static files. Other hosts run such files. davit would send their source, with any
// passwords in it, to every visitor. Pure.

/** `path` is relative to the folder of static files. */
export type SiteFile = { readonly path: string; readonly readText: () => string };

type Rule = {
  /** If it has a group, that is a folder: one server file there makes the other matching files count as its modules. */
  readonly path: RegExp;
  /** For places that may also hold scripts for the browser, or generated documentation. */
  readonly isServerText?: (text: string) => boolean;
};

const RULES: readonly Rule[] = [
  // Netlify, Supabase and CGI
  { path: /(?:^|\/)(?:netlify\/(?:edge-)?functions|supabase\/functions)\/|^cgi-bin\// },
  // Cloudflare Pages, as a file or a folder
  { path: /(?:^|\/)_worker\.[jt]s(?:$|[/.])/ },
  // Cloudflare Pages, Firebase and Netlify
  { path: /^((?:src\/)?(?:(?:edge-)?functions|lambda))\/(?!.*\.(?:html|md|txt)$)/, isServerText: isHandler },
  // Vercel, Azure, and a server beside its site
  {
    path: /^((?:src\/)?(?:pages\/|app\/)?(?:api|server|backend))\/.*\.(?:[cm]?[jt]sx?|py|rb|go|rs)(?:\.map)?$/,
    isServerText: isHandler,
  },
  {
    path: /^(?:_?middleware|server|app|main)\.(?:[cm]?ts|py|rb|go)$|^(?:_?middleware|server)\.[cm]?js$/,
    isServerText: isHandler,
  },
  // PHP and other pages that a web server runs. A saved copy of such a site has these names, but only HTML.
  {
    path: /\.(?:php\d?|phtml|inc|aspx?|jsp|cfm|cgi)(?:\.(?:bak|old|orig)|~)?$/i,
    isServerText: (text) => /<\?(?!xml)|<%|<cf|^#!/i.test(text),
  },
];

/** Libraries for the browser export only under a condition, and so not at the start of a line. */
const MODULE_STATEMENT =
  /(?:^|; )(?:export\b|import\b|module\.exports\b|exports\.|(?:const|var|let) [^=\n]+= require\()/m;
const SERVER_SCRIPT_SIGNS = [
  /\bexport(?:s\.|\s+(?:default\s+)?(?:async\s+)?(?:function|const)\s+)(?:handler|middleware|onRequest\w*|GET|POST|PUT|PATCH|DELETE)\b/,
  /\(\s*_?req(?:uest)?\b[^,()]*,\s*_?(?:res|response|env|context)\b|\(context, req\b/,
  /\bnew Response\(|\b(?:res|response|(?:Next)?Response)\.(?:json|send|status|end|redirect)\(\s*[^\s)]/,
  /\b(?:process|Deno|Netlify)\.env\b/,
  /(?:from |require\()["'](?:node:|@vercel\/node|@azure\/functions|firebase-functions|(?:express|fastify|hono|koa|http)["'/])/,
];
/** The handlers of Deno, Bun, Python, Ruby, Go and Rust. */
const OTHER_HANDLER =
  /^(?:(?:Deno|Bun)\.serve\(|(?:class|def) \w*handler\b|app(?:lication)? = (?:Flask|FastAPI|Sanic|get_\w+)\(|Handler = (?:Proc|proc|lambda)|func .*http\.ResponseWriter|use vercel_runtime)/m;

function isHandler(text: string): boolean {
  return (
    OTHER_HANDLER.test(text) || (MODULE_STATEMENT.test(text) && SERVER_SCRIPT_SIGNS.some((sign) => sign.test(text)))
  );
}

export function findServerCode<File extends SiteFile>(files: readonly File[]): ReadonlySet<File> {
  const found = RULES.flatMap(({ path: pattern, isServerText }) => {
    const candidates = files.filter(({ path }) => pattern.test(path));
    const groups = Map.groupBy(candidates, ({ path }) => pattern.exec(path)?.[1] ?? path);
    return [...groups.values()].filter((group) => group.some((file) => isServerText?.(file.readText()) ?? true)).flat();
  });
  return new Set(found);
}

/** Other hosts run every such file, and no search of its text finds every handler. */
export function isApiScript(path: string): boolean {
  return /^api\/.*\.(?:[cm]?[jt]sx?|py|rb|go|rs|sh)$/.test(path);
}
