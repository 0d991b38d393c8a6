// Defines the type of a mutant: a deliberate bug, given as one text replacement in one function, that the simulator
// or a unit test must catch.

import type { ActionName } from "../volumes/data-operator.ts";
import type { CommandName } from "../workload/operator.ts";
import type { ServiceTrait } from "../workload/services.ts";

type Catcher =
  /** The invariant that must fail. The failure of another one does not count. */
  | { readonly invariant: string; readonly test?: never }
  /** The simulator does not run the code, or does not find the bug. A test in this file, with these words in its title, must fail instead. */
  | { readonly test: { readonly file: string; readonly title: string } };

export type Mutant = Catcher & {
  readonly name: string;
  /** The function, constant or Class.method to change. It may be in any file. */
  readonly in: string;
  /** The text to replace. It must occur exactly once. Whitespace and trailing commas are ignored. */
  readonly find: string;
  readonly replace: string;
  /** The faults that expose the bug. If absent, any faults are used. */
  readonly faults?: readonly string[];
  /** The user's commands that expose the bug. If absent, any commands are used. */
  readonly commands?: readonly CommandName[];
  /** The kind of services that exposes the bug. */
  readonly services?: ServiceTrait;
  /** The number of jobs per stack that exposes the bug. */
  readonly jobs?: number;
  /** The user's actions that expose the bug. If present, the simulation of volumes runs. */
  readonly actions?: readonly ActionName[];
  /** The bug needs a standby coordinator. */
  readonly isAboutPair?: true;
  /** The bug needs edge nodes. */
  readonly isAboutSites?: true;
  /** The bug needs the releases of a whole stack. */
  readonly isAboutStacks?: true;
  /** The bug needs the backups of the whole cluster, or a rebuild. */
  readonly isAboutBackups?: true;
  /** The bug needs an update that is undone with its data. */
  readonly isAboutUndo?: true;
};
