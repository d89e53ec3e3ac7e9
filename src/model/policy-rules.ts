/** The values of the labels `shoal.accept` and `shoal.reach`. They are stored, so valid text must stay valid. */
import ipaddr from 'ipaddr.js';
import { canonicalAddress } from '../base/ip-address.ts';
import type { Syntax } from './label-values.ts';

export const RULES_MAX = 1024;

export const isPolicyLabel = (name: string) =>
  name === 'shoal.accept' || name === 'shoal.reach' || name === 'shoal.policy';

/** `icmp` stands for echo requests of both address families. */
export type RuleProtocol = 'tcp' | 'udp' | 'icmp';

export interface Ports {
  readonly protocol: RuleProtocol;
  /** The range includes both ends. It is 0 to 65535 for a whole protocol, and so always for `icmp`. */
  readonly from: number;
  readonly to: number;
}

export type RuleSource =
  | { readonly kind: 'any' }
  /** A `name` is a service of the destination's stack if there is one, and otherwise a service's full name. */
  | { readonly kind: 'name' | 'service' | 'stack' | 'attachment'; readonly name: string };

export interface AcceptRule {
  readonly source: RuleSource;
  /** A rule without ports allows every protocol. */
  readonly ports?: Ports;
}

export interface ReachRule {
  /** `target` is `any`, `host`, `internet`, or a canonical CIDR without host bits. */
  readonly target: string;
  readonly ports?: Ports;
}

/** The target `internet` leaves out these blocks of IANA's special-purpose registries, multicast and the reserved rest. */
export const NOT_INTERNET = [
  '0.0.0.0/8',
  '10.0.0.0/8',
  '100.64.0.0/10',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '172.16.0.0/12',
  '192.0.0.0/24',
  '192.168.0.0/16',
  '198.18.0.0/15',
  '224.0.0.0/3',
];
/** The block of global unicast addresses. */
export const INTERNET6 = '2000::/3';

const PORT_MAX = 65_535;
const NAME = /^[a-zA-Z0-9][\w.-]{0,254}$/;
const QUOTED_CHARS_MAX = 80;

/** A container is an attachment to all other nodes, because its record does not tell them apart. */
const PREFIXES = new Map<string, 'service' | 'stack' | 'attachment'>([
  ['service', 'service'],
  ['stack', 'stack'],
  ['attachment', 'attachment'],
  ['container', 'attachment'],
]);

/** Returns whether a rule would read this name of a service as a keyword, so that it needs `service:`. */
export function isRuleKeyword(name: string): boolean {
  return ['any', 'none', ...PREFIXES.keys()].includes(name.toLowerCase());
}

/** Parses `443`, `53/udp`, `8000-8100/tcp` or a protocol's name. A string is the reason why the text is invalid. */
export function parsePorts(text: string): Ports | string {
  const lower = text.toLowerCase();
  if (lower === 'tcp' || lower === 'udp' || lower === 'icmp')
    return { protocol: lower, from: 0, to: PORT_MAX };
  const match = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp))?$/.exec(lower);
  if (match === null) return 'ports are written as 443, 53/udp, 8000-8100/tcp, tcp, udp or icmp';
  const [from, to] = [Number(match[1]), Number(match[2] ?? match[1])];
  if (from < 1 || to > PORT_MAX) return `a port is a number from 1 to ${PORT_MAX}`;
  if (from > to) return 'a range of ports begins with the lower one';
  return { protocol: match[3] === 'udp' ? 'udp' : 'tcp', from, to };
}

export function formatPorts({ protocol, from, to }: Ports): string {
  if (from === 0) return protocol;
  return `${from === to ? from : `${from}-${to}`}/${protocol}`;
}

function withPorts<Rule extends object>(rule: Rule, text: string | undefined): Rule | string {
  if (text === undefined) return rule;
  const ports = parsePorts(text.trim());
  return typeof ports === 'string' ? ports : { ...rule, ports };
}

function parseAcceptRule(text: string): AcceptRule | string {
  const parts = text.split(':').map((part) => part.trim());
  const first = parts[0]?.toLowerCase() ?? '';
  const kind = PREFIXES.get(first);
  const [name = '', ports, ...rest] = kind === undefined ? parts : parts.slice(1);
  if (canonicalAddress(text.split('/')[0] ?? '') !== undefined || /^\d+\.\d+\.\d+\./.test(text))
    return 'a source is a name, and addresses belong in shoal.allow-from or shoal.reach';
  if (rest.length > 0) return 'a rule is SOURCE or SOURCE:PORTS, and commas separate rules';
  if (first === 'any' || first === '*') return withPorts({ source: { kind: 'any' } }, ports);
  // No service has a dot in its name, but stacks and containers may.
  if (!NAME.test(name) || (name.includes('.') && kind !== 'stack' && kind !== 'attachment'))
    return "a source is a service's name, service:NAME, stack:NAME, container:NAME, attachment:NAME or any";
  if (kind === undefined && /^\d+$/.test(name))
    return `a rule begins with its source, as in any:${name}`;
  return withPorts({ source: { kind: kind ?? 'name', name } }, ports);
}

