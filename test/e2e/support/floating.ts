import { readFileSync } from 'node:fs';
import type { AddressOverview, Overview } from '../../../src/health/problems/index.ts';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';
import type { Netns } from './netns.ts';
import { EVENT_TIMEOUT_MS, must, type Teardown } from './process.ts';

/** Sends its name for each line or datagram, and closes when the client does. */
const SERVER = `const name = process.argv[1] + '\\n';
require('net').createServer((socket) => socket.on('error', () => {}).on('data', () => socket.write(name))).listen(80, '::');
const udp = require('dgram').createSocket('udp4').on('message', (_, { port, address }) => udp.send(name, port, address));
udp.bind(80)`;

/** Asks on new connections all the time, and on one lasting connection, until its input ends or a minute has passed. */
const CLIENT = `const net = require('net');
const [host, port] = process.argv.slice(1);
const result = { answered: 0, failures: [], lasting: 'open', lastingAnswers: 0 };
let isEnding = false;
const ask = () => new Promise((resolve) => {
  const socket = net.connect(port, host, () => setTimeout(() => socket.write('?'), 20));
  socket.setTimeout(10000, () => socket.destroy(new Error('timeout')));
  socket.on('data', () => { result.answered += 1; socket.end(); });
  socket.on('error', (error) => result.failures.push(error.code ?? error.message)).on('close', resolve);
});
const loops = [1, 2, 3, 4].map(async () => { while (!isEnding) await ask(); });
const lasting = net.connect(port, host).on('error', (error) => { result.lasting = error.code; });
lasting.once('data', () => console.log('ready')).write('?');
const end = async () => {
  isEnding = true;
  await Promise.all(loops);
  const finish = () => { console.log(JSON.stringify(result)); process.exit(); };
  if (lasting.destroyed) finish();
  lasting.on('data', () => { result.lastingAnswers += 1; finish(); }).on('close', finish).write('?');
  setTimeout(finish, 10000);
};
process.once('SIGTERM', end);
setTimeout(end, 60000)`;

/** Returns docker's arguments for a service whose tasks answer with its name on port 7000. */
export function echoService(
  name: string,
  addresses: string | undefined,
  ...more: readonly string[]
): string[] {
  return [
    ...['service', 'create', '--detach', '--name', name],
    ...(addresses === undefined ? [] : ['--label', `shoal.address=${addresses}`]),
    ...['--stop-grace-period', '1s', '--publish', '7000:80', '--publish', '7000:80/udp', ...more],
    ...['--user=root', 'host', process.execPath, '-e', SERVER, name],
  ];
}

/** @returns The answer of port 7000, or an empty string. */
export async function askEcho(
  client: Netns,
  address: string,
  protocol = 'tcp',
  timeoutSeconds = 1,
): Promise<string> {
  const script = 'exec 3<>/dev/$0/$1/7000 && echo >&3 && head -n 1 <&3';
  const argv = ['timeout', String(timeoutSeconds), 'bash', '-c', script, protocol, address];
  return (await client.run(argv)).stdout.trim();
}

export const untilAnswer = (client: Netns, address: string, name: string, protocol = 'tcp') =>
  until(
    `${name} answers at ${address}`,
    EVENT_TIMEOUT_MS,
    async () => (await askEcho(client, address, protocol)) === name,
  );

/** @returns A function that ends the load, and says what the client has seen. */
export async function startLoad(t: Teardown, client: Netns, address: string) {
  const running = client.start(t, [process.execPath, '-e', CLIENT, address, '7000']);
  await until('the client is connected', EVENT_TIMEOUT_MS, () =>
    running.output().includes('ready'),
  );
  return async (): Promise<{ answered: number; failures: string[]; lastingAnswers: number }> => {
    running.child.kill('SIGTERM');
    return JSON.parse((await running.finished).stdout.replace('ready', ''));
  };
}

export const inNode = (lab: TestLab, node: string, ...command: readonly string[]) =>
  must(lab.lab.commandIn(node, command));

/** Asks the kernels which nodes have the address on this link. */
export async function findHolders(
  lab: TestLab,
  address: string,
  link = 'eth0',
  nodes = lab.lab.nodes.map(({ name }) => name),
): Promise<string[]> {
  const found = nodes.map(async (name) =>
    (await inNode(lab, name, 'ip', '-o', 'address', 'show', 'dev', link, 'to', address))
      ? name
      : [],
  );
  return (await Promise.all(found)).flat();
}

/** Waits until exactly one node has the address, and it is not `former`. */
export const untilHolder = (lab: TestLab, address: string, former?: string) =>
  until(`one node holds ${address}`, EVENT_TIMEOUT_MS, async () => {
    const [holder, second] = await findHolders(lab, address);
    return second === undefined && holder !== former && holder;
  });

export const readOverview = async (lab: TestLab) =>
  (await lab.call('node1', 'GET', '/shoal/v1/overview')) as Overview;

export const describeAddress = async (lab: TestLab, address: string) =>
  (await readOverview(lab)).addresses?.find((one) => one.address === address) as AddressOverview;

/** Returns the pids of a node's data process and of its standby, which comes first. */
export async function findDataProcesses(lab: TestLab, node: string): Promise<number[]> {
  const { netns, dataDir } = lab.lab.node(node);
  const pids = (await must(['ip', 'netns', 'pids', netns])).split('\n').filter(Boolean);
  const named = pids.flatMap((pid) => {
    try {
      const line = readFileSync(`/proc/${pid}/cmdline`, 'utf8');
      const isOwn = line.includes('shoal-proxy.js') && line.includes(dataDir);
      return isOwn ? { pid: Number(pid), isStandby: line.includes('shoal-standby') } : [];
    } catch {
      return [];
    }
  });
  return named.sort((a, b) => Number(b.isStandby) - Number(a.isStandby)).map(({ pid }) => pid);
}
