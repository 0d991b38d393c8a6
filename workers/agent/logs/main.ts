// The entry point of `davit log-helper`, the process in which an agent searches logs or saves a long log. It reads its
// job from standard input. A search writes JSON lines to standard output.

import { writeFile } from "node:fs/promises";
import { setPriority } from "node:os";
import { json } from "node:stream/consumers";
import { reasonOf } from "#core/base/errors.ts";
import { DockerEngine } from "../engine/docker-engine.ts";
import { readContainerLines } from "./container-lines.ts";
import { searchLogs } from "./search.ts";
import type { HelperInput } from "./start-helper.ts";
import { writeLogFiles } from "./write-log-files.ts";

const NICENESS = 10;
/**
 * The helper inherits the agent's protection from the OOM killer. This value lets the OOM killer end the helper
 * before any container.
 */
const OOM_SCORE_ADJUSTMENT = "1000";

/** Resolves with the exit code. */
export async function runLogHelper(): Promise<number> {
  try {
    await lowerOwnPriority().catch(() => undefined);
    const { engineSocket, directory, job } = (await json(process.stdin)) as HelperInput;
    const engine = new DockerEngine(engineSocket);
    if (job.kind === "search") await searchLogs({ engine, directory, write }, job);
    else await writeLogFiles(readContainerLines(engine, job.source, {}, new AbortController().signal), job);
    return 0;
  } catch (error) {
    process.stderr.write(reasonOf(error));
    return 1;
  }
}

async function lowerOwnPriority(): Promise<void> {
  await writeFile("/proc/self/oom_score_adj", OOM_SCORE_ADJUSTMENT);
  setPriority(NICENESS);
}

/** Resolves when the text is in the pipe, so that a slow reader slows down the search. */
function write(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(text, (error) => (error ? reject(error) : resolve()));
  });
}
