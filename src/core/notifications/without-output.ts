// Removes the output of containers from the reason of a problem, before it goes to a channel. Such output can hold
// secrets and personal data, and a channel is often another company's service. Agents of all releases put the output
// into their texts, so it is found by the words before it. Pure.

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
