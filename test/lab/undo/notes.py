# Keeps numbered rows in SQLite. With FILES, it first sends each to that service, which runs this program too.
# Version 2 is healthy, but marks the data as its own and deletes the first ten rows.
# With WITNESS, each task keeps telling that UDP address the versions of its code and of its data.
import json, os, signal, socket, sqlite3, sys, threading, time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

VERSION, FILES, WITNESS = (os.environ.get(name) for name in ("VER", "FILES", "WITNESS"))
MARK = "/data/changed-by-version-2"
lock = threading.Lock()


def sql(text, *values):
    with lock, closing(sqlite3.connect("/data/notes.db", timeout=60)) as database, database:
        database.execute("PRAGMA synchronous = OFF")
        return [row[0] for row in database.execute(text, values)]


def report():
    host, port = WITNESS.split(":")
    line = {"atMs": time.time() * 1000, "service": "web" if FILES else "files", "code": int(VERSION)}
    line["data"] = 2 if os.path.exists(MARK) else 1
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(json.dumps(line).encode(), (host, int(port)))


def keep_reporting():
    while True:
        time.sleep(0.05)
        try:
            report()
        except OSError:
            pass


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        theirs = json.load(urlopen(FILES + self.path, timeout=60)) if FILES else None
        if "?id=" in self.path:
            answer = sql("INSERT INTO notes VALUES (?)", int(self.path.split("=")[1]))
        else:
            rows = sql("SELECT id FROM notes")
            answer = {"version": int(VERSION), "rows": rows, "files": theirs["rows"] if theirs else rows}
        body = json.dumps(answer).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
if WITNESS:
    report()
    threading.Thread(target=keep_reporting, daemon=True).start()
sql("CREATE TABLE IF NOT EXISTS notes (id INTEGER)")
if VERSION == "2":
    open(MARK, "w").close()
    sql("DELETE FROM notes WHERE id < 10")
ThreadingHTTPServer.request_queue_size = 1024
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
