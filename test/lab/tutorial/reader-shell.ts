// Plays the reader of the tutorial: runs blocks of commands in a terminal, and answers yes to the questions of ssh and
// davit. Each block finds the folder, variables and functions that the one before has left.

import { join } from "node:path";
import { renderScreen } from "#test/cli/screen.ts";

const RUN_BLOCK = join(import.meta.dirname, "run-block.sh");
const QUESTION = /(?:\[y\/N\]|\(yes\/no[^)]*\)\?) $/;
/** Only a command that hangs takes so long, however busy the machine is. */
const TIMEOUT_MS = 1_800_000;

export type ReaderShell = {
  /** The reader's home directory. Its `.ssh` has the key for the hosts. */
  readonly home: string;
  /** The folder of the first block. */
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  /** What the reader types at other prompts, by the end of the prompt. */
  readonly answers?: Readonly<Record<string, string>>;
  readonly columns?: number;
};

/**
 * Returns all that the terminal has shown, without escape sequences, and as `screen` what is left of it in the end. The
 * block ends at the first command that fails.
 */
export async function runBlock(
  { home, cwd, env, answers = {}, columns = 200 }: ReaderShell,
  commands: string,
): Promise<{ readonly exitCode: number; readonly output: string; readonly screen: string }> {
  const decoder = new TextDecoder();
  const closed = Promise.withResolvers<void>();
  let output = "";
  let answeredLength = 0;
  const shell = Bun.spawn(["unshare", "--mount", "bash", RUN_BLOCK, commands], {
    cwd,
    env: { ...env, HOME: home, TERM: "xterm" },
    timeout: TIMEOUT_MS,
    terminal: {
      cols: columns,
      rows: 50,
      data(terminal, bytes) {
        output += decoder.decode(bytes, { stream: true });
        const unanswered = Bun.stripANSI(output.slice(answeredLength));
        const answer = QUESTION.test(unanswered)
          ? "yes"
          : Object.entries(answers).find(([prompt]) => unanswered.endsWith(prompt))?.[1];
        if (answer === undefined) return;
        answeredLength = output.length;
        terminal.write(`${answer}\r`);
      },
      exit: () => closed.resolve(),
    },
  });
  const exitCode = await shell.exited;
  await closed.promise;
  shell.terminal?.close();
  const plain = (text: string): string => Bun.stripANSI(text).replaceAll("\r", "");
  return { exitCode, output: plain(output), screen: plain(renderScreen(output.replaceAll("\r\n", "\n"))) };
}
