// Sends traffic between Linux 6.1 and 6.12 through the drivers of three NICs, and verifies the payloads.
import t, { type Test } from 'tap';
import { hostOf, type Status } from '../e2e/support/lab.ts';
import {
  bootPair,
  CARDS,
  ECHO,
  formSwarm,
  NETWORKS,
  type Pair,
  type PairNode,
} from './nic-pair.ts';
import { cannotBoot } from './shell-guest.ts';

const OFFLOADS = ['rx', 'tx', 'sg', 'tso', 'gso', 'gro', 'rxvlan', 'txvlan'];
/** One check echoes at least this much. */
const CHECK_BYTES = 512 * 1024;

interface Underlay {
  /** The NIC that carries the traffic. */
  readonly card: string;
  readonly hasOffloads: boolean;
  readonly isBonded?: boolean;
  readonly hasVlan?: boolean;
}

/** The guests start on the first. Bonds come last, because the cards then stay enslaved. */
const UNDERLAYS: readonly Underlay[] = [
  ...CARDS.flatMap((card) => [true, false].map((hasOffloads) => ({ card, hasOffloads }))),
  ...CARDS.map((card) => ({ card, hasOffloads: true, hasVlan: true })),
  { card: 'virtio', hasOffloads: true, isBonded: true },
  { card: 'e1000e', hasOffloads: true, isBonded: true, hasVlan: true },
];

const describe = ({ card, hasOffloads, isBonded, hasVlan }: Underlay) =>
  `${hasVlan ? 'VLAN on ' : ''}${isBonded ? 'bond on ' : ''}${card}, offloads ${hasOffloads ? 'on' : 'off'}`;

const linkOf = ({ card, isBonded, hasVlan }: Underlay) =>
  `${isBonded ? 'bond' : card}${hasVlan ? '.7' : ''}`;

/** Returns the script that changes a guest's underlay. One `ip` makes all changes, so that the agent's outage is short. */
function buildSwitch(id: number, from: Underlay, to: Underlay): string {
  const state = to.hasOffloads ? 'on' : 'off';
  const move = (address: string, before: string, after: string) =>
    before === after
      ? []
      : [`address add ${address}/24 dev ${after}`, `address del ${address}/24 dev ${before}`];
  const enslave = (card: string) => [
    `link del ${card}.7`,
    `link set ${card} down`,
    `link set ${card} master bond`,
  ];
  const node = [
    ...move(`192.0.2.${id}`, linkOf(from), linkOf(to)),
    ...(to.isBonded && !from.isBonded ? CARDS.flatMap(enslave) : []),
    ...(to.isBonded ? [`link set bond type bond primary ${to.card}`] : []),
  ];
  const clientLink = ({ hasVlan }: Underlay) => (hasVlan ? 'client.7' : 'client');
  const client = [...move(`192.0.2.10${id}`, clientLink(from), clientLink(to)), 'neigh flush all'];
  return `ethtool -K ${to.card} ${OFFLOADS.map((name) => `${name} ${state}`).join(' ')}
    case $(ethtool -k ${to.card}) in *'tcp-segmentation-offload: ${state}'*) ;; *) exit 1; esac
    echo '${node.join('\n')}' | ip -batch -
    echo '${client.join('\n')}' | ip -n outside -batch -
    until read up </sys/class/net/${to.card}/carrier && [ $up = 1 ]; do sleep 0.2; done`;
}

interface Task {
  Status: { State: string; ContainerStatus: { PID: number } };
  NetworksAttachments: { Addresses: string[]; IPv6Addresses?: string[] }[];
}
interface Service {
  Endpoint: { VirtualIPs: { Addr: string; IPv6Addr?: string }[] };
}

/** Commands that print `ok`, by their names. */
type Checks = Readonly<Record<string, string>>;

