/** These rules judge whether replicas stay with their data. */
import { WAITS_FOR_DATA } from '../../base/pins.js';
import { isTerminal, slotName, type TaskObject } from '../../base/service-model.js';
import type { Rule, Symptom } from './rule.js';

/** A node is not ready for a moment after each election. */
const PATIENCE_MS = 5_000;

const isWaiting = ({ desiredState, status }: TaskObject) =>
  (!isTerminal(desiredState) || desiredState === 'complete') &&
  status.error?.startsWith(WAITS_FOR_DATA) === true;

/** The problem stands beside that of the node, because it has a remedy of its own. */
export const waitingReplicas: Rule = (scene) =>
  scene.services.flatMap(({ id, name, tasks }): Symptom[] => {
    const waiting = tasks.filter(isWaiting).sort((a, b) => a.slot - b.slot);
    const [first] = waiting;
    if (first === undefined) return [];
    const describe = (task: TaskObject) =>
      `${slotName(task)} ${scene.isPublic ? WAITS_FOR_DATA : task.status.error}`;
    const serves = (task: TaskObject) => task.status.state === 'running' && !task.status.error;
    // A task on a node that is down still has the time of its last report.
    const away = scene.nodeById.get(first.nodeId ?? '');
    const sinceMs = away === undefined ? first.status.atMs : away.awaySinceMs;
    return [
      {
        object: { kind: 'service', name },
        severity: tasks.some(serves) ? 'warning' : 'failure',
        summary: describe(first),
        evidence: waiting.slice(1).map(describe),
        remedy: advise(slotName(first), first.status.error ?? ''),
        since: sinceMs === undefined ? undefined : { sinceMs, isFirstSeen: false },
        patienceMs: away === undefined ? PATIENCE_MS : 0,
        explains: [`service ${id}`],
      },
    ];
  });

function advise(replica: string, error: string): string {
  const move = `'shoal volume move ${replica} NODE' takes the data to another node`;
  const release = `'shoal volume release ${replica}' starts the replica elsewhere without its data`;
  const pin = `'shoal volume pin ${replica} NODE'`;
  if (/is (?:drained|paused)$/.test(error))
    return `run 'shoal node update --availability active NODE'; ${move}`;
  if (error.includes('is not suitable')) return `correct the service or the node; ${move}`;
  if (error.includes('is spread over'))
    return `bring the volumes to one node with 'shoal volume move', or choose one with ${pin}`;
  if (/(?:was removed|has left the swarm)$/.test(error))
    return `if a node has the data, or gets it from 'shoal volume import', run ${pin}; ${release}`;
  return `start or reconnect that node; if it is lost for good, ${release}`;
}

export const unpinnedVolumes: Rule = (scene) =>
  scene.services.flatMap(({ name, volumesAtRisk = [] }): Symptom[] => {
    if (volumesAtRisk.length === 0) return [];
    const volumes = scene.isPublic ? 'its volumes' : `volume ${volumesAtRisk.join(', ')}`;
    return [
      {
        object: { kind: 'service', name },
        summary: `on another node ${name} would start without the data of ${volumes}`,
        remedy: `run 'shoal service update --label-add shoal.volumes=pinned ${name}', and add the label to the stack file; shoal.volumes=free says that the data may be lost`,
      },
    ];
  });
