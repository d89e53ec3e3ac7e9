/** What a deployer's networks, secrets and configs may have. */
import ipaddr from 'ipaddr.js';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { NetworkSpec, SecretSpec, SubnetSpec } from '../../../model/swarm-model.ts';
import { labelViolations } from './labels.ts';
import {
  type DeployerScope,
  eachItem,
  fieldRules,
  freeFields,
  keyRule,
  refuseField,
  type ScopeViolation,
  stackOf,
  violation,
} from './scope.ts';

type Named = Pick<SecretSpec, 'name' | 'labels'>;

/** The store refuses to switch off the encryption that a swarm requires. */
const NETWORK_OPTIONS = /^(?:encrypted|com\.docker\.network\.driver\.mtu)$/;
/** The shortest prefix in each private range. Larger subnets would leave no room for other stacks. */
const PREFIX_BITS_MIN: Readonly<Record<string, number>> = { private: 16, uniqueLocal: 48 };

/** An object stays in its stack. Its name says so too, because policy, DNS and labels refer to names. */
export function identityViolations(
  scope: DeployerScope,
  spec: Named,
  stored?: Named,
): ScopeViolation[] {
  const { name, labels } = spec;
  const stack = stackOf(labels);
  if (stored !== undefined && stackOf(stored.labels) !== stack)
    return violation(`another value of the label ${NAMESPACE_LABEL}`);
  if (!scope.isOwn(stack)) {
    const { stacks } = scope.rights;
    const remedy = `--label ${NAMESPACE_LABEL}=${stacks.length === 1 ? stacks[0] : 'STACK'}`;
    if (stack === undefined) return [{ what: `${name} without a stack`, grants: [], remedy }];
    return violation(
      `the stack ${stack} in the label ${NAMESPACE_LABEL} (its stacks are ${stacks.join(', ')})`,
    );
  }
  const owner = scope.ownerOf(name);
  if (stored?.name === name || (name.startsWith(`${stack}_`) && scope.isOwn(owner))) return [];
  const why = owner && owner !== stack ? `belongs to the stack ${owner}` : `lacks ${stack}_`;
  return violation(`the name ${name}, which ${why}`, `name=${name}`);
}

export function blobViolations(scope: DeployerScope, spec: SecretSpec, stored?: SecretSpec) {
  const fields = fieldRules<SecretSpec>({
    name: 'free',
    labels: labelViolations(scope, stackOf(spec.labels)),
    // A template reads only the secrets, configs and variables of the task that has it.
    templating: fieldRules({ name: 'free', options: () => [] }),
  });
  return [...identityViolations(scope, spec, stored), ...fields(spec, '')];
}

export function networkViolations(scope: DeployerScope, spec: NetworkSpec) {
  // The HTTP proxy joins the network, and would send it the traffic of any address in its subnet.
  const subnet = (cidr: string, field: string) => {
    const [address, bits = 0] = ipaddr.isValidCIDR(cidr) ? ipaddr.parseCIDR(cidr) : [];
    const isPrivate = bits >= (PREFIX_BITS_MIN[address?.range() ?? ''] ?? Infinity);
    if (isPrivate && !scope.swarm.isUnderlay(cidr)) return [];
    const why = isPrivate ? 'the hosts use' : 'is public or too large';
    return violation(`${cidr} as ${field}, which ${why}`, `subnet=${cidr}`);
  };
  const fields = fieldRules<NetworkSpec>({
    ...freeFields('name', 'internal', 'ipv6'),
    labels: labelViolations(scope, stackOf(spec.labels)),
    driver: (driver, field) => (driver === 'overlay' ? [] : refuseField(driver, field)),
    driverOptions: keyRule(NETWORK_OPTIONS),
    // Only an admin can attach anything.
    attachable: 'free',
    ingress: (isSet, field) => (isSet ? refuseField(isSet, field) : []),
    ipamDriver: (driver, field) => (driver === 'default' ? [] : refuseField(driver, field)),
    ipamOptions: (options, field) => (Object.keys(options).length ? refuseField(0, field) : []),
    ipam: eachItem(
      fieldRules<SubnetSpec>({ subnet, gateway: 'free', ipRange: 'free', auxAddresses: () => [] }),
    ),
  });
  return [...identityViolations(scope, spec), ...fields(spec, '')];
}
