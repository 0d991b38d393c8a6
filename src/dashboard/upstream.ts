// Defines what the dashboard's server needs to answer the calls of a tab.

import type { DavitClient } from "#client/types.ts";
import type { LoadResult } from "#compose/load.ts";
import type { ComposeUpload } from "./protocol.ts";

export type Upstream = {
  readonly client: DavitClient;
  /** Runs `loadUpload` of load-upload.ts. `caller` is the stack of the user's token, or else the token's name. */
  readonly loadUpload: (upload: ComposeUpload, caller: string) => Promise<LoadResult>;
};
