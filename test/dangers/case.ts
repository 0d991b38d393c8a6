// Describes a command that runs into a danger.

import type { Serving } from "#test/api/serving.ts";
import type { HarnessOptions } from "#test/cli/harness.ts";

export type DangerCase = () => Promise<{
  readonly serving: Serving;
  /** Without --yes. It must not wait for the cluster, so most have --detach. */
  readonly command: string;
  readonly options?: HarnessOptions;
  /** Returns what the command would change outside the cluster's records, such as files or a registry. */
  readonly outside?: () => unknown;
  /** Set if only an answer in a terminal agrees to the danger. */
  readonly ignoresYes?: true;
}>;
