import { invalidLabels, readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** Active checks of a service's tasks by their nodes, in addition to container health checks. */
export type CheckConfig = NonNullable<ReturnType<typeof readCheck>>;

interface TargetPort {
  readonly protocol: string;
  readonly targetPort: number;
}

/**
 * @param httpPort The port that the task has for its host names.
 * @returns No check if none is configured or it has no port. Managers refuse the latter, and invalid labels.
 */
export function readCheck(
  labels: Labels,
  ports: readonly TargetPort[],
  httpPort = readLabel('shoal.http.port', labels),
) {
  const kind = readLabel('shoal.check', labels);
  const published = ports.find(({ protocol }) => protocol === 'tcp')?.targetPort;
  const servesHttp = 'shoal.http.host' in labels || 'shoal.http.port' in labels;
  const port = readLabel('shoal.check.port', labels) ?? published ?? (servesHttp && httpPort);
  if (kind === undefined || !port || hasInvalidCheckLabel(labels)) return undefined;
  return {
    kind,
    port,
    path: readLabel('shoal.check.path', labels),
    /** Ranges of successful HTTP status codes. */
    status: readLabel('shoal.check.status', labels),
    intervalMs: readLabel('shoal.check.interval', labels),
    timeoutMs: readLabel('shoal.check.timeout', labels),
    /** Consecutive successes that re-admit a task to load balancing. */
    rise: readLabel('shoal.check.rise', labels),
    /** Consecutive failures that remove a task from load balancing. */
    fall: readLabel('shoal.check.fall', labels),
  };
}

/** A check with defaults in the place of the user's values could exclude healthy tasks. */
function hasInvalidCheckLabel(labels: Labels): boolean {
  return invalidLabels(labels).some((name) => name.startsWith('shoal.check.'));
}
