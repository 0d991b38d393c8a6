// Tests the check of both hosts before a volume moves.

import { expect, test } from "vitest";
import { checkMove, type MoveCheck } from "../../../../src/coordinator/volumes/legacy/check-move.ts";

type HostFacts = { containers?: string; hasVolume?: boolean; files?: string; mark?: string; isDockerDown?: boolean };

function host(name: string, facts: HostFacts = {}): MoveCheck["to"] {
  const outputs: Record<string, string | undefined> = {
    "docker ps": facts.containers,
    "docker volume ls": facts.hasVolume === true ? "data \n" : "",
    "docker volume inspect": "/volumes/data/_data\n",
    "cat /volumes/data/davit-transfer": facts.mark,
    "find /volumes/data/_data": facts.files,
  };
  const exec = async (argv: readonly string[]) => {
    if (facts.isDockerDown === true) return { exitCode: 1, stdout: "", stderr: "Cannot connect to the Docker daemon" };
    const command = Object.keys(outputs).find((start) => argv.join(" ").startsWith(start));
    return { exitCode: 0, stdout: outputs[command ?? expect.fail(argv.join(" "))] ?? "", stderr: "" };
  };
  return { name, shell: { target: name, exec } };
}

function check(changes: Partial<MoveCheck>): Promise<void> {
  const from = host("n1", { containers: "shop_db.1 a1b2c3\n" });
  return checkMove({ from, to: host("n2"), volume: "data", labels: {}, transferId: "t1", replaces: false, ...changes });
}

const FULL = { hasVolume: true, files: "/volumes/data/_data/x\n" };

test.each<[string, Partial<MoveCheck>]>([
  ["no such volume", {}],
  ["an empty volume", { to: host("n2", { hasVolume: true }), labels: { "a b": "c" } }],
  ["older data of the same volume", { to: host("n2", FULL), replaces: true }],
  ["data from an earlier try of the same move", { to: host("n2", { ...FULL, mark: "t1" }) }],
])("a volume move to a node with %s is allowed", async (_, changes) => {
  await expect(check(changes)).resolves.toBeUndefined();
});

test.each<[string, Partial<MoveCheck>, string]>([
  ["other data on the target", { to: host("n2", { ...FULL, mark: "t0" }) }, "n2 already has a volume with this name"],
  ["a foreign container on the target", { to: host("n2", { containers: "psql \n" }) }, "container psql on n2"],
  ["a foreign container on the source", { from: host("n1", { containers: "db a1\npsql \n" }) }, "container psql on n1"],
  ["a label with a space in its key", { labels: { "a b": "c" } }, 'label "a b"'],
])("a volume move is refused because of %s", async (_, changes, reason) => {
  await expect(check(changes)).rejects.toMatchObject({ code: "conflict", message: expect.stringContaining(reason) });
});

test("the check before a volume move fails with 'unavailable', not 'conflict', if Docker does not respond", async () => {
  await expect(check({ to: host("n2", { isDockerDown: true }) })).rejects.toMatchObject({ code: "unavailable" });
});
