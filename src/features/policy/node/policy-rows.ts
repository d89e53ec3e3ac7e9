import { networkIdsOf, type TableEndpoint, vipsOn } from '../../../agent/swarm/table-inputs.ts';
import type { TableFollower, TableSources } from '../../../agent/swarm/table-publisher.ts';
import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import {
  ANY_SOURCE,
  type IdentityPolicy,
  type Mac,
  type PolicyRule,
  parseMac,
  type TablesChange,
} from '../../../dataplane/overlay/index.ts';
import { NAMESPACE_LABEL, type ServiceEntry } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import {
  type FindService,
  formatIdentity,
  type Identity,
  type IdentityKey,
  identifyEndpoint,
  listFleetSources,
  type Policy,
  parsePolicyIdentity,
  readIngressPolicy,
  readPolicy,
  resolveSource,
} from '../index.ts';

interface Place {
  readonly vni: number;
  readonly mac: number;
}

/** An endpoint claims a MAC. Two claim the same while the record of a lost node's task outlasts its address. */
interface Claim extends Place {
  readonly networkId: string;
  readonly identityMac: number | undefined;
  readonly identity: IdentityKey;
  readonly isLocal: boolean;
}

/** What has been written for one identity, and what it depends on. */
interface Written {
  /** The key is that of the row. */
  readonly rows: ReadonlyMap<string, { readonly networkId: string; readonly json: string }>;
  /** The rules have looked these services up. */
  readonly lookups: ReadonlySet<string>;
}

type ListMembers = (source: string) => readonly string[];

const serviceKey = (name: string) => formatIdentity({ kind: 'service', name });
const macKey = ({ vni, mac }: Place) => `${vni} ${mac}`;

/**
 * Derives the rows `identities` and `policies` of the data process. A changed endpoint costs one row. A changed service
 * costs its own policies, and those that name it if it appears, disappears or changes its stack.
 */
export class PolicyRows implements TableFollower {
  readonly #options: TableSources;
  readonly #beforeWrite: (() => void) | undefined;
  /** The key is the name. */
  readonly #services = new Map<string, ServiceEntry>();
  /** A removed service keeps its rules and its stack until its last task has ended. The key is its name. */
  readonly #removed = new Map<string, Labels>();
  readonly #claims = new Map<string, Claim>();
  readonly #claimsByMac = new MultiMap<string, Claim>();
  readonly #claimsByIdentity = new MultiMap<IdentityKey, Claim>();
  readonly #localByIdentity = new MultiMap<IdentityKey, Claim>();
  readonly #written = new Map<IdentityKey, Written>();
  /** The services of fleets by the sources that name them at all sites, and the reverse. */
  readonly #members = new MultiMap<string, string>();
  readonly #fleetSources = new Map<string, readonly string[]>();
  /** Lists the identities whose rules have looked up a service's name, or the members of a source. */
  readonly #readers = new MultiMap<string, IdentityKey>();
  readonly #rowsByNetwork = new MultiMap<string, string>();
  readonly #changedMacs = new Map<string, Place>();
  readonly #changedIdentities = new Set<IdentityKey>();
  #swarm: Labels = {};

  constructor(options: TableSources, beforeWrite?: () => void) {
    this.#beforeWrite = beforeWrite;
    this.#options = options;
  }

  hasPolicyOn(networkId: string): boolean {
    return this.#rowsByNetwork.has(networkId);
  }

