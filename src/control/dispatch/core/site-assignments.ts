/**
 * Keeps the services and networks of a site from the nodes that do not need them, so that neither what a node stores
 * nor what it is sent grows with the number of sites.
 *
 * A node's *home sites* are those of its labels, of its tasks, and of the networks that it is attached to. It gets:
 * - all services and networks of its home sites, and the grant lists that have changed only for those sites;
 * - another site's service if both are on one network other than the ingress network;
 * - everything if it is a manager, whose status page and problem rules cover the swarm.
 */
import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import type { GrantList } from '../../../model/endpoint-grants.ts';
import type { ServiceEntry } from '../../../model/service-model.ts';
import { siteOfNetwork, siteOfService } from '../../../model/site-rows.ts';
import { foldSite } from '../../../model/sites.ts';
import type { NetworkId, NetworkObject, NodeId, ServiceId } from '../../../model/swarm-model.ts';
import type { AssignmentsChange, TableChange } from '../wire/messages.ts';
import { type AssignmentsSource, diffTable, type SharedAssignments } from './assignments.ts';
import type { OwnAssignments } from './own-assignments.ts';
import { reduceNetwork, reduceService } from './withheld-labels.ts';

/** The rows that one node gets in addition to the shared assignments. */
export interface SiteView {
  /** The node's home sites, folded, and the ids of its networks and of its tasks' services. A row that is filed under one of them concerns it. */
  readonly interests: ReadonlySet<string>;
  readonly networks: ReadonlyMap<NetworkId, NetworkObject>;
  readonly services: ReadonlyMap<ServiceId, ServiceEntry>;
  readonly grantLists: ReadonlyMap<NodeId, GrantList>;
}

export const NO_SITE_VIEW: SiteView = {
  interests: new Set(),
  networks: new Map(),
  services: new Map(),
  grantLists: new Map(),
};

type SiteLists = NonNullable<AssignmentsSource['siteLists']>;

/** Every row is also filed under this interest, which managers have. */
const EVERYTHING = '*';

/** Divides one table into the rows for all nodes and those of sites. */
class DividedTable<Id, Row extends { readonly id: Id }> {
  shared: ReadonlyMap<Id, Row> = new Map();
  all: ReadonlyMap<Id, Row> = new Map();
  readonly #byInterest = new MultiMap<string, Row>();
  readonly #interestsOf: (row: Row) => readonly string[];

  /** @param interestsOf Returns none for a row that all nodes get. */
  constructor(interestsOf: (row: Row) => readonly string[]) {
    this.#interestsOf = interestsOf;
  }

  /** Adds the interests of the changed rows to `changed`. */
  update(all: ReadonlyMap<Id, Row>, changed: Set<string>): void {
    const { put = [], remove = [] } = diffTable(this.all, all) ?? {};
    let copy: Map<Id, Row> | undefined;
    for (const id of [...remove, ...put.map((row) => row.id)]) {
      const [before, after] = [this.all.get(id), all.get(id)];
      if (before !== undefined) this.#file(before, false, changed);
      const shared = after !== undefined && this.#file(after, true, changed) ? undefined : after;
      if (shared === this.shared.get(id)) continue;
      copy ??= new Map(this.shared);
      setOrDelete(copy, id, shared);
    }
    this.shared = copy ?? this.shared;
    this.all = all;
  }

