// Plays the reader of the tutorial: runs blocks of commands in a terminal, and answers yes to the questions of ssh and
// davit. Each block finds the folder, variables and functions that the one before has left.

import { join } from "node:path";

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
};

/** Returns what the terminal has shown, without escape sequences. The block ends at the first command that fails. */
export async function runBlock(
  { home, cwd, env, answers = {} }: ReaderShell,
  commands: string,
): Promise<{ readonly exitCode: number; readonly output: string }> {
  const decoder = new TextDecoder();
  const closed = Promise.withResolvers<void>();
  let output = "";
  let answeredLength = 0;
  const shell = Bun.spawn(["unshare", "--mount", "bash", RUN_BLOCK, commands], {
    cwd,
    env: { ...env, HOME: home, TERM: "xterm" },
    timeout: TIMEOUT_MS,
    terminal: {
      cols: 200,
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
  return { exitCode, output: Bun.stripANSI(output).replaceAll("\r", "") };
}
