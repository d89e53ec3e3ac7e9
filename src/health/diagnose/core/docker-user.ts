/**
 * Docker's published ports pass FORWARD, where operators close them in the chain DOCKER-USER. Shoal's pass INPUT. This
 * module runs the first packets of some clients through both chains, and words the rules that INPUT lacks.
 */
import { chunks } from '../../../base/collections.ts';
import { isInSubnet } from '../../../base/ip-address.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { ExposedPort } from '../wire/doctor.ts';
import {
  formatConditions,
  type IptablesRule,
  type IptablesTable,
  type RuleMatch,
} from '../wire/iptables.ts';
import { word } from './firewall-rules.ts';

export const DOCKER_USER = 'DOCKER-USER';
const CLIENTS_MAX = 16;
/** The kernel's limit for nested chains in nftables. */
const DEPTH_MAX = 16;
/** The limit of the extension `multiport`. */
const PORTS_PER_RULE_MAX = 15;
const PORTS_PER_FINDING_MAX = 30;
const COMMANDS_CHARACTERS_MAX = 8000;
/** Rules about these clients restrict what containers and tasks may reach. */
const CONTAINER_LINKS = /^(?:docker|br-|br\+|veth|shoal-)/;
const CONTAINER_RANGE = '172.16.0.0/12';
/** Nothing is sent to these addresses: they stand for any client, and for a container. */
const FAMILIES = {
  iptables: { stranger: '198.51.100.1', container: '172.18.0.2' },
  ip6tables: { stranger: '2001:db8::1', container: 'fd00::2' },
} as const;

export interface DockerUserFacts {
  readonly program: keyof typeof FAMILIES;
  /** The table `filter`. */
  readonly table: IptablesTable;
  /** The link and the address at which most clients arrive. */
  readonly link: string;
  readonly address: string;
  readonly ports: readonly ExposedPort[];
}

interface Client {
  readonly link: string;
  readonly source: string;
  /** The conditions that it meets although they cannot be evaluated here, such as being in an ipset. */
  readonly traits: readonly string[];
}

/** The first packet of a flow, without what depends on its client. */
interface Packet {
  readonly protocol: string;
  readonly publishedPort: number;
  readonly port: number;
  readonly destination: string;
  /** Docker has translated the packet, and forwards it to a container. */
  readonly isForwarded: boolean;
}

export function dockerUserProblems(facts: DockerUserFacts): DetectedProblem[] {
  const { program, table, address } = facts;
  const clients = clientsOf(facts);
  const groups = new Map<string, { rules: string[][]; protocol: string; ports: ExposedPort[] }>();
  const keys = new Map<string, string>();
  const portLists = portListsOf(table);
  /** The rules that INPUT lacks, for ports that no rule tells apart. */
  const results = new Map<string, string[][] | undefined>();
  for (const exposed of facts.ports) {
    const { protocol, port, containerPort = port } = exposed;
    const here = { protocol, publishedPort: port, port, destination: address, isForwarded: false };
    const { container: destination } = FAMILIES[program];
    const inDocker = { ...here, port: containerPort, destination, isForwarded: true };
    const isOpened = (client: Client) =>
      drops(table, DOCKER_USER, inDocker, client) && !drops(table, 'INPUT', here, client);
    const listsWith = (number: number) => portLists.filter((list) => isInPorts(number, list));
    const kind = JSON.stringify([protocol, listsWith(port), listsWith(containerPort)]);
    if (!results.has(kind))
      results.set(
        kind,
        clients.some(isOpened) ? translate(table, DOCKER_USER, inDocker, new Map()) : undefined,
      );
    const rules = results.get(kind);
    if (rules === undefined) continue;
    const key = keys.getOrInsertComputed(kind, () => JSON.stringify([protocol, rules]));
    groups.getOrInsertComputed(key, () => ({ rules, protocol, ports: [] })).ports.push(exposed);
  }
  return [...groups.values()].flatMap(({ rules, protocol, ports }) =>
    chunks(ports, PORTS_PER_FINDING_MAX).map((some) => {
      const commands = commandsOf(program, rules, protocol, some).join(' && ');
      return createProblem('docker_user', {
        program,
        ports: some.map(({ port, service }) => `${port}/${protocol} (${service})`),
        commands: commands.length > COMMANDS_CHARACTERS_MAX ? undefined : commands,
      });
    }),
  );
}

