// Serves a function's assets to a request of node:http, for programs such as an app of Express.

import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import type { ServerInput } from "./fetch-server.ts";

/** Calls `toProgram` if the request is not for an asset. */
export function answerNodeRequest(
  { assets, otherVersions }: ServerInput,
  request: IncomingMessage,
  response: ServerResponse,
  toProgram: () => void,
): void {
  const { method = "", url = "" } = request;
  const versions = otherVersions?.concerns(url) === true ? otherVersions : undefined;
  if ((assets ?? versions) === undefined || !["GET", "HEAD"].includes(method) || !url.startsWith("/"))
    return toProgram();
  const headers = Object.entries(request.headers).map(([name, value]): [string, string] => [name, String(value)]);
  const host = URL.parse(`http://${request.headers.host ?? ""}`)?.host ?? "function";
  const assetRequest = new Request(`http://${host}${url}`, { method, headers });
  const finish = (asset?: Response): void => {
    const answer = asset ?? assets?.answer(assetRequest);
    if (answer === undefined) toProgram();
    else send(answer, response, method === "HEAD").catch(() => response.destroy());
  };
  if (versions === undefined) finish();
  else void versions.answer(assetRequest).then(finish);
}

async function send(answer: Promise<Response> | Response, response: ServerResponse, isHead: boolean): Promise<void> {
  const { status, headers, body } = await answer;
  response.writeHead(status, Object.fromEntries(headers));
  if (body === null || isHead) response.end();
  else await pipeline(body, response);
}
