// Finds the hashed assets that a page of another version of the function asks for. Those of the previous version are
// mounted. Those of the next one are with the new tasks during an update, so the function's other tasks are asked.

import { dirname, join } from "node:path";
import { contains, parseCidr } from "#core/base/ip-address.ts";
import { FILE_VARIABLES, type HashedAssets, PREVIOUS_FILES_FOLDER } from "#core/model/functions/function-files.ts";
import { FUNCTION_PORT, RUNTIME_VARIABLES } from "#core/model/functions/function.ts";
import { findImmutable, findLasting, isLastingAsset, mayBeHashed, mayBeHashedCode } from "./hashed-names.ts";
import { decodePath, listFiles, StaticFiles } from "./static-files.ts";
import type { Variables } from "./static-folder.ts";

/** Marks a task's question, which is never passed on, and the answer of a runtime that has understood it. */
const PEER_HEADER = "davit-asset";
const PEER_TIMEOUT_MS = 1_000;
/** Requests for names that no task has must not multiply without a limit. */
const MAX_OPEN_QUESTIONS = 512;

type OtherVersionsInput = {
  readonly currentFolder: string;
  readonly previousFolder: string;
  /** Set for a framework's folder of assets. */
  readonly urlPath: string | undefined;
  /** Returns the function's tasks as `address:port`. */
  readonly findPeers: () => Promise<readonly string[]>;
};

/** Returns undefined if the function has no assets, or does not run on a node. */
export function openOtherVersions(env: Variables): OtherVersions | undefined {
  const [files, json] = [env[FILE_VARIABLES.files], env[FILE_VARIABLES.hashedAssets]];
  const [service, pool] = [env[RUNTIME_VARIABLES.service], env[RUNTIME_VARIABLES.addressPool]];
  const hashed = json === undefined ? undefined : (JSON.parse(json) as HashedAssets);
  const folder = hashed?.folder ?? env[FILE_VARIABLES.assets];
  if (files === undefined || folder === undefined || service === undefined) return undefined;
  let lookup: Promise<readonly string[]> | undefined;
  return new OtherVersions({
    currentFolder: join(files, folder),
    previousFolder: join(PREVIOUS_FILES_FOLDER, folder),
    urlPath: hashed?.urlPath,
    findPeers: () => (lookup ??= lookUpTasks(service, pool ?? "").finally(() => (lookup = undefined))),
  });
}

/** A new resolver has no cached answer, which could lack the new tasks. Only addresses of the cluster count. */
async function lookUpTasks(service: string, pool: string): Promise<readonly string[]> {
  const { Resolver } = await import("node:dns/promises");
  const addresses = await new Resolver({ timeout: PEER_TIMEOUT_MS, tries: 1 }).resolve4(`tasks.${service}`);
  return addresses
    .filter((address) => contains(parseCidr(pool), address))
    .map((address) => `${address}:${FUNCTION_PORT}`);
}

export class OtherVersions {
  readonly #input: OtherVersionsInput;
  readonly #current: ReadonlyMap<string, string>;
  /** The hashed assets of both versions. */
  readonly #assets: StaticFiles;
  readonly #hashedFolders: ReadonlySet<string>;
  #openQuestions = 0;

  constructor(input: OtherVersionsInput) {
    const { currentFolder, previousFolder, urlPath } = input;
    this.#input = input;
    this.#current = listFiles(currentFolder, urlPath);
    const versions = [listFiles(previousFolder, urlPath), this.#current];
    const hashed = versions.flatMap((files) => {
      const paths = [...files.keys()];
      const lasting = new Set(
        urlPath === undefined ? [...findLasting(paths), "/_headers"] : paths.filter(isLastingAsset),
      );
      return [...files].filter(([path]) => lasting.has(path));
    });
    const immutable = new Set(versions.flatMap((files) => [...findImmutable(files.keys())]));
    this.#hashedFolders = new Set([...immutable].map((path) => dirname(path)));
    this.#assets = new StaticFiles(new Map(hashed), undefined, immutable);
  }

  /** A quick test of a request's URL, which may be relative. */
  concerns(url: string): boolean {
    const { urlPath } = this.#input;
    return urlPath === undefined ? mayBeHashed(url.split("?", 1)[0] ?? "") : url.includes(urlPath);
  }

  /** Takes a GET or HEAD. Resolves with undefined if the request is for this version, and never rejects. */
  async answer(request: Request): Promise<Response | undefined> {
    const path = decodePath(request) ?? "";
    const isFromPeer = request.headers.has(PEER_HEADER) && !request.headers.has("x-forwarded-for");
    if (path === "" || (!isFromPeer && this.#current.has(path))) return undefined;
    const response = await this.#assets.answer(request)?.catch(() => undefined);
    if (!isFromPeer)
      return response ?? (this.#mayBeAsset(path) ? await this.#askPeers(request).catch(() => undefined) : undefined);
    response?.headers.set(PEER_HEADER, "1");
    return response ?? new Response(null, { status: 404 });
  }

  /** A route of the program, such as /api/user-settings.json, must not wait for other tasks. */
  #mayBeAsset(path: string): boolean {
    const { urlPath } = this.#input;
    if (urlPath !== undefined) return path.startsWith(urlPath);
    return this.#hashedFolders.has(dirname(path)) || mayBeHashedCode(path);
  }

  /** Asks with HEAD first, so that only one task sends the file. Rejects if none has it. */
  async #askPeers({ url, method }: Request): Promise<Response> {
    const { pathname } = new URL(url);
    const headers = { [PEER_HEADER]: "1", "accept-encoding": "identity" };
    const options = { headers, keepalive: false, redirect: "manual" } as const;
    const peers = (await this.#input.findPeers()).slice(0, MAX_OPEN_QUESTIONS - this.#openQuestions);
    const source = await Promise.any(
      peers.map(async (peer) => {
        const signal = AbortSignal.timeout(PEER_TIMEOUT_MS);
        this.#openQuestions++;
        // Frameworks replace the global `fetch`.
        const answer = await Bun.fetch(`http://${peer}${pathname}`, { ...options, method: "HEAD", signal }).finally(
          () => this.#openQuestions--,
        );
        if (!answer.headers.has(PEER_HEADER)) throw new Error(`${peer} does not have ${pathname}`);
        return answer.url;
      }),
    );
    const response = await Bun.fetch(source, { ...options, method });
    for (const name of [PEER_HEADER, "connection", "transfer-encoding"]) response.headers.delete(name);
    return response;
  }
}
