// Defines the WebSocket endpoints that run a one-off container, copy files, and connect to a container's port. Their
// messages have the same frame format as those of the `exec` endpoint (`execInTask` in tasks.ts).

import { z } from "@hono/zod-openapi";
import { booleanParam, endpoint, integerParam } from "../base/endpoint.ts";
import { stackSpecSchema } from "./service-spec.ts";

const jsonParam = (description: string) => z.exactOptional(z.string().max(65_536).openapi({ description }));

const containerPath = z
  .string()
  .max(4_096)
  .regex(/^\/[^\0]*$/, "must be an absolute path");

export const addOneOffTemplate = endpoint("POST /v1/stacks/{name}/run-templates", {
  summary:
    "Creates a run template from a stack with one service, and returns its ID. Pass the ID to the run endpoint within a minute to start one container. Nothing is deployed",
  access: "deploy",
  params: z.object({ name: z.string().min(1).max(255) }),
  body: stackSpecSchema,
  answer: z.object({ id: z.string() }).openapi("RunTemplate"),
});

export const runOneOff = endpoint("GET /v1/services/{ref}/run", {
  summary:
    "Runs one container with the service's image, environment, secrets, volumes and networks, over a WebSocket as for exec. The container is removed when the connection closes",
  access: "deploy",
  query: z.strictObject({
    argv: jsonParam("the command, as a JSON list of strings (default: the service's)"),
    template: z.exactOptional(
      z
        .string()
        .max(64)
        .openapi({ description: "ID of a run template, which is used instead of the deployed service" }),
    ),
    entrypoint: jsonParam("JSON list of strings"),
    env: jsonParam("more environment variables, as a JSON object"),
    tty: booleanParam("allocate a terminal"),
    cols: integerParam("width of the terminal"),
    rows: integerParam("height of the terminal"),
    user: z.exactOptional(z.string().max(255)),
    workdir: z.exactOptional(z.string().max(4_096)),
    allowSharedDatabase: booleanParam("run the service's command even on the directory of its running database server"),
  }),
  sends: "socket",
});

export const copyTaskFiles = endpoint("GET /v1/tasks/{ref}/files", {
  summary:
    "Reads a path in a task's container as a tar archive, or extracts one into a directory, over a WebSocket as for exec",
  access: "deploy",
  query: z.strictObject({
    path: containerPath,
    direction: z.enum(["download", "upload"]),
  }),
  sends: "socket",
});

export const readSnapshotFiles = endpoint("GET /v1/services/{ref}/snapshot-files", {
  summary:
    "Reads a path of a service's container out of a backup, as a tar archive, over a WebSocket as for exec. Standard error has the backup's ID and time",
  access: "deploy",
  query: z.strictObject({
    snapshot: z.string().min(1).max(64).openapi({ description: "the ID of a backup, or `latest`" }),
    path: containerPath,
    index: integerParam("the number of the replica (default: 1)"),
  }),
  sends: "socket",
});

export const connectToTask = endpoint("GET /v1/tasks/{ref}/connect", {
  summary: "Opens a TCP connection to a port of a task's container, over a WebSocket as for exec",
  access: "deploy",
  query: z.strictObject({ port: z.coerce.number().pipe(z.int().min(1).max(65_535)).openapi({ type: "integer" }) }),
  sends: "socket",
});
