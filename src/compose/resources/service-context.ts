// Defines what the readers of a service's keys know about the rest of the Compose file.

import type { NextRunTime } from "#core/model/services/job.ts";
import type { ReadFile } from "../tree/disk.ts";
import type { Environment } from "../tree/interpolate.ts";
import type { KeyRow } from "../values/key-row.ts";
import type { KnownKeys } from "../values/key-support.ts";
import type { ComposeReader } from "../values/reader.ts";
import type { AnonymousVolumes } from "./anonymous-volumes.ts";
import type { Configs } from "./configs.ts";
import type { LocalMounts } from "./local-mounts.ts";
import type { Secrets } from "./secrets.ts";
import type { DeclaredVolumes } from "./volumes.ts";

export type ServiceContext = {
  readonly reader: ComposeReader;
  readonly keys: KnownKeys<KeyRow>;
  readonly stack: string;
  /** Supplies values for `environment` entries that have only a name. */
  readonly environment: Environment;
  readonly readFile: ReadFile;
  /** The absolute project directory. */
  readonly directory: string;
  readonly configs: Configs;
  readonly secrets: Secrets;
  readonly localMounts: LocalMounts;
  readonly anonymousVolumes: AnonymousVolumes;
  /** The number of characters that may still be read from env files. */
  readonly envCharBudget: { remaining: number };
  readonly nextRunTime: NextRunTime;
  readonly volumes: DeclaredVolumes;
  /** Returns the full name of a network, or undefined if it is not declared. */
  readonly networkName: (key: string) => string | undefined;
  /** Returns the keys of all declared networks, for "did you mean" suggestions. */
  readonly networkKeys: () => Iterable<string>;
  /** Returns the full name of a service in this file. Other names are returned unchanged. */
  readonly fullServiceNameOf: (key: string) => string;
};
