import type { NodeFeature } from '../agent/swarm/node-feature.ts';
import { alertsOnNode } from './alerts/node.ts';
import { backupOnNode } from './backup/node.ts';
import { devicesOnNode } from './devices/node.ts';
import { exposureOnNode } from './exposure/node.ts';
import { fleetsOnNode } from './fleets/node.ts';
import { floatingOnNode } from './floating/node.ts';
import { httpsOnNode } from './https/node.ts';
import { imagesOnNode } from './images/node.ts';
import { jobsOnNode } from './jobs/node.ts';
import { policyOnNode } from './policy/node.ts';
import { routesOnNode } from './routes/node.ts';
import { volumesOnNode } from './volumes/node.ts';

/** The features of every node, in the order in which their hooks run. */
export const NODE_FEATURES: readonly NodeFeature[] = [
  httpsOnNode,
  imagesOnNode,
  // A restore's fence takes precedence over the check of a volume's identity.
  backupOnNode,
  volumesOnNode,
  devicesOnNode,
  jobsOnNode,
  floatingOnNode,
  policyOnNode,
  alertsOnNode,
  routesOnNode,
  exposureOnNode,
  fleetsOnNode,
];
