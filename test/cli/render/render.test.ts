// Tests how the CLI renders tables, times, errors and progress as text.

import { describe, expect, test } from "vitest";
import { sanitize, sanitizeKeepingColors, toSafeJson } from "#cli/base/sanitize.ts";
import { renderNodes } from "#cli/commands/nodes/commands.ts";
import { createColorizer } from "#cli/render/color.ts";
import { renderError, renderErrorAsJson } from "#cli/render/error.ts";
import { LiveLines } from "#cli/render/live.ts";
import { truncate, renderTable } from "#cli/render/table.ts";
import { renderTasks } from "#cli/render/tasks.ts";
import { formatAge, formatDuration } from "#client/units.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { renderScreen } from "../screen.ts";
import { nodeView, NOW_MS, taskView } from "../views.ts";

describe("tables", () => {
  test("a table column is as wide as its widest cell, also with wide characters and colours", () => {
    const red = createColorizer(true)("bad", "failed");
    expect(
      Bun.stripANSI(
        renderTable(
          ["NAME", "STATE", "X"],
          [
            ["安宁", red, "1"],
            ["b", "ok", "22"],
          ],
        ),
      ),
    ).toBe(["NAME  STATE   X", "安宁  failed  1", "b     ok      22"].join("\n"));
  });

  test("the task table shows state, health, attempts, ports and the reason why a task is not running", () => {
    const tasks = [
      taskView("shop_web.1", { hostPorts: [{ published: 8080, target: 80, protocol: "tcp" }] }),
      taskView("shop_web.2", { state: "failed", attempt: 3, healthy: false, reason: "exit code 1" }),
      taskView("shop_web.3", { unseenSince: "2026-01-01T00:00:30Z", node: "n2" }),
      taskView("shop_store.1", {
        state: "pending",
        healthy: undefined as never,
        node: undefined as never,
        reason: "its data is on n2, which is down",
      }),
    ];
    expect(renderTasks(tasks, NOW_MS)).toBe(
      [
        "ID            NAME          IMAGE   NODE  STATE                  SINCE  HOST PORTS  REASON",
        "shop_web1xxx  shop_web.1    web:v1  n1    running (healthy)      60 s   8080→80",
        "shop_web2xxx  shop_web.2    web:v1  n1    failed, attempt 3      60 s               exit code 1",
        "shop_web3xxx  shop_web.3    web:v1  n2    unknown (was running)  60 s",
        "shop_store1x  shop_store.1  web:v1  -     pending                60 s               its data is on n2, which is down",
      ].join("\n"),
    );
  });

  test("on a terminal, a table leaves out empty columns, and dispensable ones only if it is too wide", () => {
    const render = (width: number) =>
      renderTable(["ID", "NAME", "PORTS", "IMAGE"], [["abcdef", "web", "-", "web:version-1"]], width, ["ID"]);
    expect(render(27)).toBe("ID      NAME  IMAGE\nabcdef  web   web:version-1");
    expect(render(26)).toBe("NAME  IMAGE\nweb   web:version-1");
    expect(render(11)).toBe("NAME\nweb\n    image:\n    web:version-1");
  });

  test("on a terminal, a long reason stands whole below its row, and tasks of one name keep their IDs", () => {
    const reason = `${"port 80 is taken ".repeat(28)}end`;
    const image = "registry.example.org/a-team/an-application:v1";
    const text = renderTasks(
      [taskView("shop_web.1", { reason, image }), taskView("shop_web.1")],
      NOW_MS,
      undefined,
      80,
    );
    expect(text).not.toMatch(/.{81}/);
    expect(text.replaceAll("\n    ", " ")).toContain(
      `shop_web1xxx  shop_web.1  an-application:v1  n1    running (healthy)  60 s ${reason}\n`,
    );
  });

  test.each([
    ["shop_worker.1", "registry.example.org:5000/django:badworker", "django:badworker"],
    ["immich_server.1", "ghcr.io/immich-app/immich-server:v1.135.3", "immich-server:v1.135.3"],
    ["shop_web.1", `registry.example.org/web:${"0123456789".repeat(4)}`, "running (healthy)"],
  ])(
    "at 80 columns, the healthy task %s with the image %s has one line, also during an update",
    (name, image, shown) => {
      const task = taskView(name, { image, hostPorts: [{ published: 8080, target: 80, protocol: "tcp" }] });
      for (const tasks of [[task], [task, task]]) {
        const lines = renderTasks(tasks, NOW_MS, undefined, 80).split("\n");
        expect(lines.slice(1)).toEqual(tasks.map(() => expect.stringContaining(shown)));
        expect(lines.filter((line) => line.length > 80)).toEqual([]);
      }
      expect(renderTasks([task], NOW_MS, undefined, 200)).toContain(image);
    },
  );

  test("a message below a row is not broken inside a quoted command", () => {
    expect(renderTable(["NAME", "REASON"], [["db", "please run `docker volume create x`."]], 30)).toBe(
      "NAME\ndb\n    please run\n    `docker volume create x`.",
    );
  });

  test("the node table shows state, load and labels", () => {
    const nodes = [
      nodeView("n1", {
        labels: { disk: "ssd" },
        measured: { cpuFraction: 0.25, memoryUsedBytes: 1024 ** 3, diskFreeBytes: 1, diskTotalBytes: 2 },
      }),
      nodeView("n2", { presence: "lost", unseenSince: "2026-01-01T00:00:50Z", tasks: 0, message: "no beat" }),
    ];
    expect(renderNodes(nodes, { version: "0.1.0", protocol: PROTOCOL_VERSION }, NOW_MS)).toBe(
      [
        "NAME  ADDRESS    STATE        AVAILABILITY  TASKS  CPU   MEMORY              DOCKER    LABELS    MESSAGE",
        "n1    10.0.0.11  ready        active        3      25 %  1.0 GiB of 4.0 GiB  20.10.24  disk=ssd",
        "n2    10.0.0.11  lost (10 s)  active        0      -     -                   20.10.24            no beat",
      ].join("\n"),
    );
  });

  test("the node table reports a version mismatch with the coordinator in the message column", () => {
    const nodes = [
      nodeView("n1", { protocol: 1 }),
      nodeView("n2", { protocol: 2 }),
      nodeView("n3", { protocol: 1, message: "network: no nft" }),
    ];
    const messages = (coordinator: { version: string; protocol: number }): readonly string[] =>
      renderNodes(nodes, coordinator, NOW_MS)
        .split("\n")
        .slice(1)
        .map((line) => line.split("20.10.24")[1]?.trim() ?? "");
    expect(messages({ version: "0.1.0", protocol: 2 })).toEqual([
      "agent 0.1.0 (protocol 1), coordinator 0.1.0 (protocol 2): run `davit upgrade`",
      "",
      "network: no nft; agent 0.1.0 (protocol 1), coordinator 0.1.0 (protocol 2): run `davit upgrade`",
    ]);
    expect(messages({ version: "0.2.0", protocol: 2 })[1]).toBe("agent 0.1.0, coordinator 0.2.0: run `davit upgrade`");
    nodes.splice(0, 3, nodeView("n1", { message: "its agent is too old", needsUpgrade: true }));
    expect(messages({ version: "0.2.0", protocol: 2 })).toEqual(["its agent is too old"]);
  });

  test("durations and byte counts are formatted in human-readable units", () => {
    expect([0, 999, 1_500, 119_000, 120_000, 7_200_000, 200_000_000].map(formatDuration)).toEqual([
      "0 ms",
      "999 ms",
      "1 s",
      "119 s",
      "2 min",
      "2 h",
      "2 d",
    ]);
    expect(formatAge("2026-01-01T00:02:00Z", NOW_MS)).toBe("0 ms");
    expect([0, 1_023, 1_536, 10_240, 5 * 1024 ** 3].map(formatBytes)).toEqual([
      "0 B",
      "1023 B",
      "1.5 KiB",
      "10 KiB",
      "5.0 GiB",
    ]);
  });
});

