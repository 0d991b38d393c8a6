// Defines the messages between the dashboard page and its server. All calls of a browser tab share one WebSocket.
// Browsers allow only six HTTP connections per origin, and a few tabs that stream logs would use up all six.

import type { Api, JsonRoute } from "#contract/api.ts";
import type { Danger, ErrorCode, ErrorDetail } from "#core/base/errors.ts";

/** The only JSON routes that the page may call, so that state backups, keys and tokens never reach a browser. */
export const REQUEST_ROUTES = [
  "GET /v1/version",
  "GET /v1/status",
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
  "GET /v1/nodes/{ref}/dangers",
  "PATCH /v1/nodes/{ref}",
  "POST /v1/nodes/{ref}/confirm-dead",
  "GET /v1/jobs/{ref}",
  "POST /v1/jobs/{ref}/run",
  "POST /v1/jobs/{ref}/cancel",
  "POST /v1/jobs/{ref}/suspend",
  "POST /v1/jobs/{ref}/resume",
  "POST /v1/certificates/{name}/renew",
  "GET /v1/notifications",
  "GET /v1/notification-channels",
  "POST /v1/notification-channels",
  "POST /v1/notification-channels/{name}/test",
  "DELETE /v1/notification-channels/{name}",
  "GET /v1/stacks",
  "GET /v1/stacks/{name}/deployments",
  "POST /v1/stacks/{name}/rollback",
  "GET /v1/stacks/{name}/snapshots",
  "POST /v1/stacks/{name}/restore",
  "GET /v1/stacks/{name}/data-rollback",
  "GET /v1/secrets",
  "PUT /v1/secrets/{name}",
  "DELETE /v1/secrets/{name}",
  "GET /v1/images",
  "GET /v1/image-checks",
  "DELETE /v1/images/{name}",
  "GET /v1/cluster-backup",
  "GET /v1/volumes/{ref}/backups",
  "POST /v1/cluster-backup/runs",
  "POST /v1/volumes/{ref}/backup",
  "POST /v1/volumes/{ref}/backup/verify",
  "POST /v1/volumes/{ref}/restore",
  "POST /v1/volumes/{ref}/promote",
  "POST /v1/volumes/{ref}/use",
] as const satisfies readonly JsonRoute[];
export type RequestRoute = (typeof REQUEST_ROUTES)[number];

export const STREAM_ROUTES = [
  "GET /v1/watch",
  "GET /v1/events",
  "GET /v1/services/{ref}/logs",
  "GET /v1/tasks/{ref}/logs",
  "GET /v1/jobs/{ref}/logs",
] as const satisfies readonly (keyof Api)[];
export type StreamRoute = (typeof STREAM_ROUTES)[number];

/** Maximum total size of the files of one deploy. It equals the limit for the configs of a stack. */
export const MAX_UPLOAD_BYTES = 8 * 1024 * 1024;

/** A Compose project that the user entered in the page. */
export type ComposeUpload = {
  /** The stack name. If empty, the name in the Compose file is used. */
  readonly name: string;
  readonly compose: string;
  /** Variables in the format of a .env file. */
  readonly variables: string;
  /** Files next to the Compose file; `data` is base64. */
  readonly files: readonly { readonly name: string; readonly data: string }[];
  /**
   * Set after the user has confirmed the plan. Without this field, the deploy is a dry run. `index` is the revision
   * number of the stack at the time of the plan.
   */
  readonly confirmed?: { readonly index: number | undefined };
};

type TerminalSize = { readonly cols: number; readonly rows: number };

/**
 * A call that the page opens: a single API request ("ask"), an event stream ("follow"), a deploy or a shell. A
 * `lossless` stream waits for a slow page; other streams drop their oldest items. `consent` has the IDs of the dangers
 * to which the user has agreed, and `ifMatch` the index of the record that the user has seen.
 */
export type Call =
  | {
      readonly kind: "ask";
      readonly route: RequestRoute;
      readonly input: unknown;
      readonly consent?: readonly string[];
      readonly ifMatch?: number | undefined;
    }
  | { readonly kind: "follow"; readonly route: StreamRoute; readonly input: unknown; readonly lossless?: boolean }
  | { readonly kind: "deploy"; readonly upload: ComposeUpload; readonly consent?: readonly string[] }
  | ({ readonly kind: "shell"; readonly task: string } & TerminalSize);

/** A message about an open call. `more` means that the page has handled the last batch of items. */
export type CallControl =
  | { readonly kind: "more" }
  | { readonly kind: "cancel" }
  | { readonly kind: "keys"; readonly text: string }
  | ({ readonly kind: "resize" } & TerminalSize);

export type PageMessage = { readonly id: number } & (Call | CallControl);

export type Failure = {
  readonly code: ErrorCode;
  readonly message: string;
  readonly hint?: string | undefined;
  readonly details?: readonly ErrorDetail[];
  readonly dangers?: readonly Danger[];
};

/** A message to the page. `skipped` is the number of earlier items that were dropped because the page was too slow. */
export type ServerMessage = { readonly id: number } & (
  | { readonly kind: "items"; readonly items: readonly unknown[]; readonly skipped: number }
  | { readonly kind: "done"; readonly value: unknown }
  | { readonly kind: "failed"; readonly failure: Failure }
);