/** Returns the checks from a node's guest to the task on the other node. */
async function listChecks([{ guest: manager }]: Pair, { id }: PairNode) {
  const peer = 3 - id;
  const findTask = (of: number) =>
    manager.until(`echo${of} runs`, async () => {
      const filters = encodeURIComponent(JSON.stringify({ service: [`echo${of}`] }));
      const tasks = await manager.call<Task[]>(`/tasks?filters=${filters}`);
      return tasks.find(({ Status }) => Status.State === 'running');
    });
  const inTask = `nsenter -n -t ${(await findTask(id)).Status.ContainerStatus.PID} ${ECHO}`;
  const outside = `nsenter --net=/run/netns/outside ${ECHO}`;
  const { NetworksAttachments } = await findTask(peer);
  const { VirtualIPs } = (await manager.call<Service>(`/services/echo${peer}`)).Endpoint;
  const overlay = (network: keyof typeof NETWORKS): Checks => {
    const prefix = `10.${NETWORKS[network]}.`;
    const own = NetworksAttachments.find(({ Addresses }) => Addresses[0]?.startsWith(prefix));
    const vip = VirtualIPs.find(({ Addr }) => Addr.startsWith(prefix));
    return {
      [`${network} task`]: `${inTask} ${hostOf(own?.Addresses[0])} 80`,
      [`${network} VIP`]: `${inTask} ${hostOf(vip?.Addr)} 80`,
      [`${network} IPv6 VIP`]: `${inTask} ${hostOf(vip?.IPv6Addr)} 80`,
    };
  };
  return {
    direct: {
      control: `${ECHO} 192.0.2.${peer} 80`,
      ...overlay('encrypted'),
      "published port on the task's node": `${outside} 192.0.2.${peer} 808${peer}`,
    },
    vxlan: {
      control: `${ECHO} 198.51.100.${peer} 80`,
      ...overlay('plain'),
      // This client is beside the task, so that it reaches the other node over the wire.
      'published port on the other node': `${outside} 192.0.2.${peer} 808${id}`,
    },
  };
}

/** Returns the output of each check that fails. */
async function findFailures({ guest }: PairNode, checks: Checks): Promise<Record<string, string>> {
  const failures: Record<string, string> = {};
  for (const [name, command] of Object.entries(checks)) {
    const output = await guest.sh(command);
    if (output !== 'ok') failures[name] = output;
  }
  return failures;
}

async function readCounters({ guest }: PairNode, card: string) {
  const { counters } = await guest.call<Status>('/shoal/v1/status');
  return {
    cardBytes: Number(await guest.sh(`cat /sys/class/net/${card}/statistics/tx_bytes`)),
    kernelBytes: counters.kernel?.['rx_bytes'] ?? 0,
    encryptedDatagrams: counters.io['datagramsSealed'] ?? 0,
  };
}

type Client = PairNode & Awaited<ReturnType<typeof listChecks>>;

async function checkTraffic(t: Test, client: Client, underlay: Underlay): Promise<void> {
  const { name } = client.guest;
  const before = await readCounters(client, underlay.card);
  t.strictSame(await findFailures(client, client.direct), {}, `${name}: without VXLAN`);
  t.strictSame(await findFailures(client, client.vxlan), {}, `${name}: in VXLAN`);
  const after = await readCounters(client, underlay.card);
  const least = {
    cardBytes: 8 * CHECK_BYTES,
    kernelBytes: 3 * CHECK_BYTES,
    encryptedDatagrams: (3 * CHECK_BYTES) / 1500,
  };
  for (const key of Object.keys(least) as (keyof typeof least)[])
    t.ok(after[key] - before[key] >= least[key], `${name}: ${key}`, { before, after });
}

t.test('two guests', { skip: cannotBoot, timeout: 0 }, async (t) => {
  const pair = await bootPair(t);
  await formSwarm(pair);
  const clients: Client[] = [];
  for (const node of pair) clients.push({ ...node, ...(await listChecks(pair, node)) });
  for (const [index, underlay] of UNDERLAYS.entries())
    await t.test(describe(underlay), async (t) => {
      const previous = UNDERLAYS[index - 1] ?? underlay;
      await Promise.all(pair.map(({ guest, id }) => guest.sh(buildSwitch(id, previous, underlay))));
      // Changing its offloads resets an e1000e, and an ARP query from that outage can still fail after the carrier is back.
      for (const { guest, direct } of clients)
        await guest.until('the link works', async () => (await guest.sh(direct.control)) === 'ok');
      await Promise.all(clients.map((client) => checkTraffic(t, client, underlay)));
    });
  for (const { guest } of pair)
    t.equal(
      await guest.sh('cat /proc/sys/kernel/tainted'),
      '0',
      `${guest.name}: no warning or oops`,
    );
});
