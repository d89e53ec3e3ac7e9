/** The truth table of routes: sources, destinations, policies, protocols and address families. */
import type { Test } from 'tap';
import { connectIn, datagramsIn } from './flow-clients.ts';
import { hostOf } from './lab.ts';
import { must } from './process.ts';
import {
  ask,
  DEVICE,
  FAMILIES,
  type Family,
  LANS,
  lanAddress,
  type RouteLab,
  serve,
  untilReply,
} from './route-lab.ts';

const FLOATING = 100;
const SILENCE = { timeoutMs: 500 };
const reach = (rules: string, more = {}) => ({ Labels: { 'shoal.reach': rules, ...more } });

export async function checkTruthTable(t: Test, routes: RouteLab): Promise<void> {
  const { lab, own, underlay, addNetwork, addTask } = routes;
  const via = (node: string) => LANS.map((prefix) => `${prefix} via ${node}`);
  // The default policy must let neither the gateway nor its replies be denied.
  await addNetwork('a', via('node2'), { 'shoal.policy': 'enforce' });
  await addNetwork('b', via('node1'));
  await addNetwork('lost', via('role=nobody'));
  await addNetwork('plain', []);
  await addNetwork('exit', [
    `0.0.0.0/0 via node2 from ${underlay(4, FLOATING)}`,
    `::/0 via node2 from ${underlay(6, FLOATING)}`,
    ...via('node1'),
  ]);
  const attached = await lab.addEndpoint(t, 'node1', 'a', { name: 'attached' });

  // Each source's results for: the device's port 80, its port 81, the undeclared subnet, and the partner.
  type Expected = (family: Family) => string;
  const a =
    (subnet = 1): Expected =>
    (family) =>
      `a ${lanAddress(family, 2, subnet)}`;
  const b =
    (subnet = 1): Expected =>
    (family) =>
      `b ${lanAddress(family, 1, subnet)}`;
  const from =
    (node: string): Expected =>
    (family) =>
      `partner ${own(family, node)}`;
  const fixed: Expected = (family) => `partner ${underlay(family, FLOATING)}`;
  const no: Expected = () => 'rejected';
  const port80 = LANS.flatMap((lan) =>
    ['tcp', 'udp'].map((protocol) => `${lan.includes(':') ? `[${lan}]` : lan}:80/${protocol}`),
  ).join();
  const partners = `${underlay(4, 200)},[${underlay(6, 200)}]`;
  const audit = { 'shoal.policy': 'audit' };
  const sources: Record<string, [string | Promise<string>, ...(Expected | undefined)[]]> = {
    'remote task': [addTask('remote', 'a'), a(), a(), b(2), from('node1')],
    'task on the gateway': [addTask('local', 'a', 'node2'), a(), a(), a(2), from('node2')],
    'attachment without egress': [attached.netns.path, a(), a(), no, no],
    'other site': [addTask('other', 'b', 'node2'), b(), b(), a(2), from('node2')],
    'no route': [addTask('plain', 'plain'), b(), b(), b(2), from('node1')],
    'no gateway': [addTask('lost', 'lost'), no, no, b(2), from('node1')],
    'reach one port': [addTask('port', 'a', 'node1', reach(port80)), a(), no, no, no],
    'reach internet': [addTask('internet', 'a', 'node1', reach('internet')), no, no, no, no],
    audited: [
      addTask('audited', 'a', 'node1', reach('none', audit)),
      a(),
      a(),
      b(2),
      from('node1'),
    ],
    // Site a has no route back to the floating address.
    'default route': [addTask('exit', 'exit'), b(), b(), undefined, fixed],
    'reach the partner': [addTask('narrow', 'exit', 'node1', reach(partners)), no, no, no, fixed],
  };
  const netnsOf = async (source: string) => sources[source]![0];
  await Promise.all(Object.keys(sources).map(netnsOf));
  for (const family of FAMILIES) {
    await untilReply(await netnsOf('reach the partner'), underlay(family, 200), fixed(family));
    for (const source of ['reach one port', 'task on the gateway', 'other site', 'default route'])
      await untilReply(
        await netnsOf(source),
        lanAddress(family, DEVICE),
        sources[source]![1]!(family),
      );
  }

  const [found, wanted]: Record<string, string>[] = [{}, {}];
  const rows = Object.entries(sources).map(async ([source, [netns, ...results]]) => {
    for (const family of FAMILIES)
      for (const protocol of ['tcp', 'udp']) {
        const device = lanAddress(family, DEVICE);
        const hosts = [device, device, lanAddress(family, DEVICE, 2), underlay(family, 200)];
        for (const [column, host] of hosts.entries()) {
          const [expected, port] = [results[column], column === 1 ? 81 : 80];
          if (expected === undefined) continue;
          const cell = `${source} to ${host} ${port}/${protocol}`;
          wanted![cell] = expected(family);
          found![cell] = await ask(await netns, host, { port, protocol });
        }
      }
  });
  await Promise.all(rows);
  t.strictSame(found, wanted, `${Object.keys(wanted!).length} flows`);

  const client = await lab.addEndpoint(t, 'node2', 'b', { name: 'client' });
  const overlay = client.attached.addresses.map(hostOf);
  serve(t, client.netns.path, 'client', overlay);
  for (const [index, family] of FAMILIES.entries()) {
    const device = lanAddress(family, DEVICE);
    const stream = await connectIn(t, attached.netns.path, device, 80);
    t.ok(await stream.echoes(Buffer.alloc(1 << 20, 'x')), `IPv${family}: bulk data`);
    const { ask: send } = await datagramsIn(t, attached.netns.path, device);
    t.equal((await send(device, 80, Buffer.alloc(1300))).rest.length, 1300, 'a full datagram');
    t.equal(await attached.netns.ping(device, { timeoutMs: 10_000 }), 1, 'ping');

    const undeclared = lanAddress(family, DEVICE, 2);
    const [{ gateway }] = JSON.parse(await client.netns.must(['ip', '-j', 'route', 'get', device]));
    await client.netns.must(['ip', 'route', 'add', undeclared, 'via', gateway]);
    t.equal(await ask(client.netns.path, undeclared, SILENCE), 'silent', 'only declared prefixes');

    // Even the gateway's own host cannot open a flow into the overlay through any namespace on its bridge.
    const host = lab.lab.node('node1').netns;
    const ip = (...args: string[]) => must(['ip', '-n', host, `-${family}`, ...args]);
    const neighbors = JSON.parse(await ip('-j', 'neighbor', 'show', 'dev', 'shoal-out'));
    const hops = neighbors.filter(({ dst }: { dst: string }) => !dst.startsWith('fe80'));
    const results = new Set<string>();
    for (const { dst } of hops) {
      await ip('route', 'replace', overlay[index]!, 'via', dst);
      const result = await ask(`/run/netns/${host}`, overlay[index]!, { timeoutMs: 200 });
      results.add(result.startsWith('client') ? result : 'closed');
    }
    t.strictSame([...results], ['closed'], 'only replies');
  }
}
