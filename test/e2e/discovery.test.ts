import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { commandLineOf, listPids } from '../../src/base/io/processes.ts';
import { netnsPathOf, netnsPathOfPid } from '../../src/dataplane/io/netns.ts';
import { importImage, TEST_IMAGE } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { type Peer, peerArgv } from './support/discovery-peer.ts';
import { scratch, shared, shoalArgv, TestLab } from './support/lab.ts';
import { must, start } from './support/process.ts';

/** Programs that name no interface find each other on an overlay, and still reach the host. */

const AVAHI = join(TOOLS_CACHE, 'avahi/bin/avahi-daemon');
const skip = skipUnless('engine', 'nft', 'python3', 'unshare', AVAHI);
const options = { skip, timeout: 600_000 };
const WAIT = { timeoutMs: 60_000, pollMs: 200 };
const BROADCAST = '255.255.255.255';
const GROUPS4 = ['239.255.255.250', '224.0.0.251', BROADCAST];
const GROUPS = [...GROUPS4, 'ff02::fb', 'ff05::c'];

const sharedLab = shared(async () => {
  const lab = await TestLab.up(t, { nodes: 2, engine: 'docker', machineEngine: 'none' });
  await lab.createNetwork('lan', { EnableIPv6: true });
  await lab.createNetwork('closed', { EnableIPv6: true, Internal: true });
  await lab.createNetwork('other');
  return lab;
});

/** Starts a host task. */
async function startTask(name: string, node: string, ...flags: string[]): Promise<Peer> {
  const lab = await sharedLab();
  const marker = `${name}-of-${process.pid}`;
  const service = ['--name', name, '--constraint', `node.hostname==${node}`, ...flags];
  const program = ['bash', '-c', 'exec -a "$0" sleep 1000', marker];
  await lab.on(
    'node1',
    ...shoalArgv,
    'service',
    'create',
    ...service,
    '--user=root',
    'host',
    ...program,
  );
  const find = () => listPids().find((pid) => commandLineOf(pid)[0] === marker);
  return { netns: netnsPathOfPid(await until(`${name} runs`, WAIT, find)) };
}

const tasksOnLan = shared(() =>
  Promise.all([
    startTask('a', 'node1', '--network', 'lan'),
    startTask('b', 'node2', '--network', 'lan', '--publish', '8080:80'),
  ]),
);

let lastPort = 20_000;

/** Searches until the reply of each responder has arrived. */
async function discover(t: Test, group: string, searcher: Peer, responders: Peer[], bytes = 20) {
  const topic = { group, port: ++lastPort, bytes };
  const names = responders.map((_, index) => `responder${index}`);
  const peers = responders.map((peer, i) => start(t, peerArgv(peer, `${names[i]}`, topic)));
  const search = start(t, peerArgv(searcher, 'search', topic));
  const listMissing = () => names.filter((name) => !search.output().includes(name));
  await until('all reply', WAIT, () => listMissing().length === 0).catch(() => {});
  t.strictSame(listMissing(), [], `${group}, ${bytes} bytes`);
  await Promise.all([search, ...peers].map((one) => one.stop()));
}

async function addressIn({ netns }: Peer, link: string, family = '-4'): Promise<string> {
  const show = ['ip', family, '-j', 'address', 'show', link, 'scope', 'global'];
  const [{ addr_info: all }] = JSON.parse(await must(['nsenter', `--net=${netns}`, ...show]));
  return all.find((one: { local?: string }) => one.local).local;
}

const findHost = async (node: string): Promise<Peer> => ({
  netns: netnsPathOf((await sharedLab()).lab.node(node).netns),
  link: 'shoal-out',
});

t.test('tasks find each other, themselves and the host', options, async (t) => {
  const [a, b] = await tasksOnLan();
  for (const group of GROUPS) {
    await discover(t, group, a, [a, b, await findHost('node1')]);
    await discover(t, group, b, [a, await findHost('node2')], 4000);
  }
});

t.test("a task hears the host's multicasts, which stay off the overlay", options, async (t) => {
  const [a, b] = await tasksOnLan();
  for (const group of GROUPS.filter((one) => one !== BROADCAST)) {
    const topic = { group, port: ++lastPort, bytes: 20 };
    const near = start(t, peerArgv(a, 'near', topic));
    const far = start(t, peerArgv(b, 'far', topic));
    await until('the far task listens', WAIT, () => far.output().includes('listening'));
    const search = start(t, peerArgv(await findHost('node1'), 'search', topic));
    await until(`the task hears ${group}`, WAIT, () => /(heard\n){5}/.test(near.output()));
    await until(`the task replies on ${group}`, WAIT, () => search.output().includes('near'));
    t.notMatch(far.output(), 'heard', group);
    await Promise.all([near, far, search].map((one) => one.stop()));
  }
});

