import type { FaultTarget } from '../wire/messages.ts';
import { type Destination, faultHost } from '../wire/packet.ts';

interface Subnet {
  readonly host: string;
  readonly prefixLength: number | undefined;
}

interface Rule<Value> extends Subnet {
  readonly target: FaultTarget;
  readonly except: readonly Subnet[];
  readonly value: Value;
  readonly rank: number;
}

/** Finds the faults that apply to a packet. The kernel's filter is coarser; this match is the one that counts. */
export class Classifier<Value extends { readonly faultId: string }> {
  /** By scope and address. */
  readonly #hosts = new Map<string, Rule<Value>[]>();
  /** By scope. */
  readonly #subnets = new Map<string, Rule<Value>[]>();
  #size = 0;

  /** Add the targets of one fault consecutively. */
  add(target: FaultTarget, value: Value): void {
    const { address, scope = '', prefixLength } = target;
    const host = faultHost(address);
    const rules =
      prefixLength === undefined
        ? this.#hosts.getOrInsertComputed(scope + host, () => [])
        : this.#subnets.getOrInsertComputed(scope, () => []);
    const except = (target.except ?? []).map(parseSubnet);
    rules.push({ target, host, prefixLength, except, value, rank: this.#size++ });
  }

  /** Returns one value per fault, in the order of `add`. Several can match, as for peers behind one NAT address. */
  find(to: Destination): Value[] {
    const { scope = '', host } = to;
    let rules = this.#hosts.get(scope + host) ?? [];
    const subnets = this.#subnets.get(scope)?.filter((rule) => contains(rule, host));
    if (subnets !== undefined) rules = [...rules, ...subnets].sort((a, b) => a.rank - b.rank);
    const found: Value[] = [];
    for (const { target, except, value } of rules) {
      if (target.onlyLink !== undefined && target.onlyLink !== to.link) continue;
      if (except.some((subnet) => contains(subnet, host))) continue;
      if (found.at(-1)?.faultId !== value.faultId && hasPorts(target, to)) found.push(value);
    }
    return found;
  }
}

function hasPorts({ port, ports }: FaultTarget, to: Destination): boolean {
  if (ports === undefined) return port === 0 || port === to.port || port === to.sourcePort;
  const { local, remote } = ports;
  return (local === 0 || local === to.sourcePort) && (remote === 0 || remote === to.port);
}

function parseSubnet(cidr: string): Subnet {
  const [address = '', length] = cidr.split('/');
  return { host: faultHost(address), prefixLength: Number(length) };
}

function contains({ host: subnet, prefixLength = 0 }: Subnet, host: string): boolean {
  if (subnet.length !== host.length) return false;
  for (let i = 0, bits = prefixLength; bits > 0; i++, bits -= 8)
    if ((subnet.charCodeAt(i) ^ host.charCodeAt(i)) >> Math.max(0, 8 - bits)) return false;
  return true;
}
