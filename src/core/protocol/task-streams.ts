// Defines the requests for streams to a task's container, for `davit run`, `cp` and `port-forward`. Types only.

export type TaskStreamRequest =
  /** Starts a one-off container. A size of 0 means that there is no terminal. */
  | { readonly kind: "attach"; readonly cols: number; readonly rows: number }
  | { readonly kind: "connect"; readonly port: number }
  | {
      readonly kind: "copy";
      readonly containerId: string;
      readonly path: string;
      readonly direction: "download" | "upload";
    };
