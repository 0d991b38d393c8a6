// Finds the handlers among the exports of a serverless function. Programs for Bun, Deno, Cloudflare, Vercel and Netlify
// each export them in their own way, and frameworks for Node.js export an app.

import type { RequestListener, Server } from "node:http";
import { HTTP_METHODS } from "#core/model/functions/function.ts";
import type { CallContext, FetchHandler, Handlers, ModuleExports } from "./bundle.ts";

/** What a program for node:http exports. */
export type NodeApp = Server | RequestListener;

type Callable = (...args: readonly unknown[]) => unknown;

/** Options of Bun.serve that a default export may contain. davit ignores them and uses its own values. */
const IGNORED_OPTIONS = ["tls", "unix", "idleTimeout", "maxRequestBodySize"];
/** Matches the source of a function whose second parameter is a response of node:http. The bundler may add a number. */
const NODE_LISTENER_SOURCE = /^[^(]*\(\s*(?:\{[^}]*\}|[\w$]+)\s*,\s*_?(?:res|resp|response|reply)\d*\b/;

/** Returns the handlers that take a Request. The result is empty if the program exports none. */
export function findHandlers(exports: ModuleExports): Handlers {
  const main = mainExportOf(exports);
  if (isWorkerClass(main)) return workerClassHandlers(main);
  // An app of a framework may have `routes` and `error` for its own purposes.
  const options = isPlainObject(main) ? main : {};
  // If there is a default export, named exports such as `routes` may have another purpose, so they are ignored.
  const { routes, websocket } =
    main === undefined ? exports : { routes: options["routes"], websocket: propertyOf(main, "websocket") };
  return {
    fetch:
      methodOf(main, "fetch") ??
      (typeof main === "function" && !isNodeListener(main) ? (main as FetchHandler) : undefined) ??
      (main === undefined ? methodOf(exports, "fetch") : undefined) ??
      dispatchByMethod({ ...options, ...exports }),
    scheduled: methodOf(main, "scheduled") ?? methodOf(exports, "scheduled"),
    websocket: websocket as Handlers["websocket"],
    routes: isRouteTable(routes) ? routes : undefined,
    error: methodOf(options, "error"),
  };
}

/**
 * Whether the default export has `fetch`. Such a program is served through it, even if it starts servers too. That does
 * not apply if it exports one of `servers`, or an app of Elysia that has one, because their `fetch` lacks routes.
 */
export function exportsFetch(exports: ModuleExports, servers: readonly unknown[]): boolean {
  const main = mainExportOf(exports);
  const isServer = servers.includes(main) || servers.includes(propertyOf(main, "server"));
  return !isServer && methodOf(main, "fetch") !== undefined;
}

/** Returns the exported app of Express, Koa or Fastify, or an exported server or listener of node:http. */
export async function findNodeApp(exports: ModuleExports): Promise<NodeApp | undefined> {
  const main = mainExportOf(exports);
  if (typeof main === "function") return isNodeListener(main) ? (main as RequestListener) : undefined;
  if (methodOf(main, "closeAllConnections") !== undefined) return main as Server;
  if (methodOf(main, "routing") === undefined) return methodOf(main, "callback")?.() as RequestListener | undefined;
  await methodOf(main, "ready")?.();
  return propertyOf(main, "server") as Server | undefined;
}

export function findIgnoredOptions(exports: ModuleExports): readonly string[] {
  return Object.keys(mainExportOf(exports) ?? {}).filter((key) => IGNORED_OPTIONS.includes(key));
}

/** A module that was compiled to CommonJS has its default export one level deeper. */
function mainExportOf({ default: main }: ModuleExports): unknown {
  const isCompiled = propertyOf(main, "__esModule") === true && propertyOf(main, "fetch") === undefined;
  return (isCompiled ? propertyOf(main, "default") : undefined) ?? main ?? undefined;
}

/** Some routers are a Proxy that returns a function for any name. Of those, only `fetch` and real properties count. */
function propertyOf(value: unknown, name: string): unknown {
  if (value === null || (typeof value !== "object" && typeof value !== "function")) return undefined;
  const isFromCatchAllProxy =
    name !== "fetch" && !(name in value) && Reflect.get(value, "noSuchProperty") !== undefined;
  return isFromCatchAllProxy ? undefined : Reflect.get(value, name);
}

function methodOf(value: unknown, name: string): Callable | undefined {
  if (typeof propertyOf(value, name) !== "function") return undefined;
  // The method is looked up for each call, because a framework may replace it.
  return (...args) => (value as Record<string, Callable>)[name]?.(...args);
}

function isPlainObject(value: unknown): value is ModuleExports {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

function isRouteTable(value: unknown): value is ModuleExports {
  const routes = isPlainObject(value) ? Object.entries(value) : [];
  return routes.length > 0 && routes.every(([path, route]) => path.startsWith("/") && typeof route !== "string");
}

/** Both `(request, context)` and `(req, res)` have two parameters, so only their names tell them apart. */
function isNodeListener(handler: object): boolean {
  return "handle" in handler || NODE_LISTENER_SOURCE.test(Function.prototype.toString.call(handler));
}

/** Combines exports such as `GET` and `POST` into one handler. */
function dispatchByMethod(exports: ModuleExports): FetchHandler | undefined {
  const handlerOf = (method: string): Callable | undefined =>
    methodOf(exports, method) ?? (method === "HEAD" ? methodOf(exports, "GET") : undefined);
  const allowed = HTTP_METHODS.filter((method) => handlerOf(method) !== undefined);
  if (allowed.length === 0) return undefined;
  return (request, env, context) =>
    allowed.includes(request.method)
      ? handlerOf(request.method)?.(request, env, context)
      : new Response("The function does not allow this method.\n", {
          status: 405,
          headers: { allow: allowed.join(", ") },
        });
}

type WorkerClass = new (context: CallContext, env: object) => object;

function isWorkerClass(main: unknown): main is WorkerClass {
  if (typeof main !== "function" || "fetch" in main) return false;
  return ["fetch", "scheduled"].some((name) => methodOf(main.prototype, name) !== undefined);
}

/** Cloudflare creates an instance of a `WorkerEntrypoint` for each call. */
function workerClassHandlers(Entrypoint: WorkerClass): Handlers {
  const handlerOf = (name: string) =>
    name in Entrypoint.prototype
      ? (argument: unknown, env: object, context: CallContext) =>
          methodOf(new Entrypoint(context, env), name)?.(argument)
      : undefined;
  return { fetch: handlerOf("fetch"), scheduled: handlerOf("scheduled") };
}
