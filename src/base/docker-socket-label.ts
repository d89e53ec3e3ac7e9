import { LabelReader } from './label-reader.js';
import type { Labels } from './swarm-model.js';

/** Reads the label `shoal.docker-socket` of a service: what its tasks get if they mount Docker's socket. */
export function readDockerSocketLabel(labels: Labels): {
  readonly api: 'agent' | 'engine';
  readonly problems: readonly string[];
} {
  const reader = new LabelReader(labels, 'is not valid');
  const api = reader.read<'agent' | 'engine'>(
    'shoal.docker-socket',
    'agent',
    (text) => (text === 'agent' || text === 'engine' ? text : undefined),
    'agent or engine',
  );
  return { api, problems: reader.problems };
}
