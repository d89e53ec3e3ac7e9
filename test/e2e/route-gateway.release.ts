/** Checks what the host of a gateway does to routed traffic: its firewall, and its source NAT. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import t from 'tap';
import { openUdpInNetns } from '../../src/dataplane/io/index.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { driver } from './support/lab.ts';
import { must } from './support/process.ts';
import { ask, LANS, startRouteLab, untilReply, WAIT_MS } from './support/route-lab.ts';

const skip = skipUnless('lab', 'nft', 'iptables');
const DEVICE = '192.168.1.50';
const ABSENT_DEVICE = '192.168.1.51';

t.test("a gateway's host", { skip, timeout: 300_000 }, async (t) => {
  const { lab, siteA, addTask, addNetwork } = await startRouteLab(t, [driver, driver]);
  await addNetwork('plant', [`${LANS[0]} via node2`]);
  const Ports = [
    { Protocol: 'udp', TargetPort: 5060, PublishedPort: 5060, PublishMode: 'host' },
    { Protocol: 'udp', TargetPort: 5061, PublishedPort: 5061 },
  ];
  const task = await addTask('reader', 'plant', 'node1', { EndpointSpec: { Ports } });
  await untilReply(task, DEVICE, 'a 192.168.1.2');

  await t.test('keeps a UDP source port, unless it publishes that port itself', async (t) => {
    const bind = (netns: string, port: number) => {
      const socket = createSocket('udp4').bind({ fd: openUdpInNetns(netns, '0.0.0.0', port) });
      t.teardown(() => void socket.close());
      return socket;
    };
    const peer = bind(siteA.path, 7000);
    const seenPort = async (port: number) => {
      const options = { signal: AbortSignal.timeout(WAIT_MS) };
      const server = bind(task, port);
      server.send('request', 7000, DEVICE);
      const [, from] = await once(peer, 'message', options);
      peer.send('reply', from.port, from.address);
      await once(server, 'message', options);
      return from.port;
    };
    t.equal(await seenPort(5060), 5060);
    t.not(await seenPort(5061), 5061);
  });

  await t.test('has its firewall checked by doctor', async (t) => {
    const doctor = async () => (await lab.shoal('node1', 'doctor', '--json')).stdout;
    const iptables = (verb: string) =>
      must(lab.lab.commandIn('node2', ['iptables', verb, 'FORWARD', '-o', 'lan0', '-j', 'DROP']));
    await iptables('-I');
    await until('the trace blames the gateway', WAIT_MS, async () => {
      const traced = await lab.shoal('node1', 'trace', `${DEVICE}:80`, '--as', 'reader');
      return /FAILED +gateway/.test(traced.stdout);
    });
    t.match(await doctor(), /routed connections to 192.168.1.50; .*in chain FORWARD/);
    await iptables('-D');
    await ask(task, ABSENT_DEVICE, { timeoutMs: 500 });
    t.notMatch(await doctor(), /no_egress|not_checked/, 'a device that is off is not a finding');
  });
});
