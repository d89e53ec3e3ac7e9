import { randomBytes } from 'node:crypto';
import t from 'tap';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn, datagramsIn } from './support/flow-clients.ts';
import {
  addClient,
  CLIENT,
  createHostService,
  PRESERVED,
  STAND_IN,
  seenLocally,
  TIMEOUT_MS,
} from './support/host-mode.ts';
import { TestLab } from './support/lab.ts';
import { run } from './support/process.ts';

const skip = skipUnless('lab', 'nft', 'python3') || skipWithoutBpf();
const DRIVERS = ['kernel', 'native', 'portable'] as const;
const NODES = DRIVERS.map((_, i) => `node${i + 1}`);
const PRESERVING = {
  alone: { port: 8001 },
  overlay: { port: 8002, network: 'mesh' },
  internal: { port: 8003, network: 'closed' },
  mixed: { port: 8004, hasIngressPort: true },
  limited: { port: 8005, labels: { 'shoal.allow-from': CLIENT.join() } },
};
const SERVICES = {
  ...PRESERVING,
  ipv4: { port: 8006, bind: '0.0.0.0' },
  snat: { port: 8010, labels: { 'shoal.client-address': 'snat' } },
  bound: { port: 8008, bind: 'own', network: 'mesh' },
};
const ON_LOOPBACK = {
  loopback: { port: 8007, bind: '127.0.0.1' },
  'loopback-snat': { port: 8011, bind: '127.0.0.1', labels: { 'shoal.client-address': 'snat' } },
};
const { port } = SERVICES.alone;

