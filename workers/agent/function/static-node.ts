// Serves a function's assets to a request of node:http, for programs such as an app of Express.

import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import type { StaticFiles } from "./static-files.ts";

/** Returns false if the request is for the program. */
export function answerNodeRequest(
  assets: StaticFiles | undefined,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  const { method = "", url = "" } = request;
  if (assets === undefined || !["GET", "HEAD"].includes(method) || !url.startsWith("/")) return false;
  const headers = Object.entries(request.headers).map(([name, value]): [string, string] => [name, String(value)]);
  const answer = assets.answer(new Request(`http://function${url}`, { method, headers }));
  if (answer === undefined) return false;
  send(answer, response, method === "HEAD").catch(() => response.destroy());
  return true;
}

async function send(answer: Promise<Response> | Response, response: ServerResponse, isHead: boolean): Promise<void> {
  const { status, headers, body } = await answer;
  response.writeHead(status, Object.fromEntries(headers));
  if (body === null || isHead) response.end();
  else await pipeline(body, response);
}
