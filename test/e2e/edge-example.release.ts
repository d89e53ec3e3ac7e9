/**
 * Deploys examples/edge unchanged, and reads its collectors' output through failures.
 *
 *   cloud ── backbone ─┬─ NAT ── plant1, plant2, broker, meter
 *                      └─ NAT ── depot1, broker, meter
 *
 * The backbone has decoys at the devices' addresses, which answer any traffic that leaks through the cloud's uplink.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { TestEngine } from '../support/engine.ts';
import { importImage } from '../support/image.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { driver, scratch, shoalArgv } from './support/lab.ts';
import { start } from './support/process.ts';
import { Topology } from './support/topology.ts';

const SITES = {
  plant: { nodes: ['plant1', 'plant2'], nat: 'port-restricted' },
  depot: { nodes: ['depot1'], nat: 'symmetric' },
} as const;
const [BROKER, METER] = ['192.168.1.10', '192.168.1.20'];
const PROTOCOLS = ['http', 'mqtt'];
const WAIT_MS = 120_000;
/** Longer than the MQTT keepalive, and than any burst of delayed messages. */
const STEADY_MS = 7000;

interface Reading {
  readonly atMs: number;
  readonly protocol: string;
  /** The site of the device that has replied. */
  readonly origin: string;
}

/** Starts a broker with a sensor, and a meter. @returns The source addresses of their clients, oldest first. */
async function startDevices(t: Test, lab: Topology, host: string, origin: string) {
  const clients = { http: [] as string[], mqtt: [] as string[] };
  const dir = scratch(t);
  writeFileSync(join(dir, 'index.html'), origin);
  const httpd = ['busybox', 'httpd', '-fvv', '-p', `${METER}:80`, '-h', dir];
  createInterface({ input: start(t, lab.argvOn(host, httpd)).child.stderr! }).on('line', (line) => {
    if (line.includes(' url:')) clients.http.push(line.replace(/:.*/, ''));
  });
  const config = join(dir, 'mosquitto.conf');
  writeFileSync(config, `listener 1883 ${BROKER}\nallow_anonymous true\n`);
  const broker = start(t, lab.argvOn(host, ['mosquitto', '-c', config]));
  createInterface({ input: broker.child.stderr! }).on('line', (line) => {
    const [, address = BROKER] = /New client connected from ([\d.]+)/.exec(line) ?? [];
    if (address !== BROKER) clients.mqtt.push(address);
  });
  await until('the broker listens', WAIT_MS, () => broker.output().includes('running'));
  const publish = `mosquitto_pub -A ${BROKER} -h ${BROKER} -t sensors/site -m ${origin} --repeat 9000 --repeat-delay 0.2`;
  start(t, lab.argvOn(host, publish.split(' ')));
  return clients;
}

/** Follows the engine's log, which needs no agent, and ends if the task is replaced. */
function followCollector(t: Test, engine: TestEngine, site: string): readonly Reading[] {
  const id = engine.docker('ps', '-qf', `label=com.docker.swarm.service.name=edge_${site}`);
  const { child } = start(t, ['docker', '-H', `unix://${engine.socket}`, 'logs', '-ft', id]);
  const readings: Reading[] = [];
  createInterface({ input: child.stdout! }).on('line', (line) => {
    const [time = '', protocol = '', ...rest] = line.split(' ');
    readings.push({ atMs: Date.parse(time), protocol, origin: rest.at(-1) ?? '' });
  });
  return readings;
}

