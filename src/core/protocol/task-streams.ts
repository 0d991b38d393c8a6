// Defines the requests for streams to a task's container, for `davit run`, `cp` and `port-forward`. Pure.

export type TaskStreamRequest =
  /** Starts a one-off container. A size of 0 means that there is no terminal. */
  | { readonly kind: "attach"; readonly cols: number; readonly rows: number }
  | { readonly kind: "connect"; readonly port: number }
  | ({ readonly kind: "copy" } & CopyRequest);

export type CopyRequest = {
  readonly containerId: string;
  readonly path: string;
  readonly direction: "download" | "upload";
};

/** For containers whose files an agent cannot reach itself. */
export function dockerCopyArgv({ containerId, path, direction }: CopyRequest): readonly string[] {
  const containerPath = `${containerId}:${path}`;
  return direction === "download" ? ["docker", "cp", containerPath, "-"] : ["docker", "cp", "-", containerPath];
}
