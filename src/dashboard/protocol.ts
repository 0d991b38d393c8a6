// What the page and `davit dashboard` say to each other. All calls of a tab share one WebSocket: browsers allow only six HTTP connections
// to an origin, which a few tabs with logs would use up.

import type { Api, JsonRoute } from "../contract/api.ts";
import type { ErrorCode, ErrorDetail } from "../core/model/errors.ts";

/** The page may ask these and no others: backups, keys and tokens never reach a browser. */
export const ASKED_ROUTES = [
  "GET /v1/version",
  "GET /v1/audit",
  "GET /v1/ingress",
  "GET /v1/usage/history",
  "GET /v1/tasks/{ref}",
  "GET /v1/services/{ref}",
  "GET /v1/services/{ref}/tasks",
  "GET /v1/services/{ref}/explain",
  "POST /v1/services/{ref}/scale",
  "POST /v1/services/{ref}/update",
  "POST /v1/services/{ref}/restart",
  "POST /v1/services/{ref}/rollback",
  "POST /v1/services/{ref}/maintenance",
  "GET /v1/rollouts/{ref}",
  "POST /v1/rollouts/{ref}/pause",
  "POST /v1/rollouts/{ref}/resume",
  "POST /v1/rollouts/{ref}/promote",
  "POST /v1/rollouts/{ref}/abort",
  "PATCH /v1/nodes/{ref}",
  "POST /v1/nodes/{ref}/confirm-dead",
  "GET /v1/jobs/{ref}",
  "POST /v1/jobs/{ref}/run",
  "POST /v1/jobs/{ref}/suspend",
  "POST /v1/jobs/{ref}/resume",
  "POST /v1/certificates/{name}/renew",
] as const satisfies readonly JsonRoute[];
export type AskedRoute = (typeof ASKED_ROUTES)[number];

export const FOLLOWED_ROUTES = [
  "GET /v1/watch",
  "GET /v1/events",
  "GET /v1/services/{ref}/logs",
  "GET /v1/tasks/{ref}/logs",
  "GET /v1/jobs/{ref}/logs",
] as const satisfies readonly (keyof Api)[];
export type FollowedRoute = (typeof FOLLOWED_ROUTES)[number];

/** Of all files of one deployment together: what the configs of a stack may have. */
export const MAX_UPLOAD_BYTES = 8 * 1024 * 1024;

/** A Compose project as the user put it into the page. */
export type Upload = {
  /** Empty: the name in the file. */
  readonly name: string;
  readonly compose: string;
  /** In the form of .env. */
  readonly variables: string;
  /** Files next to the Compose file; `data` is base64. */
  readonly files: readonly { readonly name: string; readonly data: string }[];
  /** The stack's index in the plan that the user agreed to. Absent: only make the plan. */
  readonly confirmed?: { readonly index: number | undefined };
};

type Size = { readonly cols: number; readonly rows: number };

export type Call =
  | { readonly kind: "ask"; readonly route: AskedRoute; readonly input: unknown }
  | { readonly kind: "follow"; readonly route: FollowedRoute; readonly input: unknown }
  | { readonly kind: "deploy"; readonly upload: Upload }
  | ({ readonly kind: "shell"; readonly task: string } & Size);

/** About a call that is open. `more`: the page has handled the last items. */
export type Control =
  | { readonly kind: "more" }
  | { readonly kind: "cancel" }
  | { readonly kind: "keys"; readonly text: string }
  | ({ readonly kind: "resize" } & Size);

export type FromPage = { readonly id: number } & (Call | Control);

export type Failure = {
  readonly code: ErrorCode;
  readonly message: string;
  readonly wayOut?: string | undefined;
  readonly details?: readonly ErrorDetail[];
};

/** `skipped`: how many items before these were dropped, because the page did not keep up. */
export type ToPage = { readonly id: number } & (
  | { readonly kind: "items"; readonly items: readonly unknown[]; readonly skipped: number }
  | { readonly kind: "done"; readonly value: unknown }
  | { readonly kind: "failed"; readonly failure: Failure }
);
