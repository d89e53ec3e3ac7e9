/** What a lab does to the machine around it. The machine is a set of namespaces that has never run Shoal. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import { must, start } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

/** /run is not a tmpfs here, so the lab has to mount one. */
const BOOT = `mkdir ~/run ~/project; mount --bind ~/run /run; mount -t tmpfs lib /var/lib
  path=$(realpath -m /etc/resolv.conf); mkdir -p "$(dirname "$path")"; [ -e "$path" ] || touch "$path"
  echo nameserver 127.0.0.53 >~/resolv.conf; mount --bind ~/resolv.conf "$path"
  ip link set lo up; ip netns add first; ip netns delete first
  sleep 3600 & echo ready; wait`;

const INVENTORY = `find /run /var/lib ~/project | sort; findmnt -Rrno TARGET /run
  for process in /proc/[0-9]*; do [ ! -e $process/exe ] || cat $process/comm; done; ip -br link`;

/** Serves HTTP on all addresses, and answers each DNS query for an IPv4 address with 192.0.2.1. */
const SERVERS = `
require('node:http').createServer((_, response) => response.end('outside')).listen(80);
const dns = require('node:dgram').createSocket('udp4', (query, { port, address }) => {
  const end = query.indexOf(0, 12) + 5;
  const isA = query[end - 3] === 1;
  const head = Buffer.from([query[0], query[1], 0x81, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0]);
  const record = Buffer.from(isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 192, 0, 2, 1] : []);
  dns.send([head, query.subarray(12, end), record], port, address);
}).bind(53, '127.0.0.53');`;

async function bootMachine(t: Test) {
  const home = scratch(t);
  const PATH = `${home}:${join(packageRoot(), 'bin')}:${process.env['PATH']}`;
  const env = { HOME: home, XDG_CONFIG_HOME: join(home, 'config'), PATH };
  const unshare = ['unshare', '--net', '--pid', '--mount-proc', '--kill-child'];
  const init = start(t, [...unshare, 'sh', '-ec', BOOT], { env });
  await until('the machine is up', { timeoutMs: 30_000, explain: init.output }, () =>
    init.output().includes('ready'),
  );
  const { pid } = init.child;
  const enter = [
    'nsenter',
    `--target=${pid}`,
    '--mount',
    '--net',
    `--pid=/proc/${pid}/ns/pid_for_children`,
  ];
  const sh = (script: string) =>
    must([...enter, 'sh', '-ec', `cd ~/project\n${script}`], { env, timeoutMs: 180_000 });
  return { home, sh };
}

t.test(
  'a lab hides no remembered swarm, and leaves nothing',
  { skip: skipUnless('lab') },
  async (t) => {
    const { home, sh } = await bootMachine(t);
    const swarms = [{ id: 's', managers: [{ nodeId: 'n', url: 'ssh://root@real' }] }];
    mkdirSync(join(home, 'config/shoal'), { recursive: true });
    writeFileSync(join(home, 'config/shoal/swarms.json'), JSON.stringify({ swarms }));
    writeFileSync(join(home, 'ssh'), '#!/bin/sh\necho ssh >~/called; exit 255\n', { mode: 0o755 });
    const callsSsh = async (before: string) =>
      (await sh(`: >~/called; ${before}; shoal service ls >&2 || true; cat ~/called`)) === 'ssh\n';

    const before = await sh(INVENTORY);
    await sh(`shoal lab up --nodes 2; eval "$(shoal lab env)"
    shoal service create -d --name crash --restart-delay 1s host false
    shoal service create --name hi -p 8080:8080 host shoal hello
    shoal fault add partition node2 --for 5m`);
    t.equal(await callsSsh('true'), true, 'beside a running lab');
    t.equal(await callsSsh('eval "$(shoal lab env)"'), false, 'in a connected shell');
    const down = 'eval "$(shoal lab env)"; cd /; shoal lab down';
    t.equal(await callsSsh(down), false, 'a connected shell does not fall back');
    t.equal(await sh(INVENTORY), before);
    t.equal(await callsSsh('true'), true, 'after the lab');
  },
);

t.test(
  'a lab reaches other networks only with --internet',
  { skip: skipUnless('lab', 'slirp4netns', 'nft', 'curl') },
  async (t) => {
    const { home, sh } = await bootMachine(t);
    writeFileSync(join(home, 'servers.cjs'), SERVERS);
    await sh('ip address add 192.0.2.1/32 dev lo; node ~/servers.cjs >/dev/null 2>&1 &');
    const get = (prefix: string, host: string) =>
      sh(`eval "$(shoal lab env)" || true; ${prefix} curl -sm10 ${host} || printf failed`);
    await until(
      'the servers respond',
      30_000,
      async () => (await get('', 'api.example.test')) === 'outside',
    );
    const before = await sh(INVENTORY);

    await sh(`shoal lab up --nodes 1; eval "$(shoal lab env)"; shoal network create mesh
    shoal service create --name app --network mesh host sleep 600`);
    const [inTask, onNode] = ['shoal service exec app', 'shoal lab exec node1 --'];
    for (const place of [inTask, onNode]) t.equal(await get(place, '192.0.2.1'), 'failed', place);

    await sh('shoal lab up --internet');
    for (const place of [inTask, onNode])
      t.equal(await get(place, 'api.example.test'), 'outside', place);
    t.equal(await get(onNode, '10.214.11.2'), 'failed', "the machine's loopback stays closed");
    await sh('shoal lab down');
    t.equal(await sh(INVENTORY), before);
  },
);
