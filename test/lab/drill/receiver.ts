// Receives the drill's webhook on loopback and prints its URL. Appends the text of each message to the first file, and
// the kind and subject of each reported problem to the second. Usage: bun receiver.ts MESSAGES PROBLEMS

import { appendFileSync } from "node:fs";
import type { ClusterProblem } from "#contract/monitoring/status.ts";

type WebhookBody = {
  readonly timestamp: string;
  readonly data: { readonly title: string; readonly text: string; readonly problems: readonly ClusterProblem[] };
};

const [messagesPath = "", problemsPath = ""] = process.argv.slice(2);

const server = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  async fetch(request) {
    const { timestamp, data } = (await request.json()) as WebhookBody;
    appendFileSync(messagesPath, `=== ${timestamp}  ${data.title}\n${data.text}\n\n`);
    appendFileSync(problemsPath, data.problems.map(({ kind, subject }) => `${kind} ${subject.name}\n`).join(""));
    return new Response();
  },
});
console.log(server.url.href);