t.test('ports in host mode', { skip, timeout: 600_000 }, async (t) => {
  const lab = await TestLab.up(t, { nodes: NODES.length, ipv6: true }, (i) => [
    `--data-path-driver=${DRIVERS[i]}`,
    `--ingress-driver=${i === 0 ? 'auto' : DRIVERS[i]}`,
  ]);
  for (const node of NODES)
    await lab.on(node, 'sh', '-c', 'echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter');
  await lab.createNetwork('mesh', { IPAM: { Config: [{ Subnet: '10.60.0.0/24' }] } });
  await lab.createNetwork('closed', { Internal: true });
  for (const [name, service] of Object.entries({ ...SERVICES, ...ON_LOOPBACK }))
    await createHostService(lab, name, service);
  const client = await addClient(t, lab);
  const first = lab.address('node1');

  for (const [i, node] of NODES.entries())
    await t.test(`the ${DRIVERS[i]} driver`, async (t) => {
      for (const { port } of Object.values(SERVICES)) await client.untilSeen(node, port);
      for (const [name, { port }] of Object.entries(PRESERVING))
        t.strictSame(await client.seenAt(node, port), PRESERVED, name);
      const ofNode = /^10\.0\.0\.\d+$/;
      t.match(await client.seenAt(node, SERVICES.ipv4.port), [
        CLIENT[0],
        CLIENT[0],
        ofNode,
        ofNode,
      ]);
      for (const seen of await client.seenAt(node, SERVICES.snat.port)) t.match(seen, ofNode);
      t.strictSame(await client.seenAt(node, SERVICES.bound.port), STAND_IN);
      for (const [name, { port }] of Object.entries(ON_LOOPBACK)) {
        await until(`${name} listens`, TIMEOUT_MS, () =>
          seenLocally(lab, node, port).catch(() => false),
        );
        t.strictSame(await client.reachedAt(node, port), [], `${name} refuses other machines`);
      }
      for (const one of [SERVICES.alone, SERVICES.snat, ...Object.values(ON_LOOPBACK)])
        t.equal(await seenLocally(lab, node, one.port), '127.0.0.1', 'local clients stay local');
      const { address, address6 = '' } = lab.lab.node(node);
      for (const host of [address, address6]) {
        t.ok(await (await connectIn(t, client.path, host, port)).echoes(randomBytes(1 << 20)));
        const socket = await datagramsIn(t, client.path, host);
        for (const data of [10, 4000].map((bytes) => randomBytes(bytes)))
          t.ok(data.equals((await socket.ask(host, port, data)).rest), `${data.length} bytes`);
      }
    });

  await t.test('the kernel carries the flows, and the link stays private', async (t) => {
    const ports = (await lab.call('node1', 'GET', '/shoal/v1/ports')) as Record<string, string>[];
    const proxied = ports.flatMap(({ path, serviceName }) => (path === 'proxy' ? serviceName : []));
    t.strictSame([...new Set(proxied)].sort(), ['bound', 'limited', 'loopback-snat', 'snat']);
    for (const host of [first, lab.lab.node('node1').address6 ?? '']) {
      const { port: from } = await connectIn(t, client.path, host, port);
      t.equal((await lab.on('node1', 'ss', '-Htn', `dport = :${from}`)).trim(), '', 'no socket');
    }
    for (const path of ['/tasks', '/networks/ingress?verbose=true'])
      t.notMatch(JSON.stringify(await lab.call('node1', 'GET', path)), '169.254.');
  });

  await t.test(
    'a DNS server on port 53 forwards to the resolver',
    { skip: skipUnless('dnsmasq', 'dig') },
    async (t) => {
      const command = 'dnsmasq -d -C /dev/null --no-resolv --no-hosts -c 0 -S 127.0.0.11';
      const modes = { host: 53, ingress: 5353 };
      await lab.call('node1', 'POST', '/services/create', {
        Name: 'dns',
        Mode: { Global: {} },
        TaskTemplate: {
          ContainerSpec: { Image: 'host', User: 'root', Args: command.split(' ') },
          Networks: [{ Target: 'mesh' }],
        },
        EndpointSpec: {
          Ports: Object.entries(modes).flatMap(([PublishMode, PublishedPort]) =>
            ['tcp', 'udp'].map((Protocol) => ({
              Protocol,
              PublishMode,
              PublishedPort,
              TargetPort: 53,
            })),
          ),
        },
      });
      const dig = ['nsenter', `--net=${client.path}`, 'dig', '+short', '+tries=1', 'overlay'];
      for (const node of NODES)
        for (const published of Object.values(modes))
          for (const flag of ['+tcp', '+notcp']) {
            const argv = [...dig, `@${lab.address(node)}`, '-p', String(published), flag];
            await t.resolves(
              until(argv.join(' '), TIMEOUT_MS, async () =>
                /^10\.60\.0\./.test((await run(argv)).stdout),
              ),
            );
          }
      await lab.call('node1', 'DELETE', '/services/dns');
    },
  );

  await t.test("the host's firewall applies", async (t) => {
    const rule = `type filter hook input priority 0; meta l4proto { tcp, udp } th dport ${port} drop;`;
    await lab.on('node1', 'nft', `table inet wall { chain in { ${rule} }; }`);
    for (const host of [first, lab.lab.node('node1').address6 ?? '']) {
      await t.rejects(connectIn(t, client.path, host, port, { timeoutMs: 500 }));
      await t.rejects((await datagramsIn(t, client.path, host)).ask(host, port, 'x', 500));
    }
    t.strictSame(await client.seenAt('node1', SERVICES.overlay.port), PRESERVED);
    await lab.on('node1', 'nft', 'delete table inet wall');
  });

  await t.test('clients do not notice a restart of the agent', async (t) => {
    const open = await connectIn(t, client.path, first, port);
    await lab.lab.stopAgent('node1', 'SIGKILL');
    let isBack = false;
    // The new agent has adopted its tasks by the time that it has started another one.
    const restart = async () => {
      await lab.lab.startAgent('node1');
      await until('a write succeeds', TIMEOUT_MS, () =>
        createHostService(lab, 'later', { port: 8009 }).catch(() => false),
      );
      await client.untilSeen('node1', 8009, PRESERVED);
    };
    const restarted = restart().finally(() => {
      isBack = true;
    });
    const seen = new Set<string>();
    await until('the agent is back', { timeoutMs: TIMEOUT_MS, pollMs: 100 }, async () => {
      for (const one of [port, SERVICES.mixed.port])
        seen.add(String(await client.seenAt('node1', one).catch(String)));
      return isBack;
    });
    await restarted;
    t.strictSame([...seen], [String(PRESERVED)]);
    t.ok(await open.echoes());
  });

  await t.test('running tasks survive the replacement of the ingress network', async (t) => {
    await lab.call('node1', 'DELETE', '/services/mixed');
    await lab.call('node1', 'DELETE', '/networks/ingress');
    for (const node of NODES) {
      for (const one of [port, SERVICES.overlay.port, SERVICES.snat.port])
        await client.untilSeen(node, one, STAND_IN);
      t.strictSame(await client.reachedAt(node, ON_LOOPBACK.loopback.port), []);
      t.equal(await seenLocally(lab, node, ON_LOOPBACK.loopback.port), '127.0.0.1');
    }
    await lab.createNetwork('ingress', { Ingress: true, Attachable: false });
    for (const node of NODES) await t.resolves(client.untilSeen(node, port, PRESERVED));
  });
});
