// A web program with one connection to PostgreSQL. It never connects again, so a broken connection ends it. GET /add/N
// stores a number, and every answer lists the database's process and the stored numbers. START_MS delays its start.

const { createServer } = require("node:http");
const { connect } = require("node:net");

const waiting = [];
let [received, row] = [Buffer.alloc(0), ""];

function message(type, text) {
  const length = Buffer.alloc(4);
  length.writeInt32BE(text.length + 4);
  return Buffer.concat([Buffer.from(type), length, Buffer.from(text)]);
}

function ask(database, bytes) {
  return new Promise((resolve) => waiting.push(resolve) && database.write(bytes));
}

function onData(bytes) {
  received = Buffer.concat([received, bytes]);
  while (received.length > 4 && received.length > received.readInt32BE(1)) {
    const [type, end] = [String.fromCharCode(received[0]), received.readInt32BE(1) + 1];
    if (type === "E") throw new Error(received.toString("latin1", 5, end));
    if (type === "D") row = received.toString("latin1", 11, end);
    if (type === "Z") waiting.shift()(row);
    received = received.subarray(end);
  }
}

async function start() {
  const database = connect(5432, "db").on("data", onData);
  database.on("close", () => process.exit(1));
  const query = (sql) => ask(database, message("Q", `${sql}\0`));
  const answer = async (url) => {
    const number = /^\/add\/(\d+)$/.exec(url)?.[1];
    if (number !== undefined) await query(`insert into notes values (${number})`);
    return await query("select concat('pid=', pg_backend_pid(), ' notes=', string_agg(n::text, ',')) from notes");
  };
  await ask(database, message("", "\0\x03\0\0user\0app\0database\0app\0\0"));
  await query("create table if not exists notes (n int)");
  createServer(({ url }, response) => void answer(url).then((text) => response.end(text))).listen(8080);
}

setTimeout(() => void start(), Number(process.env.START_MS ?? 0));
process.on("SIGTERM", () => process.exit(0));