describe("text from containers and hosts", () => {
  test("escape sequences and control characters are stripped from text, except newlines and tabs", () => {
    expect(sanitize("a\u001b[31mred\u001b[0m\u0007\r\nb\tc\u009b2J")).toBe("ared\nb\tc");
  });

  test("a line is truncated by display width, and its line breaks become spaces", () => {
    expect(truncate("one\n  two", 20)).toBe("one two");
    expect(truncate("abcdefgh", 5)).toBe("abcd…");
    expect(Bun.stringWidth(truncate("安安安安", 5))).toBeLessThanOrEqual(5);
    expect(Bun.stripANSI(truncate(createColorizer(true)("good", "abcdefgh"), 5))).toBe("abcd…");
  });
});

describe("progress", () => {
  test("the CLI redraws its live status lines in place below the permanent output, and never exceeds the terminal's height", () => {
    let writes = "";
    const live = new LiveLines(
      { write: (_stream, bytes) => (writes += Buffer.from(bytes).toString()), size: () => ({ columns: 20, rows: 4 }) },
      "stderr",
    );
    live.show(["one: starting", "two: starting"]);
    live.print("a line that stays");
    live.show(["one: running and much longer than the terminal"]);
    expect(renderScreen(writes)).toBe("a line that stays\none: running and m…\n");
    live.show(["1", "2", "3", "4", "5"]);
    expect(renderScreen(writes)).toBe("a line that stays\n1\n2\n… and 3 more lines\n");
    live.clear();
    expect(renderScreen(writes)).toBe("a line that stays\n");
  });
});

