# A server that keeps numbered notes in SQLite. Like many small programs, it does not handle SIGTERM.
import json, os, sqlite3
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

RELEASE = os.environ.get("RELEASE", "")
if RELEASE.startswith("broken"):
    import missing_package


def sql(text, *values):
    with sqlite3.connect("/data/notes.db", timeout=60) as database:
        database.execute("PRAGMA synchronous = OFF")
        return [row[0] for row in database.execute(text, values)]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(sql("SELECT number FROM notes ORDER BY number") if self.path == "/notes" else RELEASE)

    def do_POST(self):
        self.answer(sql("INSERT INTO notes VALUES (?)", int(self.path.split("/")[-1])))

    def answer(self, value):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def log_message(self, *_):
        pass


sql("CREATE TABLE IF NOT EXISTS notes (number INTEGER)")
ThreadingHTTPServer.request_queue_size = 512
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