t.test('tasks on an internal network find each other', options, async (t) => {
  const [a, b] = await Promise.all([
    startTask('closed-a', 'node1', '--network', 'closed'),
    startTask('closed-b', 'node2', '--network', 'closed'),
  ]);
  for (const group of GROUPS) await discover(t, group, a, [b]);
});

t.test(
  "a container's first overlay has its multicast, unless a bridge does",
  options,
  async (t) => {
    const lab = await sharedLab();
    const docker = (...args: string[]) => lab.dockerMust('node1', ...args);
    const [, onLan] = await tasksOnLan();
    const onOther = await startTask('c', 'node2', '--network', 'other');
    const host = await findHost('node1');
    importImage([lab.lab.engine('node1').socket], TEST_IMAGE, {});
    await docker('run', '-d', '--name', 'box', '--network', 'lan', TEST_IMAGE, 'sleep', '1000');
    const pid = Number(await docker('inspect', '-f', '{{.State.Pid}}', 'box'));
    const box = { netns: netnsPathOfPid(pid) };
    const findsHostAnd = async (peer: Peer, groups: readonly string[]) => {
      for (const group of groups) await discover(t, group, box, [peer, host]);
    };
    const route = () => must(['nsenter', `--net=${box.netns}`, 'ip', 'route', 'get', '239.1.1.1']);
    await findsHostAnd(onLan, GROUPS);
    await docker('network', 'connect', 'other', 'box');
    await findsHostAnd(onLan, GROUPS);
    await docker('network', 'disconnect', 'lan', 'box');
    await findsHostAnd(onOther, GROUPS4);
    await docker('network', 'connect', 'lan', 'box');
    await findsHostAnd(onOther, GROUPS4);
    await discover(t, 'ff05::c', box, [onLan]);
    await docker('network', 'create', '--subnet', '172.29.0.0/24', 'local');
    await docker('network', 'connect', 'local', 'box');
    t.match(await route(), /src 172\.29\.0\./, "the engine's bridge takes over");
    await docker('network', 'disconnect', 'local', 'box');
    t.match(await route(), /src 10\./, 'and gives it back');
  },
);

/** Runs Avahi with its defaults, but without D-Bus. @returns A function that resolves a name, as nss-mdns does. */
function startAvahi(t: Test, { netns }: Peer, name: string) {
  const folder = scratch(t);
  const user = 'avahi:x:64991:64991::/:/bin/false\n';
  writeFileSync(join(folder, 'passwd'), user + readFileSync('/etc/passwd', 'utf8'));
  writeFileSync(join(folder, 'group'), 'avahi:x:64991:\n');
  writeFileSync(join(folder, 'config'), `[server]\nhost-name=${name}\nenable-dbus=no\n`);
  const script = `mkdir run; for file in passwd group; do mount --bind $file /etc/$file; done
    mount --bind run /run; exec ${AVAHI} -f "$PWD/config" --no-drop-root --no-chroot --no-rlimits`;
  const enter = ['nsenter', `--net=${netns}`, 'unshare', '--mount', `--wd=${folder}`];
  start(t, [...enter, 'sh', '-ec', script]);
  return (peer: string, family: 4 | 6) =>
    until(`${name} resolves ${peer}`, WAIT, async () => {
      const socket = connect(join(folder, 'run/avahi-daemon/socket'));
      socket.write(`RESOLVE-HOSTNAME-IPV${family} ${peer}.local\n`);
      const [line] = await once(socket, 'data').catch(() => ['']);
      socket.destroy();
      return /^\+ .* (\S+)\n/.exec(`${line}`)?.[1];
    });
}

t.test('Avahi gives each peer the address that it can reach', options, async (t) => {
  const [a, b] = await tasksOnLan();
  const onHost = startAvahi(t, await findHost('node1'), 'server');
  const [inA, inB] = [startAvahi(t, a, 'till'), startAvahi(t, b, 'printer')];
  // The ingress network has eth0 in a task with a published port.
  t.equal(await inA('printer', 4), await addressIn(b, 'eth1'));
  t.equal(await inA('printer', 6), await addressIn(b, 'eth1', '-6'));
  t.equal(await inB('till', 4), await addressIn(a, 'eth0'));
  t.equal(await inB('till', 6), await addressIn(a, 'eth0', '-6'));
  t.equal(await onHost('till', 4), await addressIn(a, 'out0'), 'the host gets the egress address');
});
