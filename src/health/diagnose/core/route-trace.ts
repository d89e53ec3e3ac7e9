import { describeGatewayState } from '../../../data-process/routes/core/gateway-states.ts';
import type { RouteTraced } from '../wire/trace.ts';
import {
  describeHop,
  httpStep,
  millis,
  policyStep,
  type TraceStep,
  untilFailure,
  type Witness,
} from './trace.ts';

const STATUS = "see the problems and routes in 'shoal status'";

/** Describes a connection through a network route, up to its first failure. */
export function explainRouteTrace(
  traced: RouteTraced,
  from: Witness,
  nodes: readonly Witness[],
): TraceStep[] {
  return untilFailure([...stepsOf(traced, from, nodes)]);
}

function* stepsOf(
  traced: RouteTraced,
  from: Witness,
  nodes: readonly Witness[],
): Generator<TraceStep> {
  const { destination, route, policy, connect, http } = traced;
  const isConnected = connect?.result === 'ok';
  const gateways = traced.gateways.map(({ node: id, state }) => {
    const node = nodes.find((one) => one.id === id) ?? { id, hostname: id };
    const { text, isBroken } = describeGatewayState(state);
    return { node, text: `${node.hostname} ${text}`, isFaulty: isBroken || state === 'suspect' };
  });
  yield { step: 'client', text: `${traced.client} on ${from.hostname}` };
  if (traced.hasConflict)
    yield {
      step: 'route',
      text: `${route} conflicts with the route of another network`,
      remedy: 'disconnect the client from one of the networks',
    };
  if (traced.bypass !== undefined)
    yield {
      step: 'route',
      text: `the client sends ${destination} to its link ${traced.bypass}, which has a more specific route than ${route}`,
      remedy: STATUS,
    };
  yield { step: 'route', text: route };

  const gateway = gateways.find(({ node }) => node.id === traced.selected);
  if (gateway === undefined) {
    const reasons = gateways.map(({ text }) => text).join('; ') || 'no node matches the route';
    return yield { step: 'gateway', text: `none is available: ${reasons}`, remedy: STATUS };
  }
  yield {
    step: 'gateway',
    text: gateway.text,
    ...(gateway.isFaulty && !isConnected && { remedy: STATUS }),
  };
  yield { step: 'node', text: describeHop(traced.paths, from, gateway.node) };
  if (policy?.verdict === 'unreachable' && !isConnected)
    yield { step: 'policy', text: policy.reason, remedy: policy.remedy ?? STATUS };
  if (policy !== undefined) yield policyStep(policy, isConnected);

  if (connect?.result === 'ok') yield { step: 'reply', text: `connected in ${millis(connect.ms)}` };
  else if (connect?.result === 'ECONNREFUSED')
    yield {
      step: 'reply',
      text: `${destination} refused the connection`,
      remedy:
        'check that the device listens on that port, and that no firewall rejects the gateway',
    };
  else
    yield {
      step: 'reply',
      text: `no connection to ${destination} (${connect?.result})`,
      remedy: `check that the host ${gateway.node.hostname} reaches it, and that its firewall forwards packets from shoal-out; for IPv4, run 'shoal doctor' within a minute to check that firewall`,
    };
  if (http !== undefined) yield httpStep(http, "see the server's log");
}