export function formatAcceptRule({ source, ports }: AcceptRule): string {
  const suffix = ports === undefined ? '' : `:${formatPorts(ports)}`;
  if (source.kind === 'any') return `any${suffix}`;
  return `${source.kind === 'name' ? '' : `${source.kind}:`}${source.name}${suffix}`;
}

/** An IPv6 address needs brackets or a prefix length before its ports. */
function splitTarget(text: string): readonly [target: string, ports: string | undefined] {
  const match =
    /^\[([^\]]*)\](?::(.*))?$/.exec(text) ??
    /^([^:/]*(?:\/\d+)?)(?::([^:]*))?$/.exec(text) ??
    /^([^/]*\/\d+):(.*)$/.exec(text);
  return [(match?.[1] ?? text).trim(), match?.[2]];
}

function parseReachRule(text: string): ReachRule | string {
  const [target, ports] = splitTarget(text);
  const word = target === '*' ? 'any' : target.toLowerCase();
  if (['any', 'host', 'internet'].includes(word)) return withPorts({ target: word }, ports);
  const [, literal = '', length] = /^([^/%]*)(?:\/(\d{1,3}))?$/.exec(target) ?? [];
  const address = canonicalAddress(literal);
  const isV6 = literal.includes(':');
  const bitsMax = isV6 ? 128 : 32;
  const bits = Number(length ?? bitsMax);
  if (address === undefined || address.includes(':') !== isV6 || bits > bitsMax)
    return 'a destination is an address, a CIDR, host, internet or any, but no DNS name';
  const family = isV6 ? ipaddr.IPv6 : ipaddr.IPv4;
  const base = canonicalAddress(family.networkAddressFromCIDR(`${address}/${bits}`).toString());
  return withPorts({ target: `${base}/${bits}` }, ports);
}

export function formatReachRule({ target, ports }: ReachRule): string {
  if (ports === undefined) return target;
  return `${target.includes(':') ? `[${target}]` : target}:${formatPorts(ports)}`;
}

/** Returns a label's value. */
export function joinRules(rules: readonly string[]): string {
  return rules.length === 0 ? 'none' : rules.join(',');
}

/** Returns advice for a list of ports such as `api:80,443`, whose comma begins another rule. */
function explainPortList(previous: string | undefined, item: string): string | undefined {
  const [, subject, ports = ''] = /^(.*):([^:]*)$/.exec(previous ?? '') ?? [];
  if ([ports.trim(), item].some((text) => typeof parsePorts(text) === 'string')) return undefined;
  return `each port needs a rule of its own, as in ${subject}:${item}`;
}

function listOf<Rule extends object>(
  parseRule: (text: string) => Rule | string,
  wanted: string,
): Syntax<readonly Rule[]> {
  const parseList = (text: string): Rule[] | string => {
    if (text.toLowerCase() === 'none') return [];
    // Line breaks separate rules too, as in a block of YAML.
    const items = text.split(/[,\n]/).flatMap((item) => item.trim() || []);
    if (items.length === 0) return "it is empty; write 'none' to allow nothing";
    if (items.length > RULES_MAX) return `it has more than ${RULES_MAX} rules`;
    const rules: Rule[] = [];
    for (const [i, item] of items.entries()) {
      const rule = item.toLowerCase() === 'none' ? "'none' must stand alone" : parseRule(item);
      if (typeof rule === 'string')
        return `in '${item.slice(0, QUOTED_CHARS_MAX).replace(/[^\x20-\x7e]/g, '?')}', ${explainPortList(items[i - 1], item) ?? rule}`;
      rules.push(rule);
    }
    return rules;
  };
  return {
    wanted,
    parse(text) {
      const rules = parseList(text);
      return typeof rules === 'string' ? undefined : rules;
    },
    explain(text) {
      const rules = parseList(text);
      return typeof rules === 'string' ? rules : undefined;
    },
  };
}

export const ACCEPT_RULES = listOf(
  parseAcceptRule,
  'none, or rules such as api:5432/tcp,stack:shop',
);
export const REACH_RULES = listOf(
  parseReachRule,
  'none, or rules such as 192.0.2.0/24:443/tcp,host:53/udp',
);
