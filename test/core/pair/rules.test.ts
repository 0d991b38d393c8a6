// Tests the pure rules of a pair: whose data wins, where the vote lies, and how a witness gives it.

import { describe, expect, test } from "vitest";
import { asId, type NodeId } from "#core/base/ids.ts";
import { acceptsData, type DatabaseHead, type PairRecord, stepDownReason } from "#core/pair/pair-record.ts";
import { VoteStore } from "#core/pair/vote-store.ts";
import { nextVoteStep, type NodeReachability } from "#core/pair/witness-choice.ts";

const node = (name: string): NodeId => asId(name);
const ROW: PairRecord = { id: "pair", term: 5, primary: node("a"), standby: node("b"), votes: [] };

function head(term: number, primary: string, position: number): DatabaseHead {
  return { row: { ...ROW, term, primary: node(primary) }, position, epochNonce: "", schema: 15 };
}

describe("comparing two members' data", () => {
  const own = head(5, "a", 10);

  test.each([
    ["a higher term, even at an earlier position", head(6, "b", 3), true],
    ["its primary's newer data", head(5, "a", 11), true],
    ["its primary's older data", head(5, "a", 9), false],
    ["another primary of its term", head(5, "b", 11), false],
    ["a lower term", head(4, "a", 99), false],
  ])(
    "a coordinator accepts another database only if that database has a higher election term or is newer data from its own primary: %s",
    (_, sent, isAccepted) => {
      expect(acceptsData(own, sent)).toBe(isAccepted);
    },
  );

  test.each([
    ["a higher term", head(6, "b", 3), "replaced"],
    ["another primary of its term", head(5, "b", 3), "tie"],
    ["a standby with more writes", head(5, "a", 11), "behind"],
    ["a standby with a later term of this primary", head(6, "a", 3), "behind"],
    ["a standby with the same writes", head(5, "a", 10), undefined],
    ["a lower term with more writes", head(4, "b", 99), undefined],
  ])(
    "a primary coordinator steps down only for a coordinator whose database is not behind its own: %s",
    (_, other, reason) => {
      expect(stepDownReason(own, other)).toBe(reason);
    },
  );
});

describe("choosing the witness", () => {
  /** Each letter is a node that the member reaches, and a capital letter is a witness that it has lost. */
  const reach = (letters: string): NodeReachability => ({
    witnesses: (letters.match(/[a-z]/g) ?? []).map(node),
    lost: (letters.match(/[A-Z]/g) ?? []).map((letter) => node(letter.toLowerCase())),
    unreached: [],
  });
  const stepOf = (
    at: string,
    primary: string,
    standby: string,
    more: Partial<PairRecord> = {},
    isVoteUnusable = false,
  ) => {
    const votes = at.split("").map((witness) => ({ id: witness, witness: node(witness) }));
    const step = nextVoteStep({
      pairRecord: { ...ROW, votes, ...more },
      primary: reach(primary),
      standby: reach(standby),
      isVoteUnusable,
    });
    return step?.kind === "create" ? step.witness : step?.kind;
  };

  test("the tie-breaking vote initially goes to a third node that both coordinators reach, or otherwise to the primary's disk", () => {
    expect(stepOf("", "abcd", "abd")).toBe("d");
    expect(stepOf("", "abc", "abd")).toBe("a");
  });

  test("the tie-breaking vote moves from the primary's disk to a third node as soon as primary and standby both reach that node", () => {
    expect(stepOf("a", "c", "")).toBeUndefined();
    expect(stepOf("a", "c", "c")).toBe("c");
  });

  test("the tie-breaking witness node is replaced only when a coordinator has lost contact with it, not after one missed answer", () => {
    expect(stepOf("d", "cd", "c")).toBeUndefined();
    expect(stepOf("d", "cd", "cD")).toBe("c");
  });

  test("when no other node can be the tie-breaking witness, the vote moves to the primary's disk only after both coordinators have lost the current witness", () => {
    expect(stepOf("c", "C", "c")).toBeUndefined();
    expect(stepOf("c", "C", "C")).toBe("a");
  });

  test("the tie-breaking vote returns to the preferred witness node and stays there", () => {
    expect(stepOf("c", "cd", "cd", { preferredWitness: node("d") })).toBe("d");
    expect(stepOf("d", "cd", "cd", { preferredWitness: node("d") })).toBeUndefined();
  });

  test("a witness whose vote can no longer be used gets a new vote, and of two nodes with a vote the earlier one loses it", () => {
    expect(stepOf("c", "c", "c", {}, true)).toBe("c");
    expect(stepOf("cd", "d", "d")).toBe("dropOld");
  });
});

describe("the votes of a witness", () => {
  function newDisk() {
    const disk = { text: undefined as string | undefined, isFull: false, count: 0 };
    const open = (): VoteStore =>
      new VoteStore({
        read: async () => disk.text,
        write: async (text) => {
          if (disk.isFull) throw new Error("no space");
          disk.text = text;
        },
        newId: () => `${++disk.count}`.padStart(25, "0"),
      });
    const create = async (): Promise<string> => (await open().run({ kind: "create" }))?.id ?? "";
    return { disk, open, create };
  }

  test("when both coordinators ask the witness node for its vote at once, the first gets the vote, even after the witness restarts", async () => {
    const { open, create } = newDisk();
    const [id, box] = [await create(), open()];
    const answers = await Promise.all(["a", "b"].map((member) => box.run({ kind: "take", id, member })));
    answers.push(await open().run({ kind: "take", id, member: "b" }));
    expect(answers.map((vote) => vote?.holder)).toEqual(["a", "a", "a"]);
  });

  test("a tie-breaking witness node that cannot write to its disk gives its vote to neither coordinator", async () => {
    const { disk, open, create } = newDisk();
    const id = await create();
    disk.isFull = true;
    await expect(open().run({ kind: "take", id, member: "a" })).rejects.toThrow("no space");
    expect(await open().run({ kind: "check", id })).toEqual({ id });
  });

  test.each([undefined, "[{", "{}"])(
    "a tie-breaking witness node refuses to vote if its file is lost or damaged (%s)",
    async (text) => {
      const { disk, open, create } = newDisk();
      const id = await create();
      disk.text = text;
      expect(await open().run({ kind: "take", id, member: "a" })).toBeUndefined();
    },
  );

  test("the witness's vote file fits into one disk sector, so it can be overwritten on a full disk", async () => {
    const { disk, open, create } = newDisk();
    for (let count = 0; count < 20; count++)
      await open().run({ kind: "take", id: await create(), member: "m".repeat(25) });
    expect(disk.text?.length).toBeLessThanOrEqual(512);
  });
});
