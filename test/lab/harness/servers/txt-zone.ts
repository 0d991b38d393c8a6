// Provides a DNS server for TXT records that are stored as files, and an ACME DNS hook that writes them. The hook is
// like one that a user would write for their DNS provider.

import { createSocket } from "node:dgram";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { decode, encode } from "dns-packet";
import type { Lab } from "../lab.ts";

const DNS_PORT = 53;
/** The AA flag, which marks an authoritative answer. */
const AUTHORITATIVE = 1 << 10;

export type TxtZone = {
  /** The hook's path, for --acme-dns-hook. */
  readonly hook: string;
  /** Starts serving on port 53 of the lab's gateway, which every lab host can reach. */
  readonly serve: () => Promise<void>;
  /** Returns the arguments of each hook call in order, such as "present NAME VALUE". */
  readonly calls: () => readonly string[];
  /** Makes the hook fail with this text, or work again if the text is undefined. */
  readonly fail: (text: string | undefined) => void;
  readonly close: () => void;
};

export function openTxtZone(lab: Lab): TxtZone {
  const folder = mkdtempSync(join(lab.directory, "zone-"));
  const records = join(folder, "records");
  const calls = join(folder, "calls");
  const failure = join(folder, "failure");
  const hook = join(folder, "hook");
  mkdirSync(records);
  const script = `#!/bin/sh
echo "$*" >> '${calls}'
[ ! -f '${failure}' ] || { cat '${failure}'; exit 7; }
case $1 in
  present) echo "$3" >> '${records}'/"$2" ;;
  cleanup) rm -f '${records}'/"$2" ;;
esac
`;
  writeFileSync(hook, script, { mode: 0o755 });
  const socket = createSocket("udp4");
  socket.on("message", (bytes, from) => {
    const { id, questions = [] } = decode(bytes);
    const [question] = questions;
    const values = question?.type === "TXT" ? readLines(join(records, question.name.toLowerCase())) : [];
    const answers = values.map((data) => ({ type: "TXT" as const, name: question?.name ?? "", ttl: 0, data }));
    socket.send(encode({ type: "response", id, flags: AUTHORITATIVE, questions, answers }), from.port, from.address);
  });
  return {
    hook,
    serve: () =>
      new Promise((resolve, reject) => {
        socket.once("error", reject);
        socket.bind(DNS_PORT, lab.gateway, resolve);
      }),
    calls: () => readLines(calls),
    fail: (text) => (text === undefined ? rmSync(failure, { force: true }) : writeFileSync(failure, `${text}\n`)),
    close: () => {
      socket.close();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

function readLines(path: string): readonly string[] {
  try {
    return readFileSync(path, "utf8").trimEnd().split("\n");
  } catch {
    return [];
  }
}
