// Writes the texts that quote a container's output, and removes that output before such a text goes to a channel. It can
// hold secrets and personal data, and a channel is often another company's service. These texts become parts of other
// texts in many records, where no field could follow them. So the output is found by the words before it. Stored
// records have these words, and coordinators of the previous release look for them, so they must not change. Pure.

/** Each kind of failure whose text has output. `failure` is how a command has ended, and then its output. */
export const QUOTE_OUTPUT = {
  unhealthy: (output: string) => `unhealthy: ${output}`,
  failingCheck: (output: string) => `health check fails: ${output}`,
  startHook: (failure: string) => `post_start hook ${failure}`,
  backupHook: (output: string, name: string, exitCode: number) =>
    `the command ${name} the backup failed with exit code ${exitCode}: ${output}`,
  backupText: (output: string, failedLine: string) => `${failedLine}: ${output}`,
  trial: (output: string, service: string) => `${service} does not start on the restored files: ${output}`,
} as const;

/** The status of an HTTP check is davit's own text, unlike the body that follows it. */
const HTTP_STATUS = String.raw`(?:: GET :\d+\S*: \d{3}\b)?`;

/** Each pattern matches the last words before the output. */
const WORDS_BEFORE_OUTPUT = new RegExp(
  [
    // Health checks
    String.raw`(?:\bunhealthy|health check fails)(?=: )${HTTP_STATUS}`,
    // Hooks of a task, and of a backup
    String.raw`(?:post_start|pre_stop) hook .*?: (?:exit code \d+|timed out after [\d.]+ s)(?=: )`,
    String.raw`(?:the backup|'before' text) failed with exit code \d+(?=: )`,
    // The trial of a backup
    String.raw`does not start on the restored files(?=: )`,
  ].join("|"),
);

/** Also removes what follows the output, because nothing marks its end. */
export function withoutOutput(reason: string): string {
  const match = WORDS_BEFORE_OUTPUT.exec(reason);
  if (match === null) return reason;
  return `${reason.slice(0, match.index + match[0].length)}. For the output, run \`davit status\`, or later \`davit events\``;
}
