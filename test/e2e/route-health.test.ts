/** Breaks the way of routed packets through a gateway's host, for both address families. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t from 'tap';
import { tcpSocketIn, udpSocketIn } from '../../src/data-process/ingress-driver.ts';
import { openTcpListenerInNetns, openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { runIp } from '../../src/lab/tools.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { describeAddress } from './support/floating.ts';
import { connectIn, GREETER, GREETER_PORTS } from './support/flow-clients.ts';
import { driver } from './support/lab.ts';
import {
  ask,
  DEVICE,
  FAMILIES,
  LANS,
  lanAddress,
  startRouteLab,
  untilReply,
  WAIT_MS,
} from './support/route-lab.ts';

const HELPERS = `table inet helpers {
  ct helper t { type "tftp" protocol udp; }
  ct helper f { type "ftp" protocol tcp; }
  chain c { type filter hook prerouting priority 0; udp dport 69 ct helper set "t"; tcp dport 21 ct helper set "f"; }
}`;
const DEVICES = FAMILIES.map((family) => lanAddress(family, DEVICE));
const next = (emitter: NodeJS.EventEmitter, name: string) =>
  once(emitter, name, { signal: AbortSignal.timeout(WAIT_MS) });

t.test(
  "a route follows its packets' path",
  { skip: skipUnless('lab', 'nft'), timeout: 400_000 },
  async (t) => {
    const routes = await startRouteLab(t, [driver, driver, driver]);
    const { lab, siteA, partner, underlay, changeRoutes } = routes;
    const via = (nodes: string) => LANS.map((lan) => `${lan} via ${nodes}`);
    const ip = (...lines: string[]) => runIp(lab.lab.node('node2').netns, lines);
    const setFirewall = (node: string, rule: string) =>
      lab.on(
        node,
        'nft',
        `add table inet own; flush table inet own; table inet own { chain c { type filter hook forward priority 0; ${rule}; }; }`,
      );
    const untilStatus = (pattern: RegExp) =>
      until(`the status matches ${pattern}`, { timeoutMs: WAIT_MS, pollMs: 1000 }, async () =>
        pattern.test(JSON.stringify(await lab.call('node1', 'GET', '/shoal/v1/overview'))),
      );
    const untilBoth = (state: string) =>
      untilStatus(RegExp(`("prefix":"[^"]+","state":"${state}".*){2}`));
    await ip(...FAMILIES.map((family) => `route replace default via ${underlay(family, 200)}`));
    await routes.addNetwork('plant', via('node2'));
    const task = await routes.addTask('reader', 'plant', 'node1', {
      Labels: { 'shoal.reach': `${LANS[0]},[${LANS[1]}]` },
      TaskTemplate: {
        ContainerSpec: {
          Image: 'host',
          User: 'root',
          Command: [process.execPath, '-e', GREETER],
          Env: ['HOST=reader'],
        },
        Placement: { Constraints: ['node.hostname==node1'] },
        Networks: [{ Target: 'plant' }],
      },
      EndpointSpec: { Ports: GREETER_PORTS },
    });
    const untilVia = (node: number) =>
      Promise.all(
        FAMILIES.map((family) =>
          untilReply(task, lanAddress(family, DEVICE), `a ${lanAddress(family, node)}`),
        ),
      );
    await untilVia(2);

    await t.test('a collector sees the address of a device', async (t) => {
      for (const family of FAMILIES)
        t.equal(
          await ask(siteA.path, lanAddress(family, 2), { port: 8080, protocol: 'udp' }),
          `reader ${lanAddress(family, DEVICE)}`,
        );
    });

    await lab.on('node2', 'nft', HELPERS);
    for (const device of DEVICES) {
      const isV6 = device.includes(':');
      await t.test(`TFTP from ${device}`, async (t) => {
        const server = createSocket(isV6 ? 'udp6' : 'udp4').bind({
          fd: openUdpInNetns(siteA.path, device, 69),
        });
        const [client, transfer] = [
          await udpSocketIn(task, device),
          await udpSocketIn(siteA.path, device),
        ];
        t.teardown(() => void [server.close(), client.close(), transfer.close()]);
        client.send('\0\x01config\0octet\0', 69, device);
        const [, from] = await next(server, 'message');
        for (const block of ['first', 'second']) {
          transfer.send(block, from.port, from.address);
          const [data, { port }] = await next(client, 'message');
          client.send(data, port, device);
          t.equal(`${(await next(transfer, 'message'))[0]}`, block);
        }
      });

      await t.test(`active FTP from ${device}`, async (t) => {
        const server = createServer().listen({
          fd: openTcpListenerInNetns(siteA.path, device, 21),
        });
        const client = tcpSocketIn(task, device).connect(21, device);
        const [[control]] = await Promise.all([
          next(server, 'connection'),
          next(client, 'connect'),
        ]);
        const receiver = createServer((socket) => socket.end('file')).listen({
          fd: openTcpListenerInNetns(task, client.localAddress!, 0),
        });
        t.teardown(
          () => void [client.destroy(), control.destroy(), server.close(), receiver.close()],
        );
        client.write('USER anonymous\r\n');
        await next(control, 'data');
        client.write(
          `EPRT |${isV6 ? 2 : 1}|${client.localAddress}|${(receiver.address() as AddressInfo).port}|\r\n`,
        );
        const [, , host = '', port] = `${await next(control, 'data')}`.split('|');
        const transfer = tcpSocketIn(siteA.path, host).connect(Number(port), host);
        t.teardown(() => void transfer.destroy());
        t.equal(`${await next(transfer, 'data')}`, 'file');
      });
    }

    await t.test('a lost LAN is reported, and nothing leaves through the uplink', async (t) => {
      const counters = `ip daddr ${LANS[0]} counter; ip6 daddr ${LANS[1]} counter`;
      await partner.must([
        'nft',
        `table inet seen { chain c { type filter hook prerouting priority 0; ${counters}; }; }`,
      ]);
      await ip('address flush dev lan0 scope global');
      await Promise.all(DEVICES.map((device) => untilReply(task, device, 'rejected')));
      await untilBoth('unavailable');
      t.notMatch(await partner.must(['nft', 'list table inet seen']), /packets [1-9]/);
      await ip(
        `address add ${lanAddress(4, 2)}/24 dev lan0`,
        `address add ${lanAddress(6, 2)}/64 dev lan0 nodad`,
      );
      await untilVia(2);
    });

    await t.test('a gateway whose firewall drops the traffic is left', async (t) => {
      await changeRoutes('plant', via('node2 node3'));
      await untilStatus(/("node":"node3","state":"ready".*){2}/);
      const stream = await connectIn(t, task, DEVICES[0]!, 80);
      await setFirewall('node2', 'tcp dport 81 drop');
      t.equal(await ask(task, DEVICES[0]!, { port: 81, timeoutMs: 7000 }), 'silent');
      t.ok(await stream.echoes(), 'one closed port moves nothing');
      for (const [broken, other, rule] of [
        [2, 3, 'oifname lan0 drop'],
        [3, 2, 'iifname lan0 drop'],
      ] as const) {
        await setFirewall(`node${broken}`, rule);
        const startMs = performance.now();
        await untilVia(other);
        t.pass(`${rule}: failover in ${Math.round(performance.now() - startMs)} ms`);
        await untilBoth('degraded');
        await setFirewall(`node${broken}`, 'accept');
        await untilBoth('available');
      }
    });

    await t.test('a gateway whose LAN is silent is left, until a device replies', async (t) => {
      await untilVia(2);
      await lab.on(
        'node2',
        'nft',
        'table netdev dead { chain c { type filter hook ingress device lan0 priority 0; drop; }; }',
      );
      // Otherwise the kernel trusts its entries for up to 45 s.
      await ip('neighbour flush dev lan0');
      await untilVia(3);
      await untilStatus(/no known device on [\d./]+ replies/);
      await lab.on('node2', 'nft', 'delete table netdev dead');
      await t.resolves(untilBoth('available'));
    });

    await t.test(
      'a source address leaves a gateway whose firewall drops the traffic',
      async (t) => {
        const source = lanAddress(4, 100);
        await changeRoutes('plant', [`${LANS[0]} via node2 node3 from ${source}`]);
        await untilReply(task, DEVICES[0]!, `a ${source}`);
        const untilHolder = (former?: string) =>
          until('a node holds it', WAIT_MS, async () =>
            (await describeAddress(lab, source)).holders.find((one) => one !== former),
          );
        const holder = await untilHolder();
        await setFirewall(holder, 'oifname lan0 drop');
        await untilReply(task, DEVICES[0]!, `a ${source}`);
        t.not(await untilHolder(holder), holder);
        await untilStatus(/its firewall drops the connections/);
      },
    );

    await t.test('an overlap with the egress bridge is reported', async (t) => {
      await changeRoutes('plant', ['172.31.0.0/16 via node2']);
      await untilStatus(/does not reach 172.31.0.0\/21/);
      await untilStatus(/"prefix":"172.31.0.0\/16","state":"degraded"/);
      t.match(
        (await lab.shoal('node1', 'trace', '172.31.2.50:80', '--as', 'reader')).stdout,
        /FAILED +route/,
      );
    });
  },
);
