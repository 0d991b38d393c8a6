// Tells how a program (a task that systemd runs) appears on the host: by its units, and by its holder container.

import type { EngineContainer } from "#ports/container-engine.ts";

export const HOLDER_LABEL = "davit.program";

export function isHolder({ labels }: Pick<EngineContainer, "labels">): boolean {
  return labels[HOLDER_LABEL] !== undefined;
}

/** The slice's name contains the holder's ID, by which the agent finds the cgroups of any container. */
export function unitNames(id: string): { program: string; supervisor: string; slice: string } {
  return {
    program: `davit-program-${id.slice(0, 12)}.service`,
    supervisor: `davit-supervisor-${id.slice(0, 12)}.service`,
    slice: `system-davitprogram_${id}.slice`,
  };
}
