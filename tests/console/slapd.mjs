// A real OpenLDAP server, from the files below SLAPD_ROOT.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { machine, tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { freePorts, untilListening } from "./ports.mjs";

const ROOT = process.env.SLAPD_ROOT ?? "/";
const PROGRAM = join(ROOT, "usr/sbin/slapd");
const SUFFIX = "dc=example,dc=org";
export const DIRECTORY_PASSWORD = "in the directory";

const userDn = (name) => `uid=${name},${SUFFIX}`;
const userEntry = (name) =>
  `dn: ${userDn(name)}\nobjectClass: inetOrgPerson\ncn: ${name}\nsn: ${name}\nuserPassword: ${DIRECTORY_PASSWORD}\n`;
const groupEntry = ([name, members]) =>
  `dn: cn=${name},${SUFFIX}\nobjectClass: groupOfNames\n${members.map((it) => `member: ${userDn(it)}\n`).join("")}`;

/** Starts a directory with these groups, given as user names by group name. `flags` connect a node to it. */
export async function startSlapd(groups) {
  const home = await mkdtemp(join(tmpdir(), "quorate-slapd-"));
  const options = { cwd: home, env: { LD_LIBRARY_PATH: join(ROOT, `usr/lib/${machine()}-linux-gnu`) } };
  const settings = [
    ...["core", "cosine", "inetorgperson"].map((it) => `include ${join(ROOT, `etc/ldap/schema/${it}.schema`)}`),
    `modulepath ${join(ROOT, "usr/lib/ldap")}`,
    "moduleload back_mdb",
    "database mdb",
    `suffix ${SUFFIX}`,
    `directory ${join(home, "db")}`,
    "dbnosync",
  ];
  const entries = [
    `dn: ${SUFFIX}\nobjectClass: dcObject\nobjectClass: organization\no: example\n`,
    ...[...new Set(["reader", ...Object.values(groups).flat()])].map(userEntry),
    ...Object.entries(groups).map(groupEntry),
  ];
  await mkdir(join(home, "db"));
  await writeFile(join(home, "slapd.conf"), `${settings.join("\n")}\n`);
  await writeFile(join(home, "entries"), entries.join("\n"));
  await writeFile(join(home, "password"), DIRECTORY_PASSWORD, { mode: 0o600 });
  await promisify(execFile)(PROGRAM, ["-T", "add", "-f", "slapd.conf", "-l", "entries"], options);

  const [port] = await freePorts(1);
  const url = `ldap://127.0.0.1:${port}`;
  let child;
  let exited;
  const serve = () => {
    child = spawn(PROGRAM, ["-d", "0", "-h", url, "-f", "slapd.conf"], { ...options, stdio: "inherit" });
    exited = once(child, "exit");
    return untilListening("slapd", port);
  };
  const halt = () => {
    child.kill();
    return exited;
  };
  await serve();
  const flags = { url, base: SUFFIX, bind: userDn("reader"), "password-file": join(home, "password") };
  return {
    flags: Object.entries(flags).flatMap(([name, value]) => [`--ldap-${name}`, value]),
    /** Ends the process, until `serve` starts it again. */
    halt,
    serve,
    async stop() {
      await halt();
      await rm(home, { recursive: true });
    },
  };
}
