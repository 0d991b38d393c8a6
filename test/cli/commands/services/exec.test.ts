// Tests davit service exec: its streams, terminal handling and exit code.

import { Duplex } from "node:stream";
import { describe, expect, test } from "vitest";
import type { TaskExecOptions } from "#api/backend/backend.ts";
import { EXEC_FRAME, encodeExecFrame, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import { deploy, serve, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

/** Starts a service whose fake containers record their input and send the output that the test specifies. */
async function startService(options: HarnessOptions = {}) {
  const { backend, client } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web")]));
  backend.run(20_000);
  const asked: TaskExecOptions[] = [];
  const received: string[] = [];
  const streams: Duplex[] = [];
  backend.execOf = (exec) => {
    asked.push(exec);
    const decoder = new ExecFrameDecoder();
    const stream = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        for (const { type, payload } of decoder.push(chunk))
          received.push(`${type}:${Buffer.from(payload).toString()}`);
        done();
      },
    });
    streams.push(stream);
    return stream;
  };
  const say = (type: number, text: string): void => void streams.at(-1)?.push(encodeExecFrame(type, Buffer.from(text)));
  const end = (exitCode: number): void => say(EXEC_FRAME.exit, JSON.stringify({ exitCode }));
  return { backend, cli: new Harness({ client, ...options }), asked, received, streams, say, end };
}

describe("davit service exec", () => {
  test("`service exec` passes the command's flags on, forwards stdout and stderr, and returns the command's exit code", async () => {
    const { cli, asked, received, say, end } = await startService();
    const done = cli.run("service", "exec", "-u", "root", "-w", "/srv", "shop_web", "ls", "-la", "--json");
    await until(() => received.includes(`${EXEC_FRAME.stdin}:`));
    say(EXEC_FRAME.stdout, "a file\n");
    say(EXEC_FRAME.stderr, "a warning\n");
    end(42);
    expect(await done).toBe(42);
    expect(asked).toMatchObject([{ argv: ["ls", "-la", "--json"], tty: false, user: "root", workingDir: "/srv" }]);
    expect(cli.stdout).toBe("a file\n");
    expect(cli.stderr).toBe("a warning\n");
  });

  test("service exec -it forwards raw keystrokes and the window size, and restores the terminal afterwards", async () => {
    const { cli, asked, received, end } = await startService({ isTerminal: true, size: { columns: 100, rows: 30 } });
    const done = cli.run("service", "exec", "-it", "shop_web.2", "sh");
    await until(() => cli.onKey !== undefined);
    cli.onKey?.(Buffer.from("\u0003"));
    cli.onResized?.();
    cli.onKeysEnd?.();
    await until(() => received.length === 3);
    expect(received).toEqual([
      `${EXEC_FRAME.stdin}:\u0003`,
      `${EXEC_FRAME.resize}:{"cols":100,"rows":30}`,
      `${EXEC_FRAME.stdin}:`,
    ]);
    end(0);
    expect(await done).toBe(0);
    expect(asked).toMatchObject([{ argv: ["sh"], tty: true, cols: 100, rows: 30 }]);
    expect(cli.terminalEvents).toEqual(["raw on", "input off", "resize off", "raw off"]);
  });

  test("service exec -it is rejected without a terminal", async () => {
    const { cli, asked } = await startService();
    expect(await cli.run("service", "exec", "-it", "shop_web", "sh")).toBe(2);
    expect(cli.stderr).toContain("--tty needs a terminal");
    expect(asked).toEqual([]);
  });

  test("`service exec` restores the terminal when the connection breaks", async () => {
    const { cli, streams } = await startService({ isTerminal: true });
    const done = cli.run("service", "exec", "-it", "shop_web", "sh");
    await until(() => cli.onKey !== undefined);
    streams[0]?.destroy(new Error("reset"));
    expect(await done).not.toBe(0);
    expect(cli.stderr).toContain("the connection to the node broke: reset");
    expect(cli.terminalEvents.at(-1)).toBe("raw off");
  });

  test("`service exec` fails when no task is running or the name is unknown", async () => {
    const { backend, cli } = await startService();
    backend.model.presence.clear();
    for (const task of backend.model.state.task.values()) backend.model.status(task.id, { state: "failed" });
    backend.notifyChange();
    expect(await cli.run("service", "exec", "shop_web", "true")).toBe(5);
    expect(cli.stderr).toContain("none of its tasks is running\n  hint: davit service ps shop_web shows why");
    expect(await cli.run("service", "exec", "nope", "true")).toBe(3);
  });
});
