// Defines the pipe between programs on two nodes that older agents need, because they have no volume operations.

import type { Node } from "#core/model/records.ts";

export type Program = { readonly node: Node; readonly argv: readonly string[] };
/** The program reads the bytes in `stdinPrefix` first, and then the other program's output. */
export type SourceProgram = Program & { readonly stdinPrefix?: Uint8Array };

/** Resolves when both programs have exited with 0. The first failure also kills the other program. */
export type NodePipe = (from: SourceProgram, to: Program) => Promise<void>;
