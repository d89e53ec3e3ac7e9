/** The labels that a deployer may set. Any other `shoal.*` label needs a grant. */
import { type LabelName, readLabel } from '../../../model/labels.ts';
import { isPolicyLabel } from '../../../model/policy-rules.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { type DeployerScope, type ScopeViolation, violation } from './scope.ts';

/** These labels affect only their own object. `service.ts` checks the host names and secrets that some of them name. */
const FREE_LABELS: ReadonlySet<string> = new Set<LabelName>([
  ...(['shoal.balance', 'shoal.balance.weights', 'shoal.slow-start', 'shoal.drain'] as const),
  ...(['shoal.affinity', 'shoal.affinity.lifetime', 'shoal.client-address'] as const),
  ...(['shoal.locality', 'shoal.locality.overflow', 'shoal.ready-timeout'] as const),
  ...(['shoal.outlier', 'shoal.outlier.failures', 'shoal.outlier.slow'] as const),
  ...(['shoal.outlier.ejection', 'shoal.outlier.ceiling'] as const),
  ...(['shoal.check', 'shoal.check.port', 'shoal.check.path', 'shoal.check.status'] as const),
  ...(['shoal.check.interval', 'shoal.check.timeout', 'shoal.check.fall'] as const),
  ...(['shoal.check.rise', 'shoal.accept', 'shoal.address.mode', 'shoal.shm-size'] as const),
  ...(['shoal.allow-from', 'shoal.bind', 'shoal.connections-max', 'shoal.rate'] as const),
  ...(['shoal.http.host', 'shoal.http.port', 'shoal.http.protocol', 'shoal.http.path'] as const),
  ...(['shoal.http.port-by-name', 'shoal.http.redirect', 'shoal.http.auth'] as const),
  ...(['shoal.http.trusted-proxies', 'shoal.http.certificate', 'shoal.http.exposed'] as const),
  ...(['shoal.schedule', 'shoal.schedule.timezone', 'shoal.schedule.overlap'] as const),
  ...(['shoal.schedule.deadline', 'shoal.strategy', 'shoal.replace-after'] as const),
  ...(['shoal.on-return', 'shoal.volumes', 'shoal.volumes.shared-with'] as const),
  ...(['shoal.backup.dump', 'shoal.backup.restore'] as const),
  ...(['shoal.backup.files', 'shoal.backup.exclude', 'shoal.backup.in-place'] as const),
  ...(['shoal.stack.spec-hash', 'shoal.stack.image-hash', 'shoal.import.constraint'] as const),
  ...(['shoal.site', 'shoal.stack.after', 'shoal.cluster'] as const),
]);

/** Agents and engines act on these labels. The exception is set by `shoal stack deploy`. */
const RESERVED = /^(?:shoal\.|com\.docker\.(?:swarm\.|shoal\.(?!version-of$)))/;

const POLICY_MODES = ['off', 'audit', 'enforce'];

/** @param stack The stack of the object. Labels below it, such as a container's, must not name another. */
export function labelViolations(scope: DeployerScope, stack: string | undefined) {
  const { labels: ofSwarm, autolock } = scope.swarm.cluster.spec;
  const strictness = (labels: Labels) =>
    POLICY_MODES.indexOf(readLabel('shoal.policy', labels) ?? 'enforce');
  const check = (name: string, labels: Labels, what: string): readonly ScopeViolation[] => {
    const weakens = (isWeaker: boolean) =>
      isWeaker ? violation(`${what}, which weakens the swarm's setting`, 'policy') : [];
    switch (name) {
      case NAMESPACE_LABEL:
        return labels[name] === stack ? [] : violation(`${what}, which names another stack`);
      case 'shoal.fleet':
        // Rules of policy admit a service by this label.
        return scope.isOwn(labels[name]) ? [] : violation(`${what}, which names another stack`);
      case 'shoal.policy':
        return weakens(
          Object.keys(ofSwarm).some(isPolicyLabel) && strictness(labels) < strictness(ofSwarm),
        );
      case 'shoal.reach':
        // The rules of a service add to those of the swarm.
        return weakens(name in ofSwarm && readLabel(name, labels)?.length !== 0);
      case 'shoal.secret-storage': {
        const storage = readLabel(name, ofSwarm) ?? (autolock ? 'memory' : 'disk');
        return weakens(storage === 'memory' && readLabel(name, labels) === 'disk');
      }
      case 'shoal.address':
        return (readLabel(name, labels) ?? []).flatMap((one) => violation(what, `address=${one}`));
      case 'shoal.devices': {
        const { paths = [], cdiNames = [] } = readLabel(name, labels) ?? {};
        const devices = [...paths.map(({ source }) => source), ...cdiNames];
        return devices.flatMap((one) => violation(what, `device=${one}`));
      }
      case 'shoal.gpus':
      case 'shoal.gpus.kind':
        return violation(what, `device=${readLabel('shoal.gpus.kind', labels)}`);
      case 'shoal.docker-socket':
        // The mount needs a grant of its own.
        return /^(?:viewer|deployer)$/.test(labels[name] ?? '')
          ? []
          : violation(what, `label=${name}`);
      case 'shoal.routes':
        // A route opens a gateway's LAN, so no grant allows it.
        return readLabel(name, labels)?.length === 0 ? [] : violation(what);
      case 'shoal.privileged':
        return readLabel(name, labels) ? violation(what, 'privileged') : [];
      default:
        return FREE_LABELS.has(name) || !RESERVED.test(name)
          ? []
          : violation(what, `label=${name}`);
    }
  };
  return (labels: Labels, field: string) =>
    Object.keys(labels).flatMap((name) => check(name, labels, `${name} in ${field}`));
}
