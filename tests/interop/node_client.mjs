// Config cases for the npm package nacos 2.6.3 (1.x HTTP API). Arguments: the node addresses.
// Prints one line per case. Prints KILL to request that a node be killed, then waits for a line on
// standard input.
//
// Client behavior, from its source and from requests recorded with a stub server:
//
// - It uses /nacos/v1/cs/configs and /nacos/v1/cs/configs/listener. Given addresses, it does not
//   request a server list.
// - A publish is a form whose media type has "charset=utf8" (no hyphen). Unset tenant, type and
//   appName are sent empty. Get and delete use the query string with an empty tenant, and send the
//   form Content-Type without a body.
// - Any 200 is success and 404 is absent. On any other status it tries the next address.
// - A long poll is a form with three fields per line (four with a namespace, plus a tenant
//   parameter), held for 30 s. The response is decoded with decodeURIComponent.
// - It uses UTF-8, unless a response's Content-Type specifies GBK. Every request has a signature
//   header, computed with an empty key if none is configured.

import assert from 'node:assert/strict';
import nacos from 'nacos';

const GROUP = 'interop';
const TIMEOUT_MS = 45_000;

let clients = 0;
let failed = 0;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function check(name, body) {
  try {
    await body();
    console.log(`ok   ${name}`);
  } catch (error) {
    failed += 1;
    console.log(`FAIL ${name}: ${String(error).slice(0, 300)}`);
  }
}

async function connect(serverAddr, namespace) {
  const created = new nacos.NacosConfigClient({
    serverAddr,
    // Used only as a name: clients with the same name in one process share a connection.
    endpoint: `client-${(clients += 1)}`,
    namespace,
    // This client sends its credentials with every request.
    username: process.env.CLIENT_USER ?? 'nacos',
    password: process.env.CLIENT_PASSWORD ?? 'nacos',
    requestTimeout: 6000,
    cacheDir: `${process.cwd()}/cache`,
  });
  // The client reports an unreachable node here, then tries the next one.
  created.on('error', () => {});
  await created.ready();
  return created;
}

async function awaitValue(client, key, expected) {
  let found;
  for (let left = 100; left > 0; left -= 1) {
    found = await client.getConfig(key, GROUP);
    if (found === expected) return;
    await sleep(50);
  }
  assert.equal(found, expected);
}

async function eventually(action) {
  for (let left = 20; left > 0; left -= 1) {
    try {
      if (await action()) return;
    } catch {
      // The queried node is down.
    }
    await sleep(500);
  }
  assert.fail('no response');
}

const nodes = process.argv.slice(2);
const servers = nodes.join(',');
const client = await connect(servers);
const other = await connect(nodes.at(-1));
const received = [];

async function receives(expected) {
  for (const until = Date.now() + TIMEOUT_MS; Date.now() < until; await sleep(20)) {
    if (received.length > 0 && received.shift() === expected) return;
  }
  assert.fail(`no notification for ${expected}`);
}

await check('publish, get', async () => {
  for (const node of nodes) {
    const publisher = await connect(node);
    assert.equal(await publisher.publishSingle('plain', GROUP, node, { type: 'properties' }), true);
    await awaitValue(client, 'plain', node);
    await awaitValue(other, 'plain', node);
  }
  assert.equal(await client.getConfig('absent', GROUP), null);
});
await check('unicode', async () => {
  const content = '配置 ✓ 😀 \n\t&=+%#"\'<>';
  assert.equal(await client.publishSingle('unicode', GROUP, content), true);
  await awaitValue(other, 'unicode', content);
});
await check('1 MiB', async () => {
  const content = '0123456789abcdef'.repeat(64 * 1024);
  assert.equal(await client.publishSingle('large', GROUP, content), true);
  await awaitValue(other, 'large', content);
});
await check('remove', async () => {
  assert.equal(await client.publishSingle('removed', GROUP, 'x'), true);
  await awaitValue(client, 'removed', 'x');
  assert.equal(await client.remove('removed', GROUP), true);
  await awaitValue(client, 'removed', null);
  assert.equal(await client.remove('removed', GROUP), true);
});
await check('namespaces are isolated', async () => {
  const namespaced = await connect(servers, 'space-1');
  assert.equal(await namespaced.publishSingle('plain', GROUP, 'inside'), true);
  await awaitValue(namespaced, 'plain', 'inside');
  await awaitValue(client, 'plain', nodes.at(-1));
});
console.log('unsupported compare and set: not supported by this client');
await check('a listener is notified of creation, change and removal', async () => {
  client.subscribe({ dataId: 'watched', group: GROUP }, (content) => received.push(content));
  for (const content of ['created', 'changed']) {
    assert.equal(await other.publishSingle('watched', GROUP, content), true);
    await receives(content);
  }
  assert.equal(await other.remove('watched', GROUP), true);
  await receives(null);
  assert.equal(await other.publishSingle('watched', GROUP, 'again'), true);
  await receives('again');
});
await check('unchanged content sends no notification', async () => {
  assert.equal(await other.publishSingle('watched', GROUP, 'again'), true);
  await sleep(3000);
  assert.deepEqual(received, []);
});
await check('500 keys', async () => {
  const left = new Set(Array.from({ length: 500 }, (_, number) => number));
  for (const number of left) {
    client.subscribe({ dataId: `many-${number}`, group: GROUP }, (content) => {
      if (content === 'notified') left.delete(number);
    });
  }
  for (let number = 0; number < 500; number += 1) {
    assert.equal(await other.publishSingle(`many-${number}`, GROUP, 'notified'), true);
  }
  for (const until = Date.now() + 2 * TIMEOUT_MS; left.size > 0 && Date.now() < until; ) await sleep(100);
  assert.equal(left.size, 0);
});
if (nodes.length > 1) {
  console.log('KILL');
  await new Promise((resolve) => process.stdin.once('data', resolve));
  await check('publish, get with a node killed', async () => {
    await eventually(() => client.publishSingle('plain', GROUP, 'after'));
    await awaitValue(client, 'plain', 'after');
  });
  await check('a listener is notified with a node killed', async () => {
    await eventually(() => client.publishSingle('watched', GROUP, 'after'));
    await receives('after');
  });
}
console.log(failed === 0 ? 'all passed' : `${failed} failed`);
// Pending long polls would keep the process alive.
process.exit(failed === 0 ? 0 : 1);
