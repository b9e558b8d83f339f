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
const SOON = 45_000;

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
  const made = new nacos.NacosNamingClient({ logger: silent, serverList, namespace, ...user });
  // The client reports an unreachable node here, then tries the next one.
  made.on('error', () => {});
  made._hostReactor.on('error', () => {});
  await made.ready();
  return made;
}

function instance(port, version = 'a', more = {}) {
  return { ip: '10.0.0.1', port, ...more, metadata: { version, ...more.metadata } };
}

const shown = (hosts) => hosts.map((host) => `${host.port}=${host.metadata.version}`).sort().join(' ');

/** Queries the server through a new client, which has no cached list. */
async function listed(servers, service, group = GROUP, namespace = 'public') {
  const asking = await connect(servers, namespace);
  const hosts = await asking.getAllInstances(service, group, '', false);
  await asking.close();
  return hosts ?? [];
}

async function becomes(expected, ...asked) {
  let found;
  for (const until = Date.now() + SOON; Date.now() < until; await sleep(50)) {
    found = shown(await listed(...asked));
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

class Heard {
  lists = [];

  constructor(client, serviceName) {
    this.listener = (hosts) => this.lists.push(shown(hosts));
    client.subscribe({ serviceName, groupName: GROUP }, this.listener);
  }

  async hears(expected) {
    const others = new Set();
    for (const until = Date.now() + SOON; Date.now() < until; await sleep(20)) {
      while (this.lists.length > 0) {
        const found = this.lists.shift();
        if (found === expected) return;
        others.add(found);
      }
    }
    assert.fail(`not heard: ${expected}, but ${[...others]}`);
  }
}

const nodes = process.argv.slice(2);
const servers = nodes.join(',');
const client = await connect(servers);
const other = await connect(nodes.at(-1));

await check('register, list, deregister', async () => {
  await client.registerInstance('plain', instance(1), GROUP);
  for (const node of nodes) await becomes('1=a', node, 'plain');
  assert.equal(await client.getServerStatus(), 'UP');
  await client.deregisterInstance('plain', instance(1), GROUP);
  await becomes('', nodes.at(-1), 'plain');
});
await check('a subscriber hears of an instance added, changed, removed', async () => {
  const heard = new Heard(client, 'heard');
  await other.registerInstance('heard', instance(1), GROUP);
  await heard.hears('1=a');
  await other.registerInstance('heard', instance(2), GROUP);
  await heard.hears('1=a 2=a');
  await other.registerInstance('heard', instance(1, 'b'), GROUP);
  await heard.hears('1=b 2=a');
  assert.equal(shown(await client.getAllInstances('heard', GROUP, 'DEFAULT')), '1=b 2=a');
  await other.deregisterInstance('heard', instance(1), GROUP);
  await heard.hears('2=a');
});
await check('unsubscribe', async () => {
  const heard = new Heard(client, 'unheard');
  await other.registerInstance('unheard', instance(1), GROUP);
  await heard.hears('1=a');
  client.unSubscribe({ serviceName: 'unheard', groupName: GROUP }, heard.listener);
  await other.registerInstance('unheard', instance(1, 'b'), GROUP);
  await becomes('1=b', servers, 'unheard');
  await sleep(2000);
  assert.deepEqual(heard.lists, []);
});
console.log('lacks batch registration: not supported by this client');
await check('weights', async () => {
  await client.registerInstance('weights', instance(1, 'a', { weight: 2.5 }), GROUP);
  await becomes('1=a', servers, 'weights');
  assert.equal((await listed(servers, 'weights'))[0].weight, 2.5);
});
await check('disabled instances', async () => {
  await client.registerInstance('disabled', instance(1, 'a', { enabled: false }), GROUP);
  await client.registerInstance('enabled', instance(1), GROUP);
  await becomes('1=a', servers, 'enabled');
  assert.deepEqual(await listed(servers, 'disabled'), []);
  await client.registerInstance('disabled', instance(1, 'b'), GROUP);
  await becomes('1=b', servers, 'disabled');
});
await check('groups and namespaces are apart', async () => {
  const inside = await connect(servers, 'space-1');
  await inside.registerInstance('apart', instance(1), GROUP);
  await client.registerInstance('apart', instance(2), GROUP);
  await client.registerInstance('apart', instance(3), 'another');
  await becomes('1=a', servers, 'apart', GROUP, 'space-1');
  await becomes('2=a', servers, 'apart');
  await becomes('3=a', servers, 'apart', 'another');
});
await check('a persistent instance survives its client', async () => {
  const persistent = instance(1, 'a', { ephemeral: false });
  const brief = await connect(servers);
  await brief.registerInstance('persistent', persistent, GROUP);
  await brief.close();
  await sleep(1000);
  assert.equal(shown(await listed(nodes.at(-1), 'persistent')), '1=a');
  await other.deregisterInstance('persistent', persistent, GROUP);
  await becomes('', servers, 'persistent');
});
await check('the end of a client removes its instance', async () => {
  const soon = {
    'preserved.heart.beat.interval': '1000',
    'preserved.heart.beat.timeout': '3000',
    'preserved.ip.delete.timeout': '5000',
  };
  const brief = await connect(servers);
  await brief.registerInstance('brief', instance(1, 'a', { metadata: soon }), GROUP);
  await becomes('1=a', servers, 'brief');
  await brief.close();
  await becomes('', servers, 'brief');
});
const subscribers = [];
const whole = [];
await check('20 subscribers', async () => {
  for (let port = 100; port < 120; port += 1) {
    const one = await connect(servers);
    subscribers.push(new Heard(one, 'lasting'));
    await one.registerInstance('lasting', instance(port), GROUP);
    whole.push(`${port}=a`);
  }
  for (const one of subscribers) await one.hears(whole.join(' '));
});
if (nodes.length > 1) {
  console.log('KILL');
  await new Promise((resolve) => process.stdin.once('data', resolve));
  await check('register with a node killed', async () => {
    await eventually(() => client.registerInstance('after', instance(1), GROUP));
    await becomes('1=a', nodes.at(-1), 'after');
  });
  await check('subscribers hear with a node killed', async () => {
    await eventually(() => client.registerInstance('lasting', instance(200, 'b'), GROUP));
    for (const one of subscribers) await one.hears([...whole, '200=b'].join(' '));
  });
  await check('no instance is missed with a node killed', async () => {
    const heard = subscribers.flatMap((one) => one.lists);
    assert.deepEqual(heard.filter((list) => !list.startsWith(whole.join(' '))), []);
  });
}
console.log(failed === 0 ? 'all passed' : `${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
