import { createServer } from "node:http";
import sharp from "sharp";

createServer(async (request, response) => {
  const picture = await sharp({ create: { width: 40, height: 20, channels: 3, background: "red" } })
    .png()
    .toBuffer();
  response.end(`home ${(await sharp(picture).metadata()).width}`);
}).listen(3000);
