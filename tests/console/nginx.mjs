// A real nginx in front of test servers.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { freePorts, untilListening } from "./ports.mjs";

const run = promisify(execFile);
const NGINX = "usr/sbin/nginx";

/** Returns the nginx binary. A missing package is unpacked, because installing it would start a server on port 80. */
async function install(home) {
  if (existsSync(`/${NGINX}`)) return `/${NGINX}`;
  const script = "apt-get update -qq; apt-get download nginx-light nginx; for deb in *.deb; do dpkg -x $deb .; done";
  await run("sh", ["-ec", script], { cwd: home });
  return join(home, NGINX);
}

/** Starts nginx with the given `location` blocks. `upstream` balances the requests over these servers. */
export async function startNginx(locations, { upstream = [], isTls = false } = {}) {
  const home = await mkdtemp(join(tmpdir(), "quorate-nginx-"));
  const program = await install(home);
  const [port] = await freePorts(1);
  if (isTls) {
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "key.pem"];
    await run("openssl", ["req", "-x509", ...key, "-out", "cert.pem", "-subj", "/CN=127.0.0.1"], { cwd: home });
  }
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  const servers = upstream.map((address) => `server ${new URL(address).host};`).join(" ");
  await writeFile(
    join(home, "nginx.conf"),
    `daemon off; master_process off; pid nginx.pid; events {}
     http {
       access_log off; ${temporary.join(" ")}
       ${servers === "" ? "" : `upstream quorate { ${servers} }`}
       server {
         listen 127.0.0.1:${port}${isTls ? " ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem" : ""};
         proxy_set_header Host $http_host;
         ${locations}
         location / { return 404; }
       }
     }`,
  );
  const child = spawn(program, ["-p", home, "-c", "nginx.conf", "-e", "stderr"], { stdio: "inherit" });
  const exited = once(child, "exit");
  await untilListening("nginx", port);
  return {
    address: `${isTls ? "https" : "http"}://127.0.0.1:${port}`,
    async stop() {
      child.kill();
      await exited;
      await rm(home, { recursive: true });
    },
  };
}
