// An Express application for tests of updates. It takes START_MS to start. If /data exists, it keeps numbered rows in
// SQLite under an exclusive lock, so that a second instance would crash. VERSION makes it fail in various ways.

import { Database } from "bun:sqlite";
import { existsSync } from "node:fs";
// @ts-expect-error Express comes without types.
import express from "express";

type Reply = { json(value: unknown): void };

const version = process.env["VERSION"];
const database = new Database(existsSync("/data") ? "/data/notes.db" : ":memory:");
database.run("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; BEGIN EXCLUSIVE; COMMIT");
database.run("CREATE TABLE IF NOT EXISTS notes (number INTEGER)");
if (version === "migrates") database.run("ALTER TABLE notes ADD COLUMN text TEXT");
if (version === "crashes" || version === "migrates") throw new Error("cannot find the module 'left-pad'");
process.on("SIGTERM", () => {
  database.close();
  process.exit(0);
});

const app = express();
app.get("/", (_: unknown, reply: Reply) => reply.json(version));
app.get("/slow", (_: unknown, reply: Reply) => setTimeout(() => reply.json(version), 3_000));
app.get("/notes", (_: unknown, reply: Reply) =>
  reply.json(database.query("SELECT number FROM notes ORDER BY number").values().flat()),
);
app.post("/notes/:number", ({ params }: { params: { number: string } }, reply: Reply) =>
  reply.json(database.run("INSERT INTO notes (number) VALUES (?)", [Number(params.number)])),
);
await Bun.sleep(Number(process.env["START_MS"] ?? 3_000));
app.listen(Number(process.env["PORT"] ?? 8080));
