/**
 * Gives a node outbound connectivity through slirp4netns, which turns the node's packets into ordinary sockets of the
 * machine. The machine's routes, firewall and sysctls stay unchanged, and nothing can connect inwards.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { Daemon } from './daemon.ts';
import type { LabNode } from './state.ts';
import { netnsPath, runIp, runTool } from './tools.ts';

const UPLINK = 'uplink0';
/** Each node has its own /24 in this /16. slirp4netns uses .2 for the gateway and .3 for its DNS forwarder. */
const UPLINK_PREFIX = '10.214';

/** Nodes share the machine's resolv.conf, but cannot reach a resolver on its loopback, such as systemd-resolved. */
function listLoopbackResolvers(): readonly string[] {
  return readOrEmpty('/etc/resolv.conf').match(/(?<=^nameserver[ \t]{1,8})127\.[\d.]+/gm) ?? [];
}

export function listInternetPrograms(): readonly string[] {
  return ['slirp4netns', 'nft'];
}

const uplinkDirOf = (dataDir: string): string => `${dataDir}-uplink`;

function uplinkOf(dataDir: string): Daemon {
  const dir = uplinkDirOf(dataDir);
  return new Daemon(join(dir, 'process.json'), join(dir, 'log'));
}

/** Does nothing if the node is already connected. @throws CliError CLI_TOOL_FAILED */
export async function connectInternet(node: LabNode, signal?: AbortSignal): Promise<void> {
  const uplink = uplinkOf(node.dataDir);
  const hasRoute = async () =>
    (await runTool('ip', ['-n', node.netns, 'route', 'show', 'default'])).includes(UPLINK);
  if (uplink.pid !== undefined && (await hasRoute())) return;
  await uplink.stop();
  const subnet = `${UPLINK_PREFIX}.${node.address.split('.')[3]}`;
  // Agents probe each other's addresses. Those of the uplinks must not leak to the machine's network.
  await runIp(node.netns, [`route replace unreachable ${UPLINK_PREFIX}.0.0/16`]);
  mkdirSync(uplinkDirOf(node.dataDir), { recursive: true });
  uplink.start([
    ...['slirp4netns', '--configure', '--disable-host-loopback', `--cidr=${subnet}.0/24`],
    ...['--netns-type=path', netnsPath(node.netns), UPLINK],
  ]);
  await uplink.untilReady('slirp4netns', hasRoute, signal);
  await redirectResolvers(node, `${subnet}.3`);
}

async function redirectResolvers(node: LabNode, forwarder: string): Promise<void> {
  const resolvers = listLoopbackResolvers();
  if (resolvers.length === 0) return;
  const rules = `table ip lab_dns
    delete table ip lab_dns
    table ip lab_dns {
      chain output {
        type nat hook output priority -100
        ip daddr { ${resolvers} } meta l4proto { udp, tcp } th dport 53 dnat to ${forwarder}
      }
      chain postrouting {
        type nat hook postrouting priority 100
        oifname ${UPLINK} ip saddr 127.0.0.0/8 masquerade
      }
    }\n`;
  const script = `echo 1 >/proc/sys/net/ipv4/conf/${UPLINK}/route_localnet && nft "$0"`;
  await runTool('nsenter', [`--net=${netnsPath(node.netns)}`, 'sh', '-c', script, rules]);
}

export async function disconnectInternet(dataDir: string): Promise<void> {
  await uplinkOf(dataDir).stop();
  rmSync(uplinkDirOf(dataDir), { recursive: true, force: true });
}
