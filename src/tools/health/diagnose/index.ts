/** Messages and conclusions of `shoal doctor`, `shoal trace` and `shoal capture`. `tools/health/diagnose/node` gathers the facts. */
export { DOCKER_USER, dockerUserProblems } from './core/docker-user.js';
export {
  BUILT_IN_CHAINS,
  type EgressProbe,
  egressProblems,
  gatewayProblems,
} from './core/firewall-rules.js';
export * from './core/host-rules.js';
export { countLosses, type Examined, type ProbeLoss, pairFindings } from './core/pair-rules.js';
export { explainRouteTrace } from './core/route-trace.js';
export { explainTrace, type TraceStep, type Witness } from './core/trace.js';
export * from './wire/capture.js';
export * from './wire/doctor.js';
export { parseIptables } from './wire/iptables.js';
export * from './wire/trace.js';
