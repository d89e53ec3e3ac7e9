/**
 * The DNS names that a deployer's service may claim: its name, its aliases and its tasks' hostname. On a network that
 * others use, such a name would also answer for their services, or for a name on the internet.
 */
import { groupBy } from '../../../base/collections.ts';
import { listNetworks, type ServiceSpec } from '../../../model/service-model.ts';
import { type DeployerScope, type ScopeViolation, stackOf, violation } from './scope.ts';
import { FIXED_FIELDS } from './task.ts';

interface Claim {
  readonly kind: 'alias' | 'hostname';
  /** In lower case. In a hostname, `#` stands for the task's slot, and `?` for an id or the node's name. */
  readonly name: string;
  /** The network's id. */
  readonly target: string;
  readonly stack: string | undefined;
  /** The service's name without `STACK_`. Both CLIs add it as an alias. */
  readonly isShort: boolean;
}

/** Any template that remains could expand to any name. */
const readHostname = ({ name, task }: ServiceSpec) =>
  task.container.hostname
    ?.replace(/\{\{ ?\.Service\.Name ?\}\}/g, () => name)
    .replace(/\{\{ ?\.Task\.Name ?\}\}/g, () => `${name}.#.?`)
    .replace(FIXED_FIELDS, (field) => (field.includes('Slot') ? '#' : '?'))
    .replace(/\.$/, '');

function listClaims(spec: ServiceSpec): Claim[] {
  const stack = stackOf(spec.labels);
  const hostname = readHostname(spec);
  return listNetworks(spec).flatMap(({ target, aliases = [] }) => {
    const claim = (kind: Claim['kind'], written: string) => {
      const isShort = stack !== undefined && spec.name === `${stack}_${written}`;
      return { kind, name: written.toLowerCase(), target, stack, isShort };
    };
    const names = [spec.name, ...aliases];
    return [
      ...names.map((name) => claim('alias', name)),
      ...(hostname && !names.includes(hostname) ? [claim('hostname', hostname)] : []),
    ];
  });
}

const isOnNetwork = (spec: ServiceSpec, id: string) =>
  listNetworks(spec).some(({ target }) => target === id);

const withoutNumbers = (name: string) => name.replace(/[\d#]+/g, '#');

/** Returns a function that finds the other services' claims with which a claim competes. */
function indexRivals(others: readonly ServiceSpec[]) {
  const similar = groupBy(others.flatMap(listClaims), ({ name }) => withoutNumbers(name));
  const find = (name: string) =>
    similar
      .get(withoutNumbers(name))
      ?.filter((one) => one.name === name || `${one.name}${name}`.includes('#')) ?? [];
  return ({ kind, name }: Claim, network: string): Claim[] => {
    // Each name also resolves as NAME.NETWORK, which can spell `tasks.SERVICE` or `SLOT.SERVICE`.
    const names = [
      name,
      `${name}.${network}`,
      ...(/^(?:tasks|[\d#]+)$/.test(name) ? [network] : []),
    ];
    // Many stacks use the same template, and each task prefers the hostnames of its own stack.
    const isTemplate = kind === 'hostname' && /[#?]/.test(name);
    return names.flatMap(find).filter((one) => !(isTemplate && one.name === name));
  };
}

/** Returns whether a name cannot be on the internet. That includes the service's own `SERVICE.SLOT.ID`. */
function isPlain({ kind, name }: Claim, service: ServiceSpec): boolean {
  if (kind === 'alias') return /^[\w-]+$/.test(name);
  const [first = '', ...rest] = name.split('.');
  const isOwn = [first, `${stackOf(service.labels)}_${first}`].some(
    (one) => one.toLowerCase() === service.name.toLowerCase(),
  );
  return /^[\w#?-]+$/.test(first) && rest.every((label) => isOwn && /^[#?]$/.test(label));
}

function refuse({ kind, name }: Claim, service: string, network: string): ScopeViolation[] {
  if (kind === 'hostname' && /[^\w.-]/.test(name))
    return violation(
      `this hostname template on the shared network ${network}`,
      `name=${service}.hostname`,
    );
  return violation(`the ${kind} ${name} on the shared network ${network}`, `name=${name}`);
}

/** @param stored The spec that an update replaces. Its claims stay valid. */
export function dnsNameViolations(
  scope: DeployerScope,
  spec: ServiceSpec,
  stored: ServiceSpec | undefined,
  others: readonly ServiceSpec[],
): ScopeViolation[] {
  const findRivals = indexRivals(others);
  const keyOf = ({ kind, target, name }: Claim) => `${kind} ${target} ${name}`;
  const kept = new Set(stored && listClaims(stored).map(keyOf));
  const own = groupBy(listClaims(spec), ({ target }) => target);
  return scope.swarm.networks.flatMap(({ id, spec: network }) => {
    const clients = own.has(id) ? others.filter((one) => isOnNetwork(one, id)) : [];
    if (clients.length === 0 && scope.isOwn(stackOf(network.labels))) return [];
    return (own.get(id) ?? []).flatMap((claim) => {
      // An alias takes precedence over upstream DNS and a hostname does not, so a stored hostname allows no alias.
      if (kept.has(keyOf(claim)) || kept.has(keyOf({ ...claim, kind: 'alias' }))) return [];
      const { name, isShort } = claim;
      const rivals = findRivals(claim, network.name.toLowerCase());
      // A resolver merges all networks of its task, but a name of the task's own stack hides all others of its kind.
      const isCaptured = (client: ServiceSpec) => {
        const seen = rivals.filter(({ target }) => isOnNetwork(client, target));
        const isHidden = seen.some(
          ({ stack, kind }) =>
            stack && stack === stackOf(client.labels) && [claim.kind, 'alias'].includes(kind),
        );
        return !isHidden && seen.some((one) => !(isShort && one.isShort && own.has(one.target)));
      };
      const isTaken = rivals.some((one) => one.target === id && !(isShort && one.isShort));
      const isForeign = !isPlain(claim, spec) || scope.isForeignDnsName(name);
      return isForeign || isTaken || clients.some(isCaptured)
        ? refuse(claim, spec.name, network.name)
        : [];
    });
  });
}
