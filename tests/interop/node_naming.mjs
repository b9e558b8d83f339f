// Naming cases for the npm package nacos 2.6.3 (1.x HTTP API). Arguments: the node addresses.
// Prints one line per case. Prints KILL to request that a node be killed, then waits for a line on
// standard input.
//
// Client behavior, from its source:
//
// - It polls the instance list every `cacheMillis` and ignores an empty list, so it never sees the
//   removal of a service's last instance.
// - Its first heartbeat comes up to 10 s after a registration.
// - It sends a weight of 0 as 1.

import assert from 'node:assert/strict';
import nacos from 'nacos';

const GROUP = 'interop';
const TIMEOUT_MS = 45_000;

let failed = 0;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function check(name, body) {
  try {
    await body();
    console.log(`ok   ${name}`);
  } catch (error) {
    failed += 1;
    console.log(`FAIL ${name}: ${String(error).replaceAll('\n', ' ').slice(0, 300)}`);
  }
}

async function connect(serverList, namespace = 'public') {
  const silent = { info() {}, warn() {}, error() {}, debug() {} };
  // This client sends its credentials with every request.
  const { CLIENT_USER: username = 'nacos', CLIENT_PASSWORD: password = 'nacos' } = process.env;
  const user = { username, password };
  const created = new nacos.NacosNamingClient({ logger: silent, serverList, namespace, ...user });
  // The client reports an unreachable node here, then tries the next one.
  created.on('error', () => {});
  created._hostReactor.on('error', () => {});
  await created.ready();
  return created;
}

function instance(port, version = 'a', more = {}) {
  return { ip: '127.0.0.1', port, ...more, metadata: { version, ...more.metadata } };
}

const describe = (hosts) => hosts.map((host) => `${host.port}=${host.metadata.version}`).sort().join(' ');

/** Queries the server through a new client, which has no cached list. */
async function listed(servers, service, group = GROUP, namespace = 'public') {
  const reader = await connect(servers, namespace);
  const hosts = await reader.getAllInstances(service, group, '', false);
  await reader.close();
  return hosts ?? [];
}

async function awaitValue(expected, ...query) {
  let found;
  for (const until = Date.now() + TIMEOUT_MS; Date.now() < until; await sleep(50)) {
    found = describe(await listed(...query));
    if (found === expected) return;
  }
  assert.equal(found, expected);
}

async function eventually(action) {
  for (let left = 20; left > 0; left -= 1) {
    try {
      return await action();
    } catch {
      // The queried node is down.
    }
    await sleep(500);
  }
  return action();
}

class RecordingListener {
  lists = [];

  constructor(client, serviceName) {
    this.listener = (hosts) => this.lists.push(describe(hosts));
    client.subscribe({ serviceName, groupName: GROUP }, this.listener);
  }

  async receives(expected) {
    const others = new Set();
    for (const until = Date.now() + TIMEOUT_MS; Date.now() < until; await sleep(20)) {
      while (this.lists.length > 0) {
        const found = this.lists.shift();
        if (found === expected) return;
        others.add(found);
      }
    }
    assert.fail(`no notification for ${expected}, but ${[...others]}`);
  }
}

const nodes = process.argv.slice(2);
const servers = nodes.join(',');
const client = await connect(servers);
const other = await connect(nodes.at(-1));

