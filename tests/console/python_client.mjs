// Processes with the real Python SDK, which connects over gRPC.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { NAME, PASSWORD } from "./server.mjs";

const run = promisify(execFile);
const VERSION = "3.2.0";
const ENVIRONMENT = resolve(process.env.CARGO_TARGET_DIR ?? "target", `tmp/console-python-${VERSION}`);
const PYTHON = join(ENVIRONMENT, "bin/python");
const PROGRAM = fileURLToPath(new URL("python_client.py", import.meta.url));

/** Installs the SDK in its own virtual environment, unless it is there already. */
export async function installPythonSdk() {
  await run("python3", ["-m", "venv", ENVIRONMENT]);
  await run(PYTHON, ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", `nacos-sdk-python==${VERSION}`]);
}

/** Starts a process that uses the node at this index. `python_client.py` reads the options. */
export async function startPython(server, node, options) {
  const [httpPort, grpcPort] = [server.addresses, server.grpcAddresses].map((it) => Number(new URL(it[node]).port));
  const argument = JSON.stringify({ httpPort, grpcPort, username: NAME, password: PASSWORD, ...options });
  const cwd = await mkdtemp(join(tmpdir(), "quorate-python-"));
  const child = spawn(PYTHON, ["-B", PROGRAM, argument], { cwd, stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit").then(() => rm(cwd, { recursive: true }));
  const isReady = await Promise.race([once(child.stdout, "data"), ended]);
  if (!isReady) throw new Error(`${options.name} exited during its start`);
  return {
    kill() {
      child.kill("SIGKILL");
      return ended;
    },
  };
}