describe("errors", () => {
  const error = new DavitError("unplaceable", "web: no node takes it", {
    details: [{ where: "web.1", message: "last output:\n  boom", hint: "mend it" }],
    hint: "give it a node",
  });

  test("an error shows the failure and its cause on the first line, and the hint on the last", () => {
    expect(renderError(error, false)).toBe(
      ["davit: web: no node takes it", "  - web.1: last output:", "      boom; mend it", "  hint: give it a node"].join(
        "\n",
      ),
    );
  });

  test("an internal error shows a stack trace only on request", () => {
    expect(renderError(new Error("oops"), false)).toBe(
      "davit: oops\n  hint: this is a bug in davit; set DAVIT_DEBUG=1 to see where it happened",
    );
    expect(renderError(new Error("oops"), true)).toMatch(/render\.test\.ts/);
  });

  test("a JSON error has a code, a message, details and a hint", () => {
    expect(JSON.parse(renderErrorAsJson(error))).toEqual({
      error: {
        code: "unplaceable",
        message: error.message,
        hint: "give it a node",
        details: [{ ...error.details[0], hint: "mend it" }],
      },
    });
    expect(JSON.parse(renderErrorAsJson("oops"))).toMatchObject({ error: { code: "internal", message: "oops" } });
  });
});

describe("untrusted escape sequences", () => {
  test("untrusted escape sequences are removed, and davit's own colours are kept when colour is enabled", () => {
    const red = createColorizer(true)("bad", "failed");
    const hostile = "web\u001b[2J\u001b]0;title\u0007:v1\u009b31m";
    expect(sanitizeKeepingColors(`${red} ${hostile}`, true)).toBe(`${red} web:v1`);
    expect(sanitizeKeepingColors(`${red} ${hostile}`, false)).toBe("failed web:v1");
  });

  test("JSON output escapes control characters so that a terminal does not interpret them", () => {
    const value = { image: "a\u001b[2J\u009b2J" };
    expect(toSafeJson(value)).toBe('{"image":"a\\u001b[2J\\u009b2J"}');
    expect(JSON.parse(toSafeJson(value))).toEqual(value);
  });

  test("a newline in a table cell does not create a second row", () => {
    expect(renderTable(["NAME"], [["a\nb"]])).toBe("NAME\na b");
  });
});
