// Takes and releases a lock of node-redlock as workers.py describes.
const { createInterface } = require("node:readline");
const Redis = require("ioredis");
const { default: Redlock } = require("redlock");

const redis = new Redis({ host: "127.0.0.1", port: Number(process.argv[2]), connectionName: process.argv[3] });
const redlock = new Redlock([redis]);
let lock;

createInterface({ input: process.stdin }).on("line", async (line) => {
  if (line === "release") {
    console.log(await lock.release().then(() => "released", () => "lost"));
  } else {
    lock = await redlock.acquire([line], 1000, { retryCount: -1 });
    console.log("locked");
  }
});
