# An application for gunicorn, which listens before it loads this file. The service 'store' keeps its notes.
import json, os, time, urllib.request

RELEASE = os.environ["RELEASE"]
time.sleep(float(os.environ.get("IMPORT_SECONDS", 1)))
if RELEASE.startswith("broken"):
    import missing_package


def application(request, start_response):
    if RELEASE.startswith("answers-500"):
        raise RuntimeError("a setting is missing")
    path, method = request["PATH_INFO"], request["REQUEST_METHOD"]
    if path.startswith("/slow"):
        time.sleep(25)
    body = json.dumps(RELEASE).encode()
    if path.startswith("/notes"):
        body = urllib.request.urlopen(urllib.request.Request(f"http://store:8000{path}", method=method)).read()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
