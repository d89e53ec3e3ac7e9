import { resolve } from 'node:path';
import type { AttachTarget, DetachRequest, LocalAttachment } from '../api/index.ts';
import type { ShoalCommand } from './command-tree.ts';
import { usage } from './error.ts';
import {
  addOptions,
  checkIp,
  checkName,
  createAgentClient,
  type FlagValues,
  repeatable,
} from './flags.ts';
import { addNetworkObjectCommands } from './network-objects.ts';
import { formatTable, printJson } from './output.ts';

const IFNAME_PATTERN = /^[^\s/:]{1,15}$/;

const TARGET_FLAGS = [
  ['--netns <path>', "network namespace: a path, or a name of 'ip netns'"],
  ['--pid <n>', 'network namespace of the process with this id'],
  ['--host', 'network namespace of this host'],
  ['--tap <name>', 'TAP device of a virtual machine'],
] as const;
type TargetFlags = FlagValues<typeof TARGET_FLAGS>;

/**
 * The namespace selected by exactly one of the flags. A value without a slash is a name of `ip netns`; a relative path
 * is made absolute, because the agent has another working directory.
 */
export function targetOf(flags: TargetFlags): AttachTarget {
  const given = [flags.netns, flags.pid, flags.host || undefined, flags.tap];
  if (given.filter((one) => one !== undefined).length !== 1)
    throw usage(
      'select one network namespace: --netns PATH, --pid N or --host; or a virtual machine: --tap NAME',
    );
  if (flags.tap !== undefined) return { kind: 'tap', name: flags.tap };
  if (flags.netns !== undefined) {
    const isName = /^[^/]+$/.test(flags.netns) && flags.netns !== '.' && flags.netns !== '..';
    return { kind: 'netns', path: isName ? `/run/netns/${flags.netns}` : resolve(flags.netns) };
  }
  if (flags.pid !== undefined) {
    const pid = Number(flags.pid);
    if (!/^\d{1,10}$/.test(flags.pid) || pid === 0) {
      throw usage(`--pid must be a process id, not '${flags.pid}'`);
    }
    return { kind: 'pid', pid };
  }
  return { kind: 'host' };
}

const ATTACH_FLAGS = [
  ...TARGET_FLAGS,
  ['--ip <address>', 'IP address to request (default: allocated)'],
  ['--mac <address>', "with --tap, the guest's MAC address (default: allocated)"],
  ['--name <name>', 'DNS name on the network'],
  repeatable('--alias <name>', 'additional DNS name'),
  ['--ifname <name>', 'interface name in the namespace (default: the first free ethN)'],
  ['--json', 'print JSON'],
] as const;
type AttachFlags = FlagValues<typeof ATTACH_FLAGS>;

async function attach(network: string, flags: AttachFlags): Promise<void> {
  const target = targetOf(flags);
  checkIp(flags.ip);
  if (flags.name !== undefined) checkName('--name', flags.name);
  for (const alias of flags.alias ?? []) checkName('--alias', alias);
  if (flags.ifname !== undefined && !IFNAME_PATTERN.test(flags.ifname)) {
    throw usage(`--ifname must be 1 to 15 characters without '/' and ':', not '${flags.ifname}'`);
  }
  const client = createAgentClient(flags);
  const made = await client.call('POST', '/shoal/v1/attachments', {
    network,
    target,
    aliases: flags.alias ?? [],
    ip: flags.ip,
    mac: flags.mac,
    name: flags.name,
    ifname: flags.ifname,
  });
  if (flags.json) printJson(made);
  else console.log(describe(made));
}

function describe(a: LocalAttachment): string {
  const addresses = a.addresses.join(', ');
  const link = a.target.kind === 'tap' ? a.target.name : a.ifname;
  return `${a.name} is attached to ${a.networkName}: ${link} ${addresses} ${a.mac} mtu ${a.mtuBytes}`;
}

/** Without a target flag, `ref` is the id of an attachment. */
export function detachRequestOf(ref: string, flags: TargetFlags): DetachRequest {
  if ((flags.netns ?? flags.pid ?? flags.host ?? flags.tap) === undefined) return { id: ref };
  const target = targetOf(flags);
  if (target.kind === 'host') return { network: ref, host: true };
  if (target.kind === 'tap') return { network: ref, tap: target.name };
  if (target.kind === 'pid') return { network: ref, pid: target.pid };
  return { network: ref, netns: target.path };
}

async function detach(ref: string, flags: AttachFlags): Promise<void> {
  const client = createAgentClient(flags);
  const detached = await client.call('POST', '/shoal/v1/detach', detachRequestOf(ref, flags));
  if (flags.json) printJson(detached);
  else for (const a of detached) console.log(`${a.name} is detached from ${a.networkName}`);
}

function formatTarget(target: AttachTarget): string {
  if (target.kind === 'netns') return target.path.replace(/^\/(var\/)?run\/netns\//, '');
  if (target.kind === 'tap') return `tap ${target.name}`;
  return target.kind === 'pid' ? `pid ${target.pid}` : 'host';
}

async function list(flags: AttachFlags): Promise<void> {
  const client = createAgentClient(flags);
  const all = await client.call('GET', '/shoal/v1/attachments');
  if (flags.json) return printJson(all);
  console.log(
    formatTable(
      ['ID', 'NETWORK', 'NAME', 'TARGET', 'INTERFACE', 'ADDRESSES', 'MAC', 'MTU', 'STATE'],
      all.map((a) => [
        a.id.slice(0, 12),
        a.networkName,
        a.name,
        formatTarget(a.target),
        a.ifname,
        a.addresses.join(','),
        a.mac,
        String(a.mtuBytes),
        a.error === undefined ? a.state : `${a.state}: ${a.error}`,
      ]),
    ),
  );
}

export function addNetworkCommands(program: ShoalCommand): void {
  const network = program
    .command('network')
    .description('Manage networks and attachments of this host');
  addOptions(network.command('attach'), ATTACH_FLAGS)
    .argument('<network>', 'name or id of an attachable overlay network')
    .description('Attach a network namespace or a VM to a network')
    .examples(
      'ip netns add blue && shoal network attach mesh --netns blue --name blue',
      'shoal network attach mesh --pid 4711 --ip 10.0.1.9 --alias db',
      'shoal network attach mesh --host',
      'shoal network attach mesh --tap vm0 --mac 52:54:00:12:34:56',
    )
    .agentAction(attach);
  addOptions(network.command('detach'), TARGET_FLAGS)
    .argument(
      '<network|id>',
      'name or id of the network, with a target flag; or the id of an attachment',
    )
    .description('Detach a network namespace or a VM from a network')
    .option('--json', 'print JSON')
    .examples(
      'shoal network detach mesh --netns blue',
      "shoal network detach 3f2a9c   # id from 'shoal network attachments'",
    )
    .agentAction(detach);
  network
    .command('attachments')
    .description('List the attachments of this host')
    .option('--json', 'print JSON')
    .examples('shoal network attachments', 'shoal network attachments --json')
    .agentAction(list);
  addNetworkObjectCommands(network);
}