function portListsOf(table: IptablesTable): string[] {
  const rules = [...table.values()].flatMap((chain) => chain.rules);
  const lists = rules
    .flatMap((one) => one.conditions)
    .filter(({ option }) => /ports?$/.test(option));
  return [...new Set(lists.map(({ values }) => values[0] ?? ''))];
}

/** Returns a stranger, and the clients that the rules of DOCKER-USER and of the chains below it name. */
function clientsOf({ program, table, link }: DockerUserFacts): Client[] {
  const stranger: Client = { link, source: FAMILIES[program].stranger, traits: [] };
  const clients = new Map([[JSON.stringify(stranger), stranger]]);
  const chains = new Set([DOCKER_USER]);
  for (const name of chains)
    for (const { conditions, target } of table.get(name)?.rules ?? []) {
      if (table.has(target)) chains.add(target);
      if (target === 'RETURN' || target === 'ACCEPT' || clients.size >= CLIENTS_MAX) continue;
      const met = conditions.filter((one) => !one.isNegated && isAboutClient(one));
      const read = (wanted: string) => met.find(({ option }) => option === wanted)?.values[0];
      const client = {
        link: read('-i') ?? link,
        source: read('-s')?.split('/')[0] ?? stranger.source,
        traits: met.filter(({ option }) => option !== '-i' && option !== '-s').map(traitOf),
      };
      if (!CONTAINER_LINKS.test(client.link) && !isAmong(client.source, CONTAINER_RANGE))
        clients.set(JSON.stringify(client), client);
    }
  return [...clients.values()];
}

const traitOf = ({ option, values }: RuleMatch) => [option, ...values].join(' ');

function isAmong(address: string, cidr: string): boolean {
  // Most rules of a large table block single addresses, and parsing is slow.
  if (cidr.endsWith('/32') && !cidr.includes(':')) return cidr === `${address}/32`;
  return isInSubnet(address, cidr);
}

const isLink = (name: string, pattern: string) =>
  pattern.endsWith('+') ? name.startsWith(pattern.slice(0, -1)) : name === pattern;

function isInPorts(port: number, list: string): boolean {
  return list.split(',').some((range) => {
    const [first, last = first] = range.split(':');
    return Number(first) <= port && port <= Number(last);
  });
}

type Test = (packet: Packet, value: string, second: string | undefined) => boolean;
const hasPort: Test = ({ port }, list) => isInPorts(port, list);
const leadsToContainer: Test = ({ isForwarded }, name) =>
  isForwarded && CONTAINER_LINKS.test(name) && !name.startsWith('shoal-');
const hasState: Test = ({ isForwarded }, list) =>
  list.split(',').some((state) => state === 'NEW' || (state === 'DNAT' && isForwarded));

/** The conditions that do not depend on the client. */
const PACKET_TESTS = new Map<string, Test>([
  ['-p', ({ protocol }, name) => name === protocol],
  ['-d', ({ destination }, cidr) => isAmong(destination, cidr)],
  ['-o', leadsToContainer],
  ['--dport', hasPort],
  ['--dports', hasPort],
  ['--ports', hasPort],
  ['--ctorigdstport', ({ publishedPort }, list) => isInPorts(publishedPort, list)],
  ['--ctstate', hasState],
  ['--state', hasState],
  ['--ctdir', (_, direction) => direction === 'ORIGINAL'],
  ['--tcp-flags', (_, mask, set) => set === (mask.includes('SYN') ? 'SYN' : 'NONE')],
  ['--dst-type', ({ isForwarded }, types) => types.includes(isForwarded ? 'UNICAST' : 'LOCAL')],
]);

const isAboutClient = ({ option }: RuleMatch) => !PACKET_TESTS.has(option);

/** Conditions about the client are ignored. */
function matchesPacket({ conditions }: IptablesRule, packet: Packet): boolean {
  return conditions.every(
    ({ option, values: [value = '', second], isNegated }) =>
      PACKET_TESTS.get(option)?.(packet, value, second) !== isNegated,
  );
}

