import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import type { DualUplinkSite } from './dual-uplink.ts';
import { scratch } from './lab.ts';
import type { Teardown } from './process.ts';

const WAIT_MS = 120_000;
/** Sends numbered blocks at up to 16 Mbit/s on one connection, and prints a line for every ten that are echoed intact. */
const BULK_CLIENT = `
import itertools, socket, sys, time
s = socket.create_connection((sys.argv[1], 5000))
for n in itertools.count():
    block = n.to_bytes(4, 'big') * 10000
    s.sendall(block)
    assert s.recv(len(block), socket.MSG_WAITALL) == block
    if n % 10 == 0: print('block', flush=True)
    time.sleep(0.02)`;
const BULK_SERVER = `
import socket
l = socket.create_server(('', 5000)); print('ready', flush=True); s = l.accept()[0]
while True: s.sendall(s.recv(65536) or exit(1))`;

/** Runs MQTT and a bulk transfer between the site and the cloud, and a service at each end that can be deployed again. */
export async function startUplinkTraffic(t: Teardown, { lab }: DualUplinkSite) {
  await lab.createNetwork('app');
  const cloud = await lab.addEndpoint(t, 'cloud', 'app', { name: 'broker' });
  const shop = await lab.addEndpoint(t, 'shop', 'app', { name: 'till' });
  await until('the overlay works', WAIT_MS, async () => (await shop.netns.ping(cloud.address)) > 0);
  const dir = scratch(t);
  const config = join(dir, 'broker.conf');
  writeFileSync(config, 'listener 1883\nallow_anonymous true\n');
  const broker = cloud.netns.start(t, ['mosquitto', '-c', config]);
  const echo = cloud.netns.start(t, ['python3', '-c', BULK_SERVER]);
  await until(
    'the servers listen',
    WAIT_MS,
    () => broker.output().includes('running') && echo.output().includes('ready'),
  );
  const mqtt = (words: string) =>
    shop.netns.start(t, `${words} -h ${cloud.address} -t sales -q 1`.split(' '));
  const streams = [
    mqtt('mosquitto_sub'),
    shop.netns.start(t, ['python3', '-c', BULK_CLIENT, cloud.address]),
  ];
  mqtt('mosquitto_pub -m sold --repeat 90000 --repeat-delay 0.2');

  const untilFlowing = async () => {
    const count = () => streams.map((one) => one.output().match(/^(sold|block)$/gm)?.length ?? 0);
    const before = count();
    await until('MQTT and the transfer continue', WAIT_MS, () =>
      count().every((lines, i) => lines > (before[i] ?? 0) + 3),
    );
  };
  let version = 0;
  /** Replaces a task at each end, and waits until the other end is served by it. That needs control and records. */
  const deploy = async () => {
    version += 1;
    const ends = [
      ['shop', cloud],
      ['cloud', shop],
    ] as const;
    const deployed = ends.map(async ([node, client]) => {
      const Name = `on-${node}`;
      const reply = `while :; do echo v${version} | busybox nc -l -p 80; done`;
      const spec = {
        Name,
        TaskTemplate: {
          ContainerSpec: {
            Image: 'host',
            User: 'root',
            Args: ['sh', '-c', reply],
            StopSignal: 'SIGKILL',
          },
          Networks: [{ Target: 'app' }],
          Placement: { Constraints: [`node.hostname==${node}`] },
        },
      };
      if (version > 1) await lab.call('cloud', 'DELETE', `/services/${Name}`);
      const { ID } = (await lab.call('cloud', 'POST', '/services/create', spec)) as { ID: string };
      await until(`version ${version} serves on ${node}`, WAIT_MS, async () => {
        const found = await lab.call('cloud', 'GET', `/services/${ID}`);
        const [, vip] = /"Addr":"([\d.]+)/.exec(JSON.stringify(found)) ?? [];
        const read = `exec timeout 2 head -1 </dev/tcp/${vip}/80`;
        return (
          vip &&
          (await client.netns.run(['timeout', '3', 'bash', '-c', read])).stdout === `v${version}\n`
        );
      });
    });
    await Promise.all(deployed);
  };
  await untilFlowing();
  /** The bulk client never reconnects, so `untilFlowing` covers it. */
  const countMqttSessions = () => broker.output().match(/New client connected/g)?.length;
  return { untilFlowing, deploy, countMqttSessions };
}
