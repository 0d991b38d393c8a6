// The site that the visitors' benchmark deploys as a function. It has a page with many files, a large download, and
// takes uploads as fast as they come or at a fixed speed.

export const PAGE_FILES = 50;
export const TRANSFER_BYTES = 100_000_000;
/** As an application that passes an upload on over a slow link. */
export const SLOW_READ_BYTES_PER_SECOND = 4_000_000;
const LARGE_FILE = new Blob([new Uint8Array(TRANSFER_BYTES)]);
const SCRIPT = `globalThis.files = (globalThis.files ?? 0) + 1; // ${"x".repeat(20_000)}`;
const PAGE = Array.from({ length: PAGE_FILES }, (_, at) => `<script defer src="/file/${at}.js"></script>`).join("");

export async function answer(request: Request): Promise<Response> {
  switch (new URL(request.url).pathname.split("/")[1] ?? "") {
    case "page":
      return text(`<!doctype html><link rel="icon" href="data:,">${PAGE}`, "text/html");
    case "file":
      return text(SCRIPT, "text/javascript");
    case "download":
      return new Response(LARGE_FILE);
    case "upload":
      return text(String(await countBytes(request, Number.POSITIVE_INFINITY)), "text/plain");
    case "slow-upload":
      return text(String(await countBytes(request, SLOW_READ_BYTES_PER_SECOND)), "text/plain");
    default:
      return text('<!doctype html><link rel="icon" href="data:,">hello', "text/html");
  }
}

function text(body: string, type: string): Response {
  return new Response(body, { headers: { "content-type": type, "cache-control": "no-store" } });
}

async function countBytes({ body }: Request, bytesPerSecond: number): Promise<number> {
  const started = performance.now();
  let bytes = 0;
  for await (const piece of body ?? []) {
    bytes += piece.length;
    const earlyMs = (bytes / bytesPerSecond) * 1000 - (performance.now() - started);
    if (earlyMs > 0) await Bun.sleep(earlyMs);
  }
  return bytes;
}