await check('register, list, deregister', async () => {
  await client.registerInstance('plain', instance(1), GROUP);
  for (const node of nodes) await awaitValue('1=a', node, 'plain');
  assert.equal(await client.getServerStatus(), 'UP');
  await client.deregisterInstance('plain', instance(1), GROUP);
  await awaitValue('', nodes.at(-1), 'plain');
});
await check('a subscriber is notified of instance changes', async () => {
  const received = new RecordingListener(client, 'watched');
  await other.registerInstance('watched', instance(1), GROUP);
  await received.receives('1=a');
  await other.registerInstance('watched', instance(2), GROUP);
  await received.receives('1=a 2=a');
  await other.registerInstance('watched', instance(1, 'b'), GROUP);
  await received.receives('1=b 2=a');
  assert.equal(describe(await client.getAllInstances('watched', GROUP, 'DEFAULT')), '1=b 2=a');
  await other.deregisterInstance('watched', instance(1), GROUP);
  await received.receives('2=a');
});
await check('unsubscribe', async () => {
  const received = new RecordingListener(client, 'unheard');
  await other.registerInstance('unheard', instance(1), GROUP);
  await received.receives('1=a');
  client.unSubscribe({ serviceName: 'unheard', groupName: GROUP }, received.listener);
  await other.registerInstance('unheard', instance(1, 'b'), GROUP);
  await awaitValue('1=b', servers, 'unheard');
  await sleep(2000);
  assert.deepEqual(received.lists, []);
});
console.log('unsupported batch registration: not supported by this client');
await check('weights', async () => {
  await client.registerInstance('weights', instance(1, 'a', { weight: 2.5 }), GROUP);
  await awaitValue('1=a', servers, 'weights');
  assert.equal((await listed(servers, 'weights'))[0].weight, 2.5);
});
await check('disabled instances', async () => {
  await client.registerInstance('disabled', instance(1, 'a', { enabled: false }), GROUP);
  await client.registerInstance('enabled', instance(1), GROUP);
  await awaitValue('1=a', servers, 'enabled');
  assert.deepEqual(await listed(servers, 'disabled'), []);
  await client.registerInstance('disabled', instance(1, 'b'), GROUP);
  await awaitValue('1=b', servers, 'disabled');
});
await check('groups and namespaces are isolated', async () => {
  const namespaced = await connect(servers, 'space-1');
  await namespaced.registerInstance('apart', instance(1), GROUP);
  await client.registerInstance('apart', instance(2), GROUP);
  await client.registerInstance('apart', instance(3), 'another');
  await awaitValue('1=a', servers, 'apart', GROUP, 'space-1');
  await awaitValue('2=a', servers, 'apart');
  await awaitValue('3=a', servers, 'apart', 'another');
});
await check('a persistent instance survives its client', async () => {
  const persistent = instance(1, 'a', { ephemeral: false });
  const shortLived = await connect(servers);
  await shortLived.registerInstance('persistent', persistent, GROUP);
  await shortLived.close();
  await sleep(1000);
  assert.equal(describe(await listed(nodes.at(-1), 'persistent')), '1=a');
  await other.deregisterInstance('persistent', persistent, GROUP);
  await awaitValue('', servers, 'persistent');
});
await check('closing a client removes its instance', async () => {
  const soon = {
    'preserved.heart.beat.interval': '1000',
    'preserved.heart.beat.timeout': '3000',
    'preserved.ip.delete.timeout': '5000',
  };
  const shortLived = await connect(servers);
  await shortLived.registerInstance('brief', instance(1, 'a', { metadata: soon }), GROUP);
  await awaitValue('1=a', servers, 'brief');
  await shortLived.close();
  await awaitValue('', servers, 'brief');
});
const subscribers = [];
const expectedInstances = [];
await check('20 subscribers', async () => {
  for (let port = 100; port < 120; port += 1) {
    const one = await connect(servers);
    subscribers.push(new RecordingListener(one, 'lasting'));
    await one.registerInstance('lasting', instance(port), GROUP);
    expectedInstances.push(`${port}=a`);
  }
  for (const one of subscribers) await one.receives(expectedInstances.join(' '));
});
if (nodes.length > 1) {
  console.log('KILL');
  await new Promise((resolve) => process.stdin.once('data', resolve));
  await check('register with a node killed', async () => {
    await eventually(() => client.registerInstance('after', instance(1), GROUP));
    await awaitValue('1=a', nodes.at(-1), 'after');
  });
  await check('subscribers are notified with a node killed', async () => {
    await eventually(() => client.registerInstance('lasting', instance(200, 'b'), GROUP));
    for (const one of subscribers) await one.receives([...expectedInstances, '200=b'].join(' '));
  });
  await check('no instance is missed with a node killed', async () => {
    const received = subscribers.flatMap((one) => one.lists);
    assert.deepEqual(received.filter((list) => !list.startsWith(expectedInstances.join(' '))), []);
  });
}
console.log(failed === 0 ? 'all passed' : `${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