function matchesClient({ conditions }: IptablesRule, { link, source, traits }: Client): boolean {
  return conditions.filter(isAboutClient).every((condition) => {
    const { option, values, isNegated, module } = condition;
    if (option === '-i') return isLink(link, values[0] ?? '') !== isNegated;
    if (option === '-s') return isAmong(source, values[0] ?? '') !== isNegated;
    // A single packet is within every rate.
    return module === 'limit' || traits.includes(traitOf(condition)) !== isNegated;
  });
}

function drops(table: IptablesTable, start: string, packet: Packet, client: Client): boolean {
  const known = new Map<string, string>();
  const walk = (name: string, depth: number): string => {
    const chain = table.get(name);
    if (chain === undefined) return name === 'REJECT' ? 'DROP' : name;
    if (depth > DEPTH_MAX) return 'RETURN';
    return known.getOrInsertComputed(name, () => {
      for (const rule of chain.rules) {
        if (!matchesPacket(rule, packet) || !matchesClient(rule, client)) continue;
        const verdict = walk(rule.target, depth + 1);
        if (verdict === 'DROP' || verdict === 'ACCEPT') return verdict;
        if (rule.target === 'RETURN' || rule.isGoto) break;
      }
      return chain.policy ?? 'RETURN';
    });
  };
  return walk(start, 0) === 'DROP';
}

/**
 * Returns the rules of a chain that concern the packet, with only their conditions about the client. ACCEPT becomes
 * RETURN, so that the result opens nothing that INPUT closes.
 *
 * @param known The results for the chains that were visited.
 */
function translate(
  table: IptablesTable,
  name: string,
  packet: Packet,
  known: Map<string, string[][]>,
  depth = 0,
): string[][] {
  const rules: string[][] = [];
  for (const rule of table.get(name)?.rules ?? []) {
    if (!matchesPacket(rule, packet)) continue;
    const { target } = rule;
    const conditions = formatConditions(rule.conditions.filter(isAboutClient));
    if (table.has(target) && depth < DEPTH_MAX) {
      const inner = known.getOrInsertComputed(target, () =>
        translate(table, target, packet, known, depth + 1),
      );
      const isDrop = inner[0]?.join(' ') === '-j DROP';
      if (inner.length > 0) rules.push([...conditions, '-j', isDrop ? 'DROP' : word(target)]);
    } else if (target === 'DROP' || target === 'REJECT') rules.push([...conditions, '-j', 'DROP']);
    else if (target === 'RETURN' || target === 'ACCEPT')
      rules.push([...conditions, '-j', 'RETURN']);
    if (/^-j (?:DROP|RETURN)$/.test(rules.at(-1)?.join(' ') ?? '')) break;
  }
  while (depth === 0 && rules.at(-1)?.at(-1) === 'RETURN') rules.pop();
  return rules.some((rule) => rule.at(-1) !== 'RETURN') ? rules : [];
}

/** Clients on the host itself never pass DOCKER-USER, so the loopback is left open. */
function commandsOf(
  program: string,
  rules: readonly string[][],
  protocol: string,
  ports: readonly ExposedPort[],
): string[] {
  const insert = (rule: readonly string[]) =>
    chunks(ports, PORTS_PER_RULE_MAX).map((some) => {
      const list = some.map(({ port }) => port).join(',');
      const to = some.length === 1 ? `--dport ${list}` : `-m multiport --dports ${list}`;
      const link = rule.includes('-i') ? '' : '! -i lo ';
      return `${program} -I INPUT ${link}-p ${protocol} ${to} ${rule.join(' ')}`;
    });
  if (rules.length === 1 && !rules.flat().join(' ').includes('! -i ')) return rules.flatMap(insert);
  const chain = `PUBLISHED-${protocol}-${ports[0]?.port}`;
  return [
    `${program} -N ${chain}`,
    ...rules.map((rule) => `${program} -A ${chain} ${rule.join(' ')}`),
    ...insert(['-j', chain]),
  ];
}
