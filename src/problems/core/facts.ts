import type { ServiceObject, TaskObject } from '../../base/service-model.js';
import type { Labels } from '../../base/swarm-model.js';
import type { NodeReport } from '../wire/node-report.js';
import type { NodeOverview, Overview, ServiceOverview } from '../wire/overview.js';

/** This is all that the answering node knows at one moment. */
export interface Facts extends Pick<Overview, 'scope' | 'state' | 'atMs' | 'staleMs'> {
  /** Outside a swarm the list has only the answering node. */
  readonly nodes: readonly NodeFacts[];
  readonly self: NodeFacts;
  readonly services: readonly ServiceFacts[];
}

export interface NodeFacts extends Omit<NodeOverview, 'paths' | 'ports' | 'tasks' | 'version'> {
  readonly report?: NodeReport | undefined;
}

export interface ServiceFacts extends Pick<ServiceOverview, 'id' | 'name' | 'desired' | 'completed'> {
  readonly labels: Labels;
  readonly ports: ServiceObject['endpoint']['ports'];
  /** Only managers have it. */
  readonly stored?: ServiceObject | undefined;
  readonly tasks: readonly TaskObject[];
}
