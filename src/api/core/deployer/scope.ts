/** What belongs to a deployer, and how a spec is compared with a list of what it may contain. */
import { ownsStack, type Rights } from '../../../model/access.ts';
import type { Grant } from '../../../model/grants.ts';
import type { StackRow } from '../../../model/releases.ts';
import { NAMESPACE_LABEL, type ServiceObject } from '../../../model/service-model.ts';
import type * as model from '../../../model/swarm-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';

/** An object of the swarm, or one that a deployment is about to create. */
export interface Identified<Spec> {
  readonly id: string;
  readonly spec: Spec;
}

interface SwarmObjects {
  readonly cluster: model.ClusterObject;
  readonly nodes: readonly model.NodeView[];
  readonly networks: readonly Identified<model.NetworkSpec>[];
  readonly secrets: readonly Identified<model.SecretSpec>[];
  readonly configs: readonly Identified<model.SecretSpec>[];
  readonly services: readonly ServiceObject[];
  readonly stacks: readonly StackRow[];
  readonly credentials: readonly Rights[];
  /** Returns whether a subnet overlaps a node's address or route, or a reserved subnet. */
  isUnderlay(subnet: string): boolean;
}

/** Something in a spec that goes beyond the deployer's stacks. */
export interface ScopeViolation {
  /** Completes "may not use", and names the field. */
  readonly what: string;
  /** Any of these allows it. The first is the narrowest. */
  readonly grants: readonly Grant[];
  /** Completes "this needs", if the deployer can mend the spec without an admin. */
  readonly remedy?: string;
}

/** No object has a longer name. */
const NAME_CHARS_MAX = 255;

export const violation = (what: string, ...grants: Grant[]): ScopeViolation[] => [{ what, grants }];

export const stackOf = (labels: Labels = {}) => labels[NAMESPACE_LABEL];

type StackNames = ReadonlySet<string | undefined>;

function findPrefix(name: string, isStack: (prefix: string) => boolean): string | undefined {
  for (let end = Math.min(name.length, NAME_CHARS_MAX); end > 0; end--)
    if (name[end] === '_' && isStack(name.slice(0, end))) return name.slice(0, end);
  return undefined;
}

/** Decides which stacks and names a deployer owns, and which scope violations its grants do not cover. */
export class DeployerScope {
  readonly rights: Rights;
  readonly swarm: SwarmObjects;
  #knownStacks: StackNames | undefined;
  #lowerStacks: StackNames | undefined;

  constructor(rights: Rights, swarm: SwarmObjects) {
    this.rights = rights;
    this.swarm = swarm;
  }

  isOwn(stack: string | undefined): boolean {
    return ownsStack(this.rights, stack);
  }

  /** A name belongs to the longest known stack with which it begins: `shop_x_db` to `shop_x` rather than to `shop`. */
  ownerOf(name: string): string | undefined {
    // A fleet's new instance is not known yet.
    return findPrefix(name, (one) => this.#listStacks().has(one) || this.isOwn(one));
  }

  /** DNS ignores case, so `shop_db` also belongs to the stack `Shop`. @param name In lower case. */
  isForeignDnsName(name: string): boolean {
    this.#lowerStacks ??= new Set(Array.from(this.#listStacks(), (one) => one?.toLowerCase()));
    const owner = findPrefix(name, (one) => this.#lowerStacks?.has(one) === true);
    const stacks = this.rights.stacks.map((one) => one.toLowerCase());
    return owner !== undefined && !ownsStack({ ...this.rights, stacks }, owner);
  }

  #listStacks(): StackNames {
    const { swarm } = this;
    this.#knownStacks ??= new Set([
      ...[this.rights, ...swarm.credentials].flatMap(({ stacks }) => stacks),
      ...swarm.stacks.map((row) => row.name),
      ...[swarm.services, swarm.networks, swarm.secrets, swarm.configs]
        .flat()
        .map(({ spec }) => stackOf(spec.labels)),
    ]);
    return this.#knownStacks;
  }

  listUngranted(violations: readonly ScopeViolation[]): ScopeViolation[] {
    return violations.filter(
      ({ grants }) => !grants.some((one) => this.rights.grants.includes(one)),
    );
  }
}

type Plain = string | number | boolean | readonly string[];
type Rule<Value> = (value: Value, field: string) => readonly ScopeViolation[];

/** Only a plain value can be `free`, so that a new field at any depth does not compile until it has a rule. */
type Rules<Fields> = {
  readonly [Name in keyof Fields]-?:
    | Rule<NonNullable<Fields[Name]>>
    | (NonNullable<Fields[Name]> extends Plain ? 'free' : never);
};

export const freeFields = <Name extends string>(...names: Name[]) =>
  Object.fromEntries(names.map((name) => [name, 'free'])) as Record<Name, 'free'>;

export const refuseField = (_value: unknown, field: string) => violation(`the field ${field}`);

/** Returns the rule of an object. A field that is not listed is refused. */
export const fieldRules =
  <Fields extends object>(rules: NoInfer<Rules<Fields>>): Rule<Fields> =>
  (fields, path) =>
    Object.entries(fields).flatMap(([name, value]) => {
      const rule = Object.hasOwn(rules, name) ? rules[name as keyof Fields] : refuseField;
      if (rule === 'free' || value === undefined) return [];
      return (rule as Rule<unknown>)(value, path === '' ? name : `${path}.${name}`);
    });

export const eachItem =
  <Item>(rule: Rule<Item>): Rule<readonly Item[]> =>
  (items, field) =>
    items.flatMap((item) => rule(item, field));

/** Returns the rule of a map whose keys must match. */
export const keyRule =
  (allowed: RegExp, grantOf?: (key: string) => Grant): Rule<Labels> =>
  (map, field) =>
    Object.keys(map).flatMap((key) =>
      allowed.test(key) ? [] : violation(`${key} in ${field}`, ...(grantOf ? [grantOf(key)] : [])),
    );
