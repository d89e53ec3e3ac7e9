/**
 * An untrusted node gets all labels only of the services whose tasks it runs. Of other services and of networks it gets
 * those that it acts on, because any other may hold a command or a password.
 */
import type { LABELS, LabelName } from '../../../model/labels.ts';
import { NAMESPACE_LABEL, type ServiceEntry } from '../../../model/service-model.ts';
import type { Labels, NetworkObject } from '../../../model/swarm-model.ts';
import type { AssignmentsChange } from '../wire/messages.ts';

type ScopeOf<Name extends LabelName> = (typeof LABELS)[Name]['scopes'][number];
type AssignedLabel = {
  [Name in LabelName]: [ScopeOf<Name> & ('service' | 'network')] extends [never] ? never : Name;
}[LabelName];

/**
 * Whether a worker reads the label of a network, or of a service that has no task there: to balance, filter, route or
 * resolve. A new label of a service or network does not compile without a row here.
 */
const IS_NEEDED: Readonly<Record<AssignedLabel, boolean>> = {
  'shoal.balance': true,
  'shoal.balance.weights': true,
  'shoal.affinity': true,
  'shoal.affinity.lifetime': true,
  'shoal.locality': true,
  'shoal.locality.overflow': true,
  'shoal.slow-start': true,
  'shoal.drain': true,
  'shoal.client-address': true,
  'shoal.outlier': true,
  'shoal.outlier.failures': true,
  'shoal.outlier.slow': true,
  'shoal.outlier.ejection': true,
  'shoal.outlier.ceiling': true,
  'shoal.ready-timeout': true,
  'shoal.check': true,
  'shoal.check.port': false,
  'shoal.check.path': false,
  'shoal.check.status': false,
  'shoal.check.interval': false,
  'shoal.check.timeout': false,
  'shoal.check.fall': false,
  'shoal.check.rise': false,
  'shoal.allow-from': true,
  'shoal.bind': true,
  'shoal.address': true,
  'shoal.address.mode': true,
  'shoal.vip': false,
  'shoal.connections-max': true,
  'shoal.rate': true,
  'shoal.http.host': true,
  'shoal.http.port': true,
  'shoal.http.protocol': true,
  'shoal.http.port-by-name': true,
  'shoal.http.path': true,
  'shoal.http.redirect': true,
  'shoal.http.auth': true,
  'shoal.http.trusted-proxies': true,
  'shoal.http.certificate': true,
  'shoal.http.proxy': true,
  'shoal.accept': true,
  'shoal.reach': true,
  'shoal.policy': true,
  'shoal.routes': true,
  'shoal.schedule': false,
  'shoal.schedule.timezone': false,
  'shoal.schedule.overlap': false,
  'shoal.schedule.deadline': false,
  'shoal.strategy': false,
  'shoal.volumes': true,
  'shoal.volumes.shared-with': true,
  'shoal.backup.dump': false,
  'shoal.backup.restore': false,
  'shoal.backup.files': false,
  'shoal.backup.in-place': false,
  'shoal.backup.exclude': false,
  'shoal.docker-socket': false,
  'shoal.cluster': true,
  'shoal.site': true,
  'shoal.fleet': true,
  'shoal.replace-after': false,
  'shoal.on-return': false,
  'shoal.egress': true,
  'shoal.import.constraint': false,
  'shoal.stack.after': false,
  'shoal.stack.spec-hash': false,
  'shoal.stack.image-hash': false,
  'shoal.http.made-with': true,
  'shoal.http.exposed': true,
  'shoal.http.task-ports': true,
  'shoal.http.port-detected': true,
  'shoal.temporary': false,
  'shoal.bench': true,
  'shoal.gameday.lease': false,
  'shoal.gameday.writes': false,
};

const NEEDED: ReadonlySet<string> = new Set([
  NAMESPACE_LABEL,
  ...Object.entries(IS_NEEDED).flatMap(([name, isNeeded]) => (isNeeded ? name : [])),
]);

const keepNeeded = (labels: Labels): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([name]) => NEEDED.has(name)));

/** Diffs compare rows by reference, so each row has one reduced copy. */
const services = new WeakMap<ServiceEntry, ServiceEntry>();
const networks = new WeakMap<NetworkObject, NetworkObject>();

export const reduceService = (row: ServiceEntry): ServiceEntry =>
  services.getOrInsertComputed(row, () => ({ ...row, labels: keepNeeded(row.labels) }));

export const reduceNetwork = (row: NetworkObject): NetworkObject =>
  networks.getOrInsertComputed(row, () => ({
    ...row,
    spec: { ...row.spec, labels: keepNeeded(row.spec.labels) },
  }));

/** Returns a change of the shared assignments as an untrusted node gets it. */
export function withholdLabels(change: AssignmentsChange): AssignmentsChange {
  const { services, networks } = change;
  return {
    ...change,
    ...(services && { services: { ...services, put: services.put.map(reduceService) } }),
    ...(networks && { networks: { ...networks, put: networks.put.map(reduceNetwork) } }),
  };
}
