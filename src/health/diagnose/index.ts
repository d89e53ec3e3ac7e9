/** Messages and conclusions of `shoal doctor`, `shoal trace` and `shoal capture`. `health/diagnose/node` gathers the facts. */
export { DOCKER_USER, dockerUserProblems } from './core/docker-user.ts';
export {
  BUILT_IN_CHAINS,
  type EgressProbe,
  egressProblems,
  gatewayProblems,
} from './core/firewall-rules.ts';
export * from './core/host-rules.ts';
export { countLosses, type Examined, type ProbeLoss, pairFindings } from './core/pair-rules.ts';
export { explainRouteTrace } from './core/route-trace.ts';
export { explainTrace, type TraceStep, type Witness } from './core/trace.ts';
export * from './wire/capture.ts';
export * from './wire/doctor.ts';
export { parseIptables } from './wire/iptables.ts';
export * from './wire/trace.ts';
