import ms from "ms";
import fs from "node:fs";
export const hi = "home " + ms("1s");
export const page = () => fs.readFileSync(new URL("./about.html", import.meta.url), "utf8");
