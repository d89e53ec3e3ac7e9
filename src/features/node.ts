import type { NodeFeature } from '../agent/swarm/node-feature.js';
import { alertsOnNode } from './alerts/node.js';
import { backupOnNode } from './backup/node.js';
import { devicesOnNode } from './devices/node.js';
import { exposureOnNode } from './exposure/node.js';
import { fleetsOnNode } from './fleets/node.js';
import { floatingOnNode } from './floating/node.js';
import { httpsOnNode } from './https/node.js';
import { imagesOnNode } from './images/node.js';
import { jobsOnNode } from './jobs/node.js';
import { policyOnNode } from './policy/node.js';
import { routesOnNode } from './routes/node.js';
import { volumesOnNode } from './volumes/node.js';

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
