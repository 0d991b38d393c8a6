// What a visitor of visitor-site.ts does through a proxy. Each action checks its result, and returns its milliseconds.

import { once } from "node:events";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import type { Browser, BrowserContext } from "playwright-core";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { curlCommand, HOST, type Proxy, urlOf } from "./peers.ts";
import { PAGE_FILES, TRANSFER_BYTES } from "./visitor-site.ts";

/** Long enough for a transfer at 1 MB/s. */
const TRANSFER_TIMEOUT_MS = 180_000;
/** An upload has reached its full speed and filled all buffers by then. */
const UPLOAD_LEAD_MS = 1_500;

export function upload(proxy: Proxy, file: string): Promise<number> {
  return transfer(proxy, "/upload", "size_upload", ["-XPOST", "-T", file]);
}

export function download(proxy: Proxy): Promise<number> {
  return transfer(proxy, "/download", "size_download", []);
}

async function transfer(proxy: Proxy, path: string, size: string, options: readonly string[]): Promise<number> {
  const report = `%{http_version} %{${size}} %{time_total}`;
  // The key exchange is that of browsers, whatever this machine's OpenSSL prefers.
  const command = curlCommand(
    proxy,
    path,
    "--http2",
    "--curves",
    "X25519",
    "-o",
    "/dev/null",
    "-w",
    report,
    ...options,
  );
  const [version, bytes, seconds] = (await runOrThrow(command, { timeoutMs: TRANSFER_TIMEOUT_MS })).split(" ");
  if (version !== "2" || Number(bytes) !== TRANSFER_BYTES)
    throw new Error(`${urlOf(proxy, path)}: ${bytes} bytes over HTTP/${version}`);
  return Number(seconds) * 1000;
}

/** Loads the page in a new profile. With `uploadPath`, another tab uploads to that path on the same connection. */
export async function loadPage(browser: Browser, proxy: Proxy, uploadPath?: string): Promise<number> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  try {
    const isUploading = uploadPath === undefined ? undefined : await startUpload(context, proxy, uploadPath);
    const page = await context.newPage();
    await page.goto(urlOf(proxy, "/page"));
    const [files, protocol, tookMs] = await page.evaluate<[number, string, number]>(
      "((load) => [files, load.nextHopProtocol, load.loadEventStart])(performance.getEntriesByType('navigation')[0])",
    );
    if (files !== PAGE_FILES || protocol !== "h2") throw new Error(`${page.url()}: ${files} files over ${protocol}`);
    if (isUploading?.() === false) throw new Error(`${page.url()}: the upload ended before the page was loaded`);
    return tookMs;
  } finally {
    await context.close();
  }
}

/** Returns a function that tells whether the upload still runs. */
async function startUpload(context: BrowserContext, proxy: Proxy, path: string): Promise<() => boolean> {
  const page = await context.newPage();
  await page.goto(urlOf(proxy, "/"));
  // Playwright copies a request's body, unless it is a blob.
  await page.evaluate(`void (globalThis.body = new Blob([new Uint8Array(${TRANSFER_BYTES})]))`);
  let isUploading = true;
  const end = (): void => void (isUploading = false);
  page.evaluate(`fetch(${JSON.stringify(path)}, { method: "POST", body }).then(() => 0)`).then(end, end);
  await Bun.sleep(UPLOAD_LEAD_MS);
  return () => isUploading;
}

export async function openConnection(proxy: Proxy): Promise<number> {
  return (await requestOnce(proxy)).tookMs;
}

export async function resumeConnection(proxy: Proxy): Promise<number> {
  const { tookMs, isResumed } = await requestOnce(proxy, (await requestOnce(proxy)).session);
  if (!isResumed) throw new Error(`${urlOf(proxy, "/")} did not resume the TLS session`);
  return tookMs;
}

type Connection = { readonly tookMs: number; readonly isResumed: boolean; readonly session: Buffer | undefined };

/** Measures from the connection's start to the first bytes of the answer. */
async function requestOnce({ address, port }: Proxy, earlier?: Buffer): Promise<Connection> {
  const started = performance.now();
  const socket = connect({ host: address, port, servername: HOST, rejectUnauthorized: false, session: earlier });
  let session: Buffer | undefined;
  socket.setNoDelay().on("session", (ticket: Buffer) => (session = ticket));
  await once(socket, "secureConnect");
  const isResumed = socket.isSessionReused();
  socket.write(`GET / HTTP/1.1\r\nHost: ${HOST}\r\nConnection: close\r\n\r\n`);
  await once(socket, "readable");
  const tookMs = performance.now() - started;
  const answer = await text(socket);
  if (!answer.startsWith("HTTP/1.1 200")) throw new Error(`${address}:${port} answered ${answer.slice(0, 40)}`);
  return { tookMs, isResumed, session };
}
