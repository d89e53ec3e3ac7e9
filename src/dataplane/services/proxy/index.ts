export { balanceOfLabels } from '../balance/labels.js';
export type { PortStats } from './core/ingress-core.js';
export { IngressTasks } from './core/ingress-tasks.js';
export { addPortStats, endedCounters } from './core/port-totals.js';
export {
  FLOW_ENDS,
  type ListenFailure,
  type ProxyDriver,
  type TakeSocket,
} from './core/proxy-driver.js';
export type {
  HostModePort,
  IngressEndpoint,
  IngressInputs,
  IngressService,
} from './core/published-ports.js';
export {
  type FlowItem,
  Ingress,
  type IngressOptions,
  type IngressStats,
  type PortProblem,
} from './io/ingress.js';
export { type NativeDriverOptions, NativeProxyDriver, proxyThreads } from './io/native-driver.js';
export { type NamespaceSockets, PortableProxyDriver } from './io/portable-driver.js';
