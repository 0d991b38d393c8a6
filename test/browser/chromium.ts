// Starts the Chromium that is installed on this machine, and provides the browser actions that the dashboard tests
// share.

import { type Browser, chromium, type Locator, type Page } from "playwright-core";

/** Names that end in .test resolve to `testAddress`. */
export async function startChromium(testAddress = "127.0.0.1", { hasHttp2 = false } = {}): Promise<Browser> {
  const executablePath = process.env["CHROMIUM"] ?? Bun.which("chromium");
  if (executablePath === null)
    throw new Error("there is no chromium: run npm test as root, or set CHROMIUM to its path");
  // The browser must not reach any host except this machine.
  return await chromium.launch({
    executablePath,
    args: [
      "--disable-gpu",
      "--disable-quic",
      // Chromium ends HTTP/2 connections whenever a network interface changes, as it does when a lab host starts.
      ...(hasHttp2 ? [] : ["--disable-http2"]),
      "--no-proxy-server",
      `--host-resolver-rules=MAP *.test ${testAddress}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
    ],
  });
}

export type Visit = {
  readonly page: Page;
  /** Exceptions, violations of the security policy, and requests to other hosts. */
  readonly faults: readonly string[];
};

/** Opens a link in a new browser profile. */
export async function visit(browser: Browser, link: string): Promise<Visit> {
  const context = await browser.newContext({ viewport: { width: 1_280, height: 800 }, ignoreHTTPSErrors: true });
  context.setDefaultTimeout(60_000);
  const faults: string[] = [];
  context.on("weberror", (error) => faults.push(String(error.error().stack)));
  context.on("console", (message) => /Content Security|Trusted/.test(message.text()) && faults.push(message.text()));
  context.on("request", (request) => request.url().startsWith(new URL(link).origin) || faults.push(request.url()));
  const page = await context.newPage();
  // A changing network interface also aborts connections that are being opened.
  await page
    .goto(link)
    .catch((error: unknown) =>
      String(error).includes("ERR_NETWORK_CHANGED") ? page.goto(link) : Promise.reject(error),
    );
  return { page, faults };
}

export async function navigate(page: Page, path: string): Promise<void> {
  await page.goto(new URL(`#/${path}`, page.url()).href);
}

/** Presses a button, fills the fields of its dialog by their labels, and confirms. */
export async function submitDialog(
  within: Locator,
  verb: string,
  fields: Readonly<Record<string, string>> = {},
): Promise<void> {
  await within.getByRole("button", { name: verb, exact: true }).click();
  const dialog = within.page().getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).fill(value);
  await dialog.getByRole("button").last().click();
  await dialog.waitFor({ state: "detached" });
}

/** Waits for the text. On a timeout, the error contains the text that the page shows instead. */
export async function expectText(within: Locator, text: string | RegExp): Promise<void> {
  try {
    await within.filter({ hasText: text }).first().waitFor();
  } catch (error) {
    throw new Error(`${String(text)} is not shown:\n${await within.page().locator("body").innerText()}`, {
      cause: error,
    });
  }
}

export function terminalOf(page: Page): Locator {
  return page.frameLocator("iframe").locator(".xterm-rows");
}
