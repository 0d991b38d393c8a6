# Answers with its RELEASE. Further variables make it fail: STATUS, for ERROR_SECONDS or for ever; CRASH_SECONDS; NO_PORT.
import http.server, json, os, threading, time

env, started = os.environ.get, time.monotonic()
if env("NO_PORT"):
    time.sleep(100000)
if env("CRASH_SECONDS"):
    threading.Timer(float(env("CRASH_SECONDS")), os._exit, [3]).start()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        fails = time.monotonic() - started < float(env("ERROR_SECONDS", "inf"))
        self.send_response(int(env("STATUS", 200)) if fails else 200)
        self.end_headers()
        self.wfile.write(json.dumps(env("RELEASE")).encode())


http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