  select(interests: Iterable<string>): ReadonlyMap<Id, Row> {
    const rows = [...interests].flatMap((interest) => [...this.#byInterest.get(interest)]);
    return new Map(rows.map((row) => [row.id, row]));
  }

  /** @returns Whether the row is a site's. */
  #file(row: Row, isPresent: boolean, changed: Set<string>): boolean {
    const interests = this.#interestsOf(row);
    if (interests.length === 0) return false;
    for (const interest of [EVERYTHING, ...interests]) {
      this.#byInterest.set(interest, row, isPresent);
      changed.add(interest);
    }
    return true;
  }
}

export class SiteAssignments {
  /** A site has had a row since this object was created. */
  hasSites = false;
  readonly #networks = new DividedTable<NetworkId, NetworkObject>((network) => {
    const site = siteOfNetwork(network);
    return site === undefined ? [] : [site, network.id];
  });
  readonly #services = new DividedTable<ServiceId, ServiceEntry>((service) => {
    const site = siteOfService(service);
    return site === undefined
      ? []
      : [site, service.id, ...service.networks.map(({ target }) => target)];
  });
  #lists: SiteLists = new Map();
  #changed = new Set<string>();

  /** Returns the part of `all` that every node gets. */
  divide(all: SharedAssignments, lists: SiteLists = new Map()): SharedAssignments {
    this.#networks.update(all.networks, this.#changed);
    this.#services.update(all.services, this.#changed);
    for (const [site, rows] of lists) if (rows !== this.#lists.get(site)) this.#changed.add(site);
    this.#lists = lists;
    this.hasSites ||= this.#changed.size > 0;
    return { ...all, networks: this.#networks.shared, services: this.#services.shared };
  }

  /** Returns the interests whose rows have changed since the last call. */
  takeChanged(): ReadonlySet<string> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  viewOf(own: OwnAssignments, isManager: boolean): SiteView {
    const interests = new Set(isManager ? [EVERYTHING] : []);
    const add = (site: string | undefined) => site !== undefined && interests.add(site);
    for (const [key, value] of Object.entries(own.nodeLabels ?? {})) add(foldSite({ key, value }));
    const endpoints: { readonly networkId: NetworkId }[] = [...own.attachments.values()];
    for (const task of own.tasks.values()) {
      const service = this.#services.all.get(task.serviceId);
      add(task.serviceId);
      add(service && siteOfService(service));
      endpoints.push(...task.networks);
    }
    for (const { networkId } of endpoints) {
      const network = this.#networks.all.get(networkId);
      if (network === undefined || network.spec.ingress) continue;
      add(networkId);
      add(siteOfNetwork(network));
    }
    return {
      interests,
      networks: this.#networks.select(interests),
      services: this.#services.select(interests),
      grantLists: new Map([...interests].flatMap((site) => [...(this.#lists.get(site) ?? [])])),
    };
  }

  /** Returns the view without the labels that the node does not need. Its tasks' services replace the shared rows. */
  untrustedViewOf(own: OwnAssignments): SiteView {
    const view = this.viewOf(own, false);
    const services = new Map(Array.from(view.services, ([id, row]) => [id, reduceService(row)]));
    for (const { serviceId } of own.tasks.values())
      setOrDelete(services, serviceId, this.#services.all.get(serviceId));
    const networks = new Map(Array.from(view.networks, ([id, row]) => [id, reduceNetwork(row)]));
    return { ...view, services, networks };
  }
}

type SiteChange = Pick<AssignmentsChange, 'networks' | 'services' | 'grantLists'>;

/** The ids of the rows with the label `shoal.site` that an agent has saved. */
export interface HeldSiteRows {
  readonly networks: readonly NetworkId[];
  readonly services: readonly ServiceId[];
}

const NO_SITE_ROWS: HeldSiteRows = { networks: [], services: [] };

/** A row that leaves a view stays on the node if it has become shared. So does every grant list. */
export function diffSiteViews(
  before: SiteView,
  after: SiteView,
  shared: SharedAssignments,
  held = NO_SITE_ROWS,
): SiteChange | undefined {
  const diff = <Id, Row>(
    [from, to, kept]: readonly [ReadonlyMap<Id, Row>, ReadonlyMap<Id, Row>, ReadonlyMap<Id, Row>],
    heldIds: readonly Id[],
  ): TableChange<Id, Row> | undefined => {
    const { put = [], remove: left = [] } = diffTable(from, to) ?? {};
    const remove = [...left, ...heldIds].filter((id) => !to.has(id) && !kept.has(id));
    return put.length + remove.length === 0 ? undefined : { put, remove };
  };
  const networks = diff([before.networks, after.networks, shared.networks], held.networks);
  const services = diff([before.services, after.services, shared.services], held.services);
  const grantLists = diff([before.grantLists, after.grantLists, before.grantLists], []);
  if (!networks && !services && !grantLists) return undefined;
  return {
    ...(networks && { networks }),
    ...(services && { services }),
    ...(grantLists && { grantLists }),
  };
}

export function listSiteRows(tables: SharedAssignments | undefined): HeldSiteRows {
  if (tables === undefined) return NO_SITE_ROWS;
  const idsOf = <Id, Row>(rows: ReadonlyMap<Id, Row>, isListed: (row: Row) => boolean) =>
    [...rows].flatMap(([id, row]) => (isListed(row) ? [id] : []));
  return {
    networks: idsOf(tables.networks, ({ spec }) => 'shoal.site' in spec.labels),
    services: idsOf(tables.services, ({ labels }) => 'shoal.site' in labels),
  };
}