  setEndpoint(id: string, endpoint: TableEndpoint | undefined, isLocal: boolean): void {
    const before = this.#claims.get(id);
    const after = endpoint && this.#claimOf(endpoint, isLocal);
    if (JSON.stringify(before) === JSON.stringify(after)) return;
    setOrDelete(this.#claims, id, after);
    if (after !== undefined) this.#index(after, true);
    if (before !== undefined) this.#index(before, false);
  }

  setService(before: ServiceEntry | undefined, after: ServiceEntry | undefined): void {
    const { name = '', labels = {} } = after ?? before ?? {};
    // A new service of the same name may have come first.
    if (after === undefined && this.#services.get(name) !== before) return;
    const known = this.#find(name);
    setOrDelete(this.#services, name, after);
    const lingers = after === undefined && this.#claimsByIdentity.has(serviceKey(name));
    setOrDelete(this.#removed, name, lingers ? labels : undefined);
    this.#changedIdentities.add(serviceKey(name));
    if (known?.[NAMESPACE_LABEL] !== this.#find(name)?.[NAMESPACE_LABEL])
      this.#onStackChanged(name);
    this.#syncMember(name);
  }

  #syncMember(name: string): void {
    const before = this.#fleetSources.get(name) ?? [];
    const after = listFleetSources(name, this.#find(name));
    if (before.join() === after.join()) return;
    setOrDelete(this.#fleetSources, name, after.length > 0 ? after : undefined);
    for (const source of before) this.#members.set(source, name, false);
    for (const source of after) this.#members.set(source, name);
    for (const source of [...before, ...after])
      for (const reader of this.#readers.get(source)) this.#changedIdentities.add(reader);
  }

  networksChanged(): void {
    for (const name of this.#services.keys()) this.#changedIdentities.add(serviceKey(name));
    for (const identity of this.#localByIdentity.keys()) this.#changedIdentities.add(identity);
  }

  write({ tables, macs }: TablesChange): void {
    this.#beforeWrite?.();
    const swarm = this.#options.assignments().cluster.policyLabels ?? {};
    if (JSON.stringify(swarm) !== JSON.stringify(this.#swarm)) this.networksChanged();
    this.#swarm = swarm;
    for (const one of macs) this.#changedMacs.set(macKey(one), one);
    for (const place of this.#changedMacs.values()) this.#writeIdentity(place, tables);
    this.#changedMacs.clear();
    for (const identity of this.#changedIdentities) this.#writePolicies(identity);
    this.#changedIdentities.clear();
  }

  #claimOf(endpoint: TableEndpoint, isLocal: boolean): Claim | undefined {
    const network = this.#options.networks.get(endpoint.networkId);
    const mac = parseMac(endpoint.mac);
    if (network === undefined || mac === undefined) return undefined;
    const identity = formatIdentity(identifyEndpoint(endpoint, network.spec.ingress));
    const identityMac = parseMac(endpoint.identityMac ?? '');
    return { networkId: network.id, vni: network.vni, mac, identityMac, identity, isLocal };
  }

  #index(claim: Claim, isPresent: boolean): void {
    const { identity } = claim;
    this.#claimsByMac.set(macKey(claim), claim, isPresent);
    this.#claimsByIdentity.set(identity, claim, isPresent);
    this.#changedMacs.set(macKey(claim), claim);
    if (claim.isLocal) {
      this.#localByIdentity.set(identity, claim, isPresent);
      this.#changedIdentities.add(identity);
    }
    if (this.#claimsByIdentity.has(identity)) return;
    const ended = parsePolicyIdentity(identity);
    if (ended.kind === 'service' && this.#removed.delete(ended.name))
      this.#onStackChanged(ended.name);
  }

  #find(name: string): Labels | undefined {
    return this.#services.get(name)?.labels ?? this.#removed.get(name);
  }

  #onStackChanged(name: string): void {
    this.#syncMember(name);
    for (const reader of this.#readers.get(name)) this.#changedIdentities.add(reader);
    for (const claim of this.#claimsByIdentity.get(serviceKey(name)))
      this.#changedMacs.set(macKey(claim), claim);
  }

  /** The FDB has chosen among the claims. If old records leave its choice in doubt, the MAC has no identity. */
  #writeIdentity({ vni, mac }: Place, tables: TablesChange['tables']): void {
    const key = macKey({ vni, mac });
    const entry = tables.segments.get(vni)?.fdb.get(mac as Mac);
    const holders = this.#claimsByMac
      .get(key)
      .values()
      .filter(
        ({ identityMac, isLocal }) =>
          entry?.isStatic === false &&
          entry.identityMac === identityMac &&
          isLocal === (entry.port !== undefined),
      )
      .toArray();
    const [identity, other] = new Set(holders.map((holder) => holder.identity));
    const parsed = parsePolicyIdentity(identity ?? '');
    const stack =
      parsed.kind === 'service' ? this.#find(parsed.name)?.[NAMESPACE_LABEL] : undefined;
    const group = stack === undefined ? undefined : `stack:${stack}`;
    const isCertain = identity !== undefined && other === undefined;
    this.#options.data.set(
      'identities',
      key,
      isCertain ? { vni, mac, identity, group } : undefined,
    );
  }

  #writePolicies(identity: IdentityKey): void {
    const { data } = this.#options;
    const before = this.#written.get(identity);
    const lookups = new Set<string>();
    const find: FindService = (name) => {
      lookups.add(name);
      return this.#find(name);
    };
    const listMembers: ListMembers = (source) => {
      lookups.add(source);
      return [...this.#members.get(source)].sort();
    };
    const rows = new Map<string, { networkId: string; json: string }>();
    for (const [networkId, row] of this.#derive(identity, find, listMembers)) {
      const key = `${row.vni} ${identity}`;
      const json = JSON.stringify(row);
      rows.set(key, { networkId, json });
      if (before?.rows.get(key)?.json !== json) data.set('policies', key, row);
    }
    for (const [key, { networkId }] of before?.rows ?? []) {
      this.#rowsByNetwork.set(networkId, key, false);
      if (!rows.has(key)) data.set('policies', key, undefined);
    }
    for (const [key, { networkId }] of rows) this.#rowsByNetwork.set(networkId, key);
    for (const name of before?.lookups ?? []) this.#readers.set(name, identity, false);
    for (const name of lookups) this.#readers.set(name, identity);
    setOrDelete(this.#written, identity, rows.size === 0 ? undefined : { rows, lookups });
  }

  /** A service has a policy on each of its networks that this node takes part in, because its clients may run here. */
  *#derive(
    key: IdentityKey,
    find: FindService,
    listMembers: ListMembers,
  ): Generator<[networkId: string, IdentityPolicy]> {
    const identity = parsePolicyIdentity(key);
    if (identity.kind === 'ingress' || identity.kind === 'gateway') return;
    const service = identity.kind === 'service' ? this.#services.get(identity.name) : undefined;
    const local = new Set(Array.from(this.#localByIdentity.get(key), (one) => one.networkId));
    const networks = [...new Set([...networkIdsOf(service), ...local])].flatMap(
      (id) => this.#options.networks.get(id) ?? [],
    );
    if (networks.length === 0) return;
    const labels = { service: this.#labelsOf(identity), swarm: this.#swarm };
    const overlays = networks.flatMap(({ spec }) => (spec.ingress ? [] : [spec.labels]));
    for (const { id, vni, spec } of networks) {
      if (spec.ingress && !local.has(id)) continue;
      const policy = spec.ingress
        ? readIngressPolicy(labels, overlays)
        : readPolicy({ ...labels, network: spec.labels });
      if (policy === undefined) continue;
      const vips = service === undefined || spec.ingress ? [] : vipsOn(service, id);
      yield [
        id,
        { vni, identity: key, mode: policy.mode, rules: rulesOf(policy, find, listMembers), vips },
      ];
    }
  }

  /** A task has the labels from when it was made. They serve if this agent has never known its service. */
  #labelsOf(identity: Identity): Labels | undefined {
    if (identity.kind !== 'service') return undefined;
    const { tasks } = this.#options.assignments();
    return (
      this.#find(identity.name) ??
      tasks.findLast(({ serviceName }) => serviceName === identity.name)?.serviceLabels
    );
  }
}

function rulesOf(
  { rules, isIngressNetwork }: Policy,
  find: FindService,
  listMembers: ListMembers,
): PolicyRule[] {
  if (isIngressNetwork) return [{ source: formatIdentity({ kind: 'ingress' }) }];
  return rules.flatMap((rule) => {
    const source = resolveSource(rule, find);
    const key = source.kind === 'any' ? ANY_SOURCE : `${source.kind}:${source.name}`;
    // An identity has only one group, so a fleet's services are listed one by one.
    return [key, ...listMembers(key).map(serviceKey)].map((one) => ({
      source: one,
      ports: rule.ports,
    }));
  });
}
