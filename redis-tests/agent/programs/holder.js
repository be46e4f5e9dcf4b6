// A holder of ../applications.py, with ioredis. The argument is the port.
const Redis = require("ioredis");
const readline = require("node:readline");

const redis = new Redis(Number(process.argv[2]), "127.0.0.1");
const steps = {
  hold: () => redis.set("lock", "me", "EX", 600, "NX"),
  check: () => redis.get("lock"),
  release: () => redis.del("lock"),
};
readline.createInterface(process.stdin).on("line", async (step) => console.log((await steps[step]()) ? "1" : "0"));
