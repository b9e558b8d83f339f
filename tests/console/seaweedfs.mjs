// A real S3 server that checks signatures: SeaweedFS, whose program `weed` must be in PATH.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { freePorts } from "./ports.mjs";
import { until } from "./server.mjs";

export const ACCESS_KEY = "AKIAOFTHISTEST";
export const SECRET_KEY = "secret/of+this=test";
const PARTS = ["s3", "master", "volume", "filer"];
const START_MS = 120_000;

/** Starts a server with one empty bucket. */
export async function startSeaweedFs(bucket) {
  const home = await mkdtemp(join(tmpdir(), "quorate-s3-"));
  const credentials = [{ accessKey: ACCESS_KEY, secretKey: SECRET_KEY }];
  const identities = [{ name: "test", credentials, actions: ["Admin", "Read", "Write", "List"] }];
  await writeFile(join(home, "s3.json"), JSON.stringify({ identities }));
  const free = await freePorts(2 * PARTS.length);
  const ports = Object.fromEntries(PARTS.map((it, at) => [it, { http: free[2 * at], grpc: free[2 * at + 1] }]));
  const flags = [
    ["server", "-dir=.", "-s3", "-s3.config=s3.json", "-master.peers=none", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
    ["-master.telemetry=false", "-s3.iam=false", "-s3.port.iceberg=0"],
    ["-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0"],
    ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"],
    PARTS.flatMap((it) => [`-${it}.port=${ports[it].http}`, `-${it}.port.grpc=${ports[it].grpc}`]),
  ];
  const env = { PATH: process.env.PATH, HOME: home, TMPDIR: home };
  const child = spawn("weed", flags.flat(), { cwd: home, env, stdio: "ignore" });
  await once(child, "spawn");
  const exited = once(child, "exit");
  const halt = () => {
    child.kill("SIGKILL");
    return exited;
  };
  const stop = async () => {
    await halt();
    // SeaweedFS has no option to move these sockets out of /tmp.
    await Promise.all(PARTS.map((it) => rm(`/tmp/seaweedfs-${it}-grpc-${ports[it].grpc}.sock`, { force: true })));
    await rm(home, { recursive: true });
  };
  // The filer needs no signature, and a directory below /buckets is a bucket.
  const send = async (method, path, body) =>
    (await fetch(`http://127.0.0.1:${ports.filer.http}/buckets/${path}`, { method, body })).ok;
  const endpoint = `http://127.0.0.1:${ports.s3.http}`;
  try {
    await until("a bucket", () => send("POST", `${bucket}/`), START_MS);
    // A new master accepts one upload, and holds the others until it has warmed up.
    for (const key of ["first", "second"]) await until("an upload", () => send("PUT", `warm-up/${key}`, key), START_MS);
    await until("the S3 API", () => fetch(endpoint), START_MS);
  } catch (error) {
    await stop();
    throw error;
  }
  return { endpoint, halt, stop };
}
