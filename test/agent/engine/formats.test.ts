// Tests the formats that the agent parses and writes: the engine's output stream, exec frames, log lines, image names,
// and ports in engine error messages.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { registryOf } from "#core/model/access/registry-key.ts";
import { encodeExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import { splitReference } from "#workers/agent/engine/image-reference.ts";
import { tailOfText, MAX_OUTPUT_BYTES } from "#workers/agent/engine/run-command.ts";
import { LogFrameDecoder, readJsonLines } from "#workers/agent/engine/streams.ts";
import { LogLineSplitter, MAX_LINE_CHARS } from "#workers/agent/logs/log-lines.ts";
import { startFailureReason, takenPort } from "#workers/agent/plan/reasons.ts";
import { taskAssignmentOf } from "../agent-world.ts";

function cut(bytes: Uint8Array, at: readonly number[]): readonly Uint8Array[] {
  const places = [...at.map((place) => place % (bytes.length + 1)), bytes.length].toSorted((a, b) => a - b);
  let from = 0;
  return places.map((to) => {
    const part = bytes.slice(from, to);
    from = to;
    return part;
  });
}

function engineFrame(stream: "stdout" | "stderr", payload: Uint8Array): Uint8Array {
  const frame = new Uint8Array(8 + payload.length);
  frame[0] = stream === "stdout" ? 1 : 2;
  new DataView(frame.buffer).setUint32(4, payload.length);
  frame.set(payload, 8);
  return frame;
}

const anyChunks = fc.array(
  fc.record({
    stream: fc.constantFrom("stdout" as const, "stderr" as const),
    bytes: fc.uint8Array({ maxLength: 300 }),
  }),
);

describe("the engine's output stream", () => {
  test("Docker's multiplexed output stream is decoded correctly wherever the network splits it", async () => {
    await fc.assert(
      fc.property(anyChunks, fc.array(fc.nat()), (chunks, cuts) => {
        const wire = Buffer.concat(chunks.map((chunk) => engineFrame(chunk.stream, chunk.bytes)));
        const decoder = new LogFrameDecoder();
        const read = cut(wire, cuts).flatMap((part) => decoder.push(part));
        expect(read.map((each) => ({ stream: each.stream, bytes: [...each.bytes] }))).toEqual(
          chunks.map((each) => ({ stream: each.stream, bytes: [...each.bytes] })),
        );
      }),
    );
  });

  test("Docker's own messages in a container's output stream, such as errors about damaged logs, are shown on stderr", () => {
    const frame = engineFrame("stdout", new TextEncoder().encode("error from daemon in stream: invalid character"));
    frame[0] = 3;
    const [chunk] = new LogFrameDecoder().push(frame);
    expect(chunk?.stream).toBe("stderr");
    expect(new TextDecoder().decode(chunk?.bytes)).toBe(
      "davit: the container engine says: error from daemon in stream: invalid character",
    );
  });

  test("input that is not in the format of Docker's output stream is rejected immediately", () => {
    expect(() => new LogFrameDecoder().push(new TextEncoder().encode("plain text"))).toThrow(
      "not in the engine's stream",
    );
  });
});

describe("exec frames", () => {
  test("exec frames are decoded correctly wherever the network splits them", async () => {
    const anyFrames = fc.array(fc.record({ type: fc.nat(5), payload: fc.uint8Array({ maxLength: 300 }) }));
    await fc.assert(
      fc.property(anyFrames, fc.array(fc.nat()), (frames, cuts) => {
        const wire = Buffer.concat(frames.map((frame) => encodeExecFrame(frame.type, frame.payload)));
        const decoder = new ExecFrameDecoder();
        const read = cut(wire, cuts).flatMap((part) => decoder.push(part));
        expect(read.map((frame) => ({ type: frame.type, payload: [...frame.payload] }))).toEqual(
          frames.map((frame) => ({ type: frame.type, payload: [...frame.payload] })),
        );
      }),
    );
  });

  test("an exec frame above the maximum payload size is rejected", () => {
    expect(() => new ExecFrameDecoder().push(Uint8Array.of(0, 255, 255, 255, 255))).toThrow("larger than");
  });
});

describe("log lines", () => {
  const AT = "2026-01-02T03:04:05.678901234Z";

  test("log lines keep their timestamp and stream however the input is split", async () => {
    const text = `${AT} héllo\r\n${AT} \n${AT} two words\n`;
    await fc.assert(
      fc.property(fc.array(fc.nat()), (cuts) => {
        const lines = new LogLineSplitter();
        const read = cut(new TextEncoder().encode(text), cuts).flatMap((bytes) =>
          lines.push({ stream: "stderr", bytes }),
        );
        expect([...read, ...lines.end()]).toEqual([
          { stream: "stderr", at: AT, text: "héllo" },
          { stream: "stderr", at: AT, text: "" },
          { stream: "stderr", at: AT, text: "two words" },
        ]);
      }),
    );
  });

  test("log lines of stdout and stderr do not mix, and a line without a newline is returned when the stream ends", () => {
    const lines = new LogLineSplitter();
    const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
    expect(lines.push({ stream: "stdout", bytes: bytes(`${AT} be`) })).toEqual([]);
    expect(lines.push({ stream: "stderr", bytes: bytes(`${AT} oops\n`) })).toHaveLength(1);
    lines.push({ stream: "stdout", bytes: bytes("gun") });
    expect(lines.end()).toEqual([{ stream: "stdout", at: AT, text: "begun" }]);
  });

  test("a log line over 16 KiB, which Docker splits into timestamped pieces, is joined into one line with one timestamp", () => {
    const piece = "x".repeat(16 * 1024);
    const frames = [`${AT} ${piece}`, `${AT} ${piece}`, `${AT} end\n`];
    for (const chunks of [frames, [frames.join("")]]) {
      const lines = new LogLineSplitter();
      const read = chunks.flatMap((text) => lines.push({ stream: "stdout", bytes: new TextEncoder().encode(text) }));
      expect(read).toEqual([{ stream: "stdout", at: AT, text: `${piece}${piece}end` }]);
    }
  });

  test("when an overlong log line is split into parts, every part has the line's timestamp", () => {
    const piece = "x".repeat(16 * 1024);
    const lines = new LogLineSplitter();
    const read = [...Array.from({ length: 5 }, () => `${AT} ${piece}`), `${AT} end\n`].flatMap((text) =>
      lines.push({ stream: "stdout", bytes: new TextEncoder().encode(text) }),
    );
    expect(read.map(({ at }) => at)).toEqual([AT, AT]);
    expect(read.map(({ text }) => text).join("")).toBe(`${piece.repeat(5)}end`);
  });

  test("a log line that never ends is cut so that it does not fill the memory", () => {
    const lines = new LogLineSplitter();
    const bytes = new Uint8Array(MAX_LINE_CHARS + 1).fill(120);
    expect(lines.push({ stream: "stdout", bytes })).toHaveLength(1);
    expect(lines.end()).toEqual([]);
  });

  test("a failed task's saved output is cut to its last whole lines that fit the size limit", () => {
    const text = Array.from({ length: 1_000 }, (_, line) => `line ${line}`).join("\n");
    const kept = tailOfText(`${text}\n\n`);
    expect(new TextEncoder().encode(kept).length).toBeLessThanOrEqual(MAX_OUTPUT_BYTES);
    expect(kept).toMatch(/^line \d+\n/);
    expect(kept.endsWith("line 999")).toBe(true);
    expect(tailOfText("é".repeat(MAX_OUTPUT_BYTES))).not.toContain("\uFFFD");
  });
});

describe("JSON lines", () => {
  test("JSON lines are parsed one by one, including a last line without a newline", async () => {
    const read: unknown[] = [];
    const lines = new Blob(['{"a":1}\n\n{"b":"é"}\r\n[2]']);
    for await (const value of readJsonLines(lines.stream())) read.push(value);
    expect(read).toEqual([{ a: 1 }, { b: "é" }, [2]]);
  });
});

describe("image names", () => {
  test.each([
    ["web", "docker.io", "web", "latest"],
    ["web:v1", "docker.io", "web", "v1"],
    ["team/web", "docker.io", "team/web", "latest"],
    ["localhost/web:v1", "localhost", "localhost/web", "v1"],
    ["10.0.0.1:5000/web", "10.0.0.1:5000", "10.0.0.1:5000/web", "latest"],
    ["10.0.0.1:5000/team/web:v1", "10.0.0.1:5000", "10.0.0.1:5000/team/web", "v1"],
    ["registry.lab/web@sha256:abc", "registry.lab", "registry.lab/web", "sha256:abc"],
    ["registry.lab/web:v1@sha256:abc", "registry.lab", "registry.lab/web", "sha256:abc"],
  ])("the image %s comes from the registry %s", (reference, registry, repository, tag) => {
    expect(registryOf(reference)).toBe(registry);
    expect(splitReference(reference)).toEqual({ repository, tag });
  });
});

describe("host ports", () => {
  test("when a Docker error names a host port, the agent looks that port up among the task's own ports", () => {
    const work = taskAssignmentOf(1, {
      hostPorts: [
        { published: 8080, target: 80, protocol: "tcp" },
        { published: 5353, target: 53, protocol: "udp" },
      ],
    });
    expect(takenPort("Bind for 0.0.0.0:5353 failed: port is already allocated", work)).toBe("5353/udp");
    const noAddress = "listen udp4 192.0.2.1:5353: bind: cannot assign requested address";
    expect(startFailureReason("port_taken", noAddress, work, "n1", () => undefined)).toContain(
      "n1 does not have the host address of port 5353/udp",
    );
    expect(takenPort("listen tcp4 10.0.0.1:9: address in use", work)).toBeUndefined();
    expect(takenPort("address in use", { ...work, hostPorts: work.hostPorts.slice(0, 1) })).toBe("8080/tcp");
  });
});
