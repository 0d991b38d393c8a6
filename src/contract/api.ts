// Combines the endpoints of all contract modules, and derives the request and response types of each route.

import type { z } from "@hono/zod-openapi";
import * as access from "./access.ts";
import * as backups from "./backups.ts";
import * as configs from "./configs.ts";
import * as dashboard from "./dashboard.ts";
import type { AnyEndpoint, ParamsOf } from "./endpoint.ts";
import * as grants from "./grants.ts";
import * as images from "./images.ts";
import * as ingress from "./ingress.ts";
import * as ipv6 from "./ipv6.ts";
import * as jobs from "./jobs.ts";
import * as limits from "./limits.ts";
import * as logRetention from "./log-retention.ts";
import * as networks from "./networks.ts";
import * as nodes from "./nodes.ts";
import * as notifications from "./notifications.ts";
import type { Infer } from "./infer.ts";
import * as rollouts from "./rollouts.ts";
import * as secrets from "./secrets.ts";
import * as services from "./services.ts";
import * as stacks from "./stacks.ts";
import * as standby from "./standby.ts";
import * as status from "./status.ts";
import * as system from "./system.ts";
import * as taskStreams from "./task-streams.ts";
import * as tasks from "./tasks.ts";
import * as usage from "./usage.ts";
import * as volumes from "./volumes.ts";
import * as watch from "./watch.ts";

const CONTRACT = {
  ...system,
  ...status,
  ...nodes,
  ...standby,
  ...services,
  ...jobs,
  ...rollouts,
  ...tasks,
  ...taskStreams,
  ...logRetention,
  ...ipv6,
  ...limits,
  ...stacks,
  ...access,
  ...grants,
  ...images,
  ...ingress,
  ...dashboard,
  ...volumes,
  ...backups,
  ...networks,
  ...secrets,
  ...configs,
  ...notifications,
  ...usage,
  ...watch,
};
export type Contract = typeof CONTRACT;

/** All endpoints, by name. */
export const ENDPOINTS: ReadonlyMap<string, AnyEndpoint> = new Map(
  Object.entries<object>(CONTRACT).filter((entry): entry is [string, AnyEndpoint] => "route" in entry[1]),
);

/** All endpoints, by route, such as "GET /v1/nodes". */
export type Api = {
  readonly [
    Name in keyof Contract as Contract[Name] extends AnyEndpoint ? Contract[Name]["route"] : never
  ]: Contract[Name];
};
/** The routes that respond with JSON. Only endpoints with another response format set `sends`. */
export type JsonRoute = { [R in keyof Api]: Api[R]["sends"] extends undefined ? R : never }[keyof Api];
/** The input of a route: its path and query parameters in one object, and its body. */
export type RouteInput<R extends keyof Api> = ParamsOf<R> & QueryOf<Infer<Api[R]["query"]>> & BodyOf<Api[R]["body"]>;
type QueryOf<Query> = string extends keyof Query ? unknown : Query;
type BodyOf<Body> = Body extends z.ZodType ? { readonly body: Infer<Body> } : unknown;
/** The response type of a route. */
export type ResponseOf<R extends keyof Api> = Infer<Api[R]["answer"]>;
