// Renders the pages that visitors get when no task answers them, unless the route has its own. Pure.

import { quoteWord } from "./quote.ts";

const RETRY_AFTER_SECONDS = 10;
const STYLE = "font:1.1rem/1.5 system-ui,sans-serif;max-width:32rem;margin:20vh auto;padding:0 1.5rem";
const HEAD =
  '<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">';
const TITLES: readonly (readonly [status: number, title: string])[] = [
  [502, "This site could not answer"],
  [503, "This site is not available right now"],
  [504, "This site took too long to answer"],
];

export function renderErrorPage(status: number, page: string): string {
  const retryAfter = status === 503 ? ` hdr Retry-After ${RETRY_AFTER_SECONDS}` : "";
  return `http-error status ${status} content-type text/html hdr Cache-Control no-cache${retryAfter} string ${quoteWord(page)}`;
}

export const DEFAULT_ERROR_PAGES: readonly string[] = TITLES.map(([status, title]) =>
  renderErrorPage(
    status,
    `${HEAD}<title>${title}</title><body style="${STYLE}"><h1>${title}</h1><p>Please try again in a moment.</p><small>Error ${status}</small></body></html>`,
  ),
);
