/** Parses the sides of a fault between tasks. A side is a list of terms, such as `task:db.2` or `service:db:5432`. */
import { canonicalAddress, subnetOfCidr } from '../../base/ip-address.ts';
import { invalidFault } from './invalid.ts';
import { NAMES_MAX } from './messages.ts';

export interface Term {
  readonly kind: 'service' | 'stack' | 'attachment' | 'task' | 'address' | 'port';
  /** A name, an address or a subnet. Empty for the kind `port`, which matches every endpoint. */
  readonly value: string;
  /** The TCP or UDP port at this end of a connection; 0 for all packets. */
  readonly port: number;
}

const HAS_KIND =
  /(?:^|[ ,|-])(?:service|stack|attachment|container):|(?:^|[ ,|])(?:task|address|port):/i;
/** Names contain hyphens, so a hyphen separates sides only before a kind. */
const SEPARATOR = /\||-(?= ?(?:service|stack|attachment|container|task|address|port):)/gi;
const KIND = /^(service|stack|attachment|container|task|address|port): ?([^ ]{1,262})$/i;
/** What follows the hyphen in `service:user-service:8080`. */
const NAME_END_AND_PORT = /^(?!port)[a-z]{4,10}:\d{1,5}(?=$|[ ,|]|- ?[a-z]{4,10}:)/i;
const PORT_MAX = 65_535;

/** The key under which endpoints are matched, such as `service:db`. */
export const nameOf = ({ kind, value }: Term): string => `${kind}:${value}`;

export function formatTerm({ kind, value, port }: Term): string {
  if (kind === 'port') return `port:${port}`;
  if (port === 0) return `${kind}:${value}`;
  return `${kind}:${value.includes(':') ? `[${value}]` : value}:${port}`;
}

/** Returns `undefined` for a malformed term, which may have come from a peer. */
export function readTerm(text: string): Term | undefined {
  const [, written, rest = ''] = KIND.exec(text.trim()) ?? [];
  if (written === undefined) return undefined;
  // A container is an attachment, as in network policy.
  const kind = written.toLowerCase().replace('container', 'attachment') as Term['kind'];
  const [, name = rest, portText] =
    kind === 'port'
      ? ['', '', rest]
      : (/^\[([^\]]+)\](?::(.*))?$/.exec(rest) ?? /^([^:]+):([^:]*)$/.exec(rest) ?? []);
  const port = Number(portText ?? 0);
  if (portText !== undefined && !(/^\d+$/.test(portText) && port >= 1 && port <= PORT_MAX))
    return undefined;
  if (kind !== 'address' && !name.includes(':')) return { kind, value: name, port };
  const value = kind === 'address' || kind === 'task' ? readSubnet(name) : undefined;
  return value === undefined ? undefined : { kind, value, port };
}

function readSubnet(text: string): string | undefined {
  const [, written = '', length] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const address = canonicalAddress(written);
  if (address === undefined || length === undefined) return address;
  const isValid = Number(length) <= (address.includes(':') ? 128 : 32);
  return isValid ? subnetOfCidr(`${address}/${Number(length)}`) : undefined;
}

export const readTerms = (side: readonly string[]): Term[] =>
  side.flatMap((text) => readTerm(text) ?? []);

/**
 * Returns the sides in canonical form, or `undefined` if `where` names nodes.
 *
 * @param exists Tells `service:a-service:80`, a port, from two services of which the second is called `80`.
 * @throws SwarmError SWARM_INVALID
 */
export function parseSides(
  where: string,
  exists: (name: string) => boolean,
): string[][] | undefined {
  if (!HAS_KIND.test(where)) return undefined;
  const separated = where.replace(SEPARATOR, (separator, at: number) => {
    const tail = readTerm(NAME_END_AND_PORT.exec(where.slice(at + 1, at + 40))?.[0] ?? '');
    return tail === undefined || exists(nameOf(tail)) ? '|' : separator;
  });
  const sides = separated.split('|').map((side) => side.split(',').map(parseTerm));
  if (sides.flat().length > NAMES_MAX)
    throw invalidFault(
      `a fault can have at most ${NAMES_MAX} names: name a stack, or add several faults`,
    );
  return sides;
}

function parseTerm(text: string): string {
  const term = readTerm(text);
  if (term !== undefined) return formatTerm(term);
  const shown = text.trim().slice(0, 80);
  if (/^address:/i.test(shown))
    throw invalidFault(
      `'${shown}' is not an IP address or subnet: write for example address:192.0.2.0/24, address:192.0.2.9:443 or address:[2001:db8::9]:443`,
    );
  if (/^port:|:[^:]*:/i.test(shown))
    throw invalidFault(
      `'${shown}' needs one port from 1 to ${PORT_MAX}: write for example service:db:5432 or port:5432`,
    );
  throw invalidFault(
    `'${shown}' is not a name such as service:web, task:web.2 or stack:shop: write for example service:web-service:db`,
  );
}