async function deployExample(t: Test) {
  const lab = await Topology.build(t, { nodes: ['cloud'], sites: SITES });
  const engine = new TestEngine({ netns: lab.netnsPathOf('cloud') });
  t.teardown(() => engine.remove());
  await engine.start();
  importImage([engine.socket], 'eclipse-mosquitto:2.0', { programs: ['mosquitto_sub'] });
  const startAgent = (node: string) => {
    const extraFlags = node === 'cloud' ? ['--engine-socket', engine.socket] : [];
    return lab.lab.startAgent(node, { driver, extraFlags });
  };
  const shoal = (...args: string[]) => lab.on('cloud', ...shoalArgv, ...args);
  await Promise.all(lab.lab.nodes.map(({ name }) => startAgent(name)));
  await lab.init();
  await lab.ip('backbone', ...[BROKER, METER].map((one) => `address add ${one}/32 dev lan`));
  const decoy = await startDevices(t, lab, 'backbone', 'decoy');
  const addSite = async (name: keyof typeof SITES) => {
    for (const node of SITES[name].nodes) {
      await lab.join(node);
      await shoal('node', 'update', '--label-add', `site=${name}`, node);
    }
    await lab.addDevice(name, `${name}-devices`, [BROKER, METER]);
    return { name, clients: await startDevices(t, lab, `${name}-devices`, name) };
  };
  const sites = await Promise.all([addSite('plant'), addSite('depot')]);
  const file = join(packageRoot(), 'examples/edge/compose.yml');
  await shoal('stack', 'deploy', '--wait', '--resolve-image', 'never', '-c', file, 'edge');
  return {
    lab,
    decoy,
    startAgent,
    sites: sites.map((site) => ({ ...site, readings: followCollector(t, engine, site.name) })),
  };
}

const skip = skipUnless('engine', 'nft', 'mosquitto', 'mosquitto_pub', 'mosquitto_sub');

t.test('the edge example reads both sites', { skip, timeout: 900_000 }, async (t) => {
  const { lab, decoy, startAgent, sites } = await deployExample(t);
  const [plant, depot] = [sites[0]!.clients, sites[1]!.clients];
  const streams = sites.flatMap(({ name, readings }) =>
    PROTOCOLS.map((protocol) => ({
      name: `${name} ${protocol}`,
      times: () => readings.flatMap((one) => (one.protocol === protocol ? one.atMs : [])),
    })),
  );
  const untilReading = async (event: string) => {
    const afterMs = Date.now() + STEADY_MS;
    for (const { name, times } of streams)
      await until(`${name} after ${event}`, WAIT_MS, () => times().some((ms) => ms > afterMs));
  };
  /** Waits until all streams have resumed after an event, and reports each one's longest gap. */
  const survives = async (event: string, cause: () => Promise<unknown>) => {
    const startMs = Date.now();
    await cause();
    await untilReading(event);
    const gaps = streams.map(({ name, times }) => {
      const gapsMs = times().map((ms, i, all) => (ms > startMs ? ms - (all[i - 1] ?? ms) : 0));
      return `${name} ${(Math.max(...gapsMs) / 1000).toFixed(1)} s`;
    });
    t.comment(`longest gaps after ${event}: ${gaps.join(', ')}`);
  };
  const findGateway = () =>
    SITES.plant.nodes.find((one) => lab.address(one) === plant.http.at(-1))!;
  const countSessions = () => [plant.mqtt.length, depot.mqtt.length];
  await untilReading('the deployment');

  const sessions = countSessions();
  for (const nodes of [[findGateway(), 'depot1'], ['cloud']])
    await survives(`an agent crash on ${nodes.join(' and ')}`, async () => {
      await Promise.all(nodes.map((node) => lab.lab.stopAgent(node, 'SIGKILL')));
      await untilReading('the crash');
      await Promise.all(nodes.map(startAgent));
    });
  t.strictSame(countSessions(), sessions, 'MQTT connections survive agent restarts');

  await survives('new public addresses', async () => {
    await lab.changePublicAddress('plant', '203.0.113.201');
    await lab.changePublicAddress('depot', '203.0.113.202');
  });
  await untilReading('the clients have reconnected');

  const [failed, depotSessions] = [findGateway(), depot.mqtt.length];
  await survives('a gateway failure', () => lab.ip('plant', `link set p-${failed} nomaster`));
  t.not(findGateway(), failed, 'HTTP uses the standby');
  t.equal(plant.mqtt.at(-1), lab.address(findGateway()), 'so does MQTT');
  t.equal(depot.mqtt.length, depotSessions, 'the other site keeps its connection');

  for (const { name, readings } of sites)
    t.strictSame([...new Set(readings.map(({ origin }) => origin))], [name], `only ${name}`);
  t.strictSame(decoy, { http: [], mqtt: [] }, 'nothing has leaked');
  const leaked = await lab.on('cloud', 'busybox', 'wget', '-Y', 'off', '-qO-', `http://${METER}/`);
  t.equal(leaked, 'decoy', 'a leak would have reached the decoy');
});
