const express = require("express"),
  path = require("path"),
  multer = require("multer")();
const app = express(),
  server = require("http").createServer(app),
  io = new (require("socket.io").Server)(server);
app.use(express.static(path.join(__dirname, "public")));
app.use(
  require("express-session")({ secret: "test", resave: false, saveUninitialized: true, cookie: { secure: true } }),
);
app.get("/api/info", (q, r) =>
  r.json({ url: q.protocol + "://" + q.host, cookie: q.headers.cookie, key: process.env.API_KEY }),
);
app.get("/api/boom", () => {
  throw new Error("boom from my code");
});
app.post("/form", multer.none(), (q, r) => r.send("got-" + q.body.n));
app.post("/api/upload", multer.single("f"), (q, r) => r.send("size " + q.file.size));
io.on("connection", (s) => s.on("echo", (m, ack) => ack(m)));
server.listen(process.env.PORT || 3000);
