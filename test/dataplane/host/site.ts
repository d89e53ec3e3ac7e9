import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { inside, linkByVeth, makeNetns } from '../../support/netns-fixture.ts';

const AGENT = fileURLToPath(new URL('./host-agent.ts', import.meta.url));

type Teardown = Parameters<typeof makeNetns>[0];
type Netns = ReturnType<typeof makeNetns>;

export const shell = ({ name }: Netns, script: string) => inside(name, 'sh', '-ec', script);

export function reaches({ name }: Netns, address: string, waitSeconds = 0.2): boolean {
  const ping = ['ping', '-c1', `-W${waitSeconds}`, address];
  return spawnSync('ip', ['netns', 'exec', name, ...ping]).status === 0;
}

/** Prints all that Shoal could change, without indexes, counters and what depends on the order of creation. */
const SNAPSHOT = `
  ip rule; ip -6 rule; ip -4 route show table all; ip -6 route show table all | grep -v 'fe80\\|ff00'
  ip -br address | sed 's/@if[0-9]*//; s/ fe80[^ ]*//; s/ *$//'; bridge -d link | grep -o 'shoal-o[0-9]*\\|isolated o[nf]'
  grep . /proc/sys/net/ipv[46]/conf/*/*forwarding /proc/sys/net/ipv4/ip_forward
  nft -s list ruleset 2>/dev/null; iptables-legacy-save | grep -v '^#' | sed 's/\\[.*//'`;

/** Imitates a kernel before 6.17, with the real `forwarding`. */
const HIDE_FORCE_FORWARDING = `all=/proc/sys/net/ipv6/conf/all; mkdir -p "$0/all"; touch "$0/all/forwarding"
  mount --bind $all/forwarding "$0/all/forwarding"; mount --rbind "$0/all" $all`;

/** Starts a process in the namespace. */
export async function hold(t: Teardown, { name }: Netns) {
  const holder = spawn('ip', ['netns', 'exec', name, 'sh', '-c', 'echo; exec cat']);
  t.teardown(() => holder.kill('SIGKILL'));
  await once(holder.stdout, 'data');
  return holder;
}

/**
 * A host that does not forward, between a client (192.0.2.2, 2001:db8:1::2) and a private server (10.1.0.2, 2001:db8:2::2),
 * with a task that has no links yet.
 */
export async function makeSite(t: Teardown, { hasForceForwarding = true } = {}) {
  const [host, client, server, task] = [makeNetns(t), makeNetns(t), makeNetns(t), makeNetns(t)];
  const dataDir = makeTempDir('shoal-host-');
  t.teardown(() => rmSync(dataDir, { recursive: true }));
  for (const one of [host, client, server, task])
    shell(
      one,
      'ip link set lo up; sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv6.conf.default.accept_dad=0',
    );
  for (const [link, peer, v4, v6] of [
    ['eth0', client, '192.0.2.', '2001:db8:1::'],
    ['eth1', server, '10.1.0.', '2001:db8:2::'],
  ] as const) {
    linkByVeth(host.name, link, peer.name, 'eth0');
    const up = (name: string, n: number) =>
      `ip address add ${v4}${n}/24 dev ${name}; ip address add ${v6}${n}/64 dev ${name} nodad; ip link set ${name} up`;
    shell(host, up(link, 1));
    shell(
      peer,
      `${up('eth0', 2)}; ip route add default via ${v4}1; ip route add default via ${v6}1`,
    );
  }
  const holder = await hold(t, task);
  // `ip netns exec` gives the agent its own mount namespace.
  const prepare = [hasForceForwarding ? '' : HIDE_FORCE_FORWARDING, 'exec "$@"'];
  const agent = ['sh', '-ec', prepare.join('\n'), dataDir, process.execPath, AGENT, dataDir];

  const startAgent = async (env: Record<string, string> = {}, hasTask = true) => {
    const args = [...agent, 'stay', ...(hasTask ? [`${holder.pid}`] : [])];
    const child = spawn('ip', ['netns', 'exec', host.name, ...args], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { ...process.env, ...env },
    });
    t.teardown(() => child.kill('SIGKILL'));
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const answer = async () => JSON.parse((await lines.next()).value!);
    await answer();
    return {
      ask: (
        line: 'list' | 'log' | 'retry' | `${'reach' | 'join' | 'reserve' | 'failover'} ${string}`,
      ) => child.stdin.write(`${line}\n`) && answer(),
      kill: () => child.kill('SIGKILL') && once(child, 'exit'),
    };
  };
  return {
    host,
    client,
    server,
    task,
    holder,
    dataDir,
    startAgent,
    leave: () => inside(host.name, process.execPath, AGENT, dataDir, 'leave'),
    snapshot: () =>
      inside(host.name, 'sh', '-c', `${SNAPSHOT}; true`).split('\n').sort().join('\n'),
  };
}
