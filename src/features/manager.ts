import type { ManagerFeature } from '../control/index.js';
import { exposureOnManager } from './exposure/manager.js';
import { listNodeCertificates, listProxyCertificates } from './https/manager/own-certificates.js';
import { httpsOnManager } from './https/manager.js';
import { routesOnManager } from './routes/manager.js';

/** The features of every manager, in the order in which their hooks run. */
export const MANAGER_FEATURES: readonly ManagerFeature[] = [
  httpsOnManager,
  routesOnManager,
  exposureOnManager({ listNodeCertificates, listProxyCertificates }),
];
