// Tests that names which the code has changed keep their released form in the database and on the wire.

import { expect, test } from "vitest";
import { asId } from "../../src/core/model/ids.ts";
import { createNameTranslator } from "../../src/core/model/serialized-names.ts";
import { encodeFrame, FrameDecoder } from "../../src/core/protocol/codec.ts";
import type { Frame } from "../../src/core/protocol/frames.ts";
import { parseRecord, serializeRecord } from "../../workers/store/stored-names.ts";

test("translating field names for serialization also renames fields in nested objects and list items, and preserves unknown fields and field order", () => {
  type Order = { total: number; items?: { price: number }[]; buyer?: { name: string } | null };
  const names = createNameTranslator<Order>({
    total: "sum",
    items: { name: "lines", fields: { price: "cost" } },
    buyer: { fields: { name: "who" } },
  });
  const stored = '{"later":{"sum":0},"sum":3,"lines":[{"cost":1},{"cost":2}],"buyer":null}';
  const order = names.fromSerialized(JSON.parse(stored));
  expect(order).toEqual({ later: { sum: 0 }, total: 3, items: [{ price: 1 }, { price: 2 }], buyer: null });
  expect(JSON.stringify(names.toSerialized(order))).toBe(stored);
});

test("the record that pins a volume to a node is stored with the field names of davit 0.2.0", () => {
  const stored = '{"id":"v","nodeIds":["a"],"madeOn":["a"],"old":["b"],"isRenewed":true}';
  const pin = parseRecord("volumePin", stored);
  expect(pin).toEqual({ id: "v", nodeIds: ["a"], createdOnNodeIds: ["a"], staleNodeIds: ["b"], hasReplacedData: true });
  expect(serializeRecord("volumePin", pin)).toBe(stored);
});

const METRICS = { cpuFraction: 0, memoryUsedBytes: 1, diskFreeBytes: 2, diskTotalBytes: 3 };
const LEASE = { seq: 1, epoch: 1, nonce: "n", leaseMs: 1, issuerTimeMs: 1 };
const VERSION = { epoch: 1, generation: 2 };

test.each<[Frame, object]>([
  [
    { type: "heartbeat", seq: 1 },
    { type: "beat", seq: 1 },
  ],
  [
    { type: "leaseRenewal", ...LEASE, assignmentsVersion: VERSION },
    { type: "grant", ...LEASE, work: VERSION },
  ],
  [
    { type: "taskStatus", tasks: [], removedTaskIds: ["t"] },
    { type: "observe", tasks: [], gone: ["t"] },
  ],
  [
    { type: "resync", document: "routes" },
    { type: "resync", of: "routes" },
  ],
  [
    { type: "metrics", metrics: METRICS },
    { type: "measured", measured: METRICS },
  ],
  [
    { type: "activity", waiting: [asId("s")], active: [] },
    { type: "called", waiting: ["s"], active: [] },
  ],
  [{ type: "shuttingDown" }, { type: "leaving" }],
  [
    { type: "shutdownProgress", tasks: 2 },
    { type: "moving", tasks: 2 },
  ],
  [
    { type: "configUnavailable", config: "c" },
    { type: "noConfig", config: "c" },
  ],
])("the protocol frame %j is sent in the format that davit 0.2.0 expects", (frame, wire) => {
  const bytes = encodeFrame(frame);
  expect(JSON.parse(new TextDecoder().decode(bytes))).toEqual(wire);
  expect(new FrameDecoder().push(bytes)).toEqual([frame]);
});
