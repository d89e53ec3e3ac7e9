export { decodeBalance, encodeBalance } from './balance/config.js';
export { balanceOfLabels } from './balance/labels.js';
export type { PublishedPort, ServicePolicy, VipOutliers } from './model.js';
export type { KernelObstacle } from './policy.js';
export { IngressTasks } from './ports/ingress-tasks.js';
export type { NodePorts, PortProblem } from './ports/node-ports.js';
export type { FlowItem, PortStats } from './ports/port-table.js';
export { addPortStats, endedCounters } from './ports/port-totals.js';
export * from './ports/published-ports.js';
