import type { ManagerFeature } from '../control/index.ts';
import { exposureOnManager } from './exposure/manager.ts';
import { listNodeCertificates, listProxyCertificates } from './https/manager/own-certificates.ts';
import { httpsOnManager } from './https/manager.ts';
import { routesOnManager } from './routes/manager.ts';

/** The features of every manager, in the order in which their hooks run. */
export const MANAGER_FEATURES: readonly ManagerFeature[] = [
  httpsOnManager,
  routesOnManager,
  exposureOnManager({ listNodeCertificates, listProxyCertificates }),
];
