/** Replays failed requests from the proxy's namespace, so tasks and network policy see the usual client (ADR 65). */
import { askTask } from '../../../agent/readiness/ask-task.ts';
import { openTcpClientInNetns } from '../../../dataplane/io/index.ts';
import type { HttpRoute } from '../../../model/https/http-routes.ts';
import { passesProbe } from '../../../runtime/index.ts';
import type { LoggedRequest } from '../core/access-log.ts';
import type { ReplayFailures, ReplayRequest, ReplayTarget } from '../wire/replay.ts';

const TIMEOUT_MS = 5_000;

export interface RoutedRequest extends Pick<LoggedRequest, 'host' | 'path' | 'isTls' | 'client'> {
  readonly route: HttpRoute;
}

export async function replayRequests(
  netns: string,
  targets: ReplayRequest,
  requests: readonly RoutedRequest[],
): Promise<ReplayFailures | undefined> {
  const [first] = requests;
  if (first === undefined) return undefined;
  // Both tasks are asked concurrently, so that they see their dependencies in the same state.
  const compare = (request: RoutedRequest) =>
    Promise.all([fails(netns, targets.old, request), fails(netns, targets.new, request)]);
  const [control, ...results] = await Promise.all([
    compare({ ...first, path: first.route.path }),
    ...requests.map(compare),
  ]);
  // The route's own path reveals an old version that is broken elsewhere. Some APIs fail it in every version.
  if (control[0] !== control[1]) results.push(control);
  return {
    old: results.filter(([oldFails]) => oldFails).length,
    new: results.filter(([, newFails]) => newFails).length,
  };
}

async function fails(
  netns: string,
  { address, httpPort }: ReplayTarget,
  { route, host, path, isTls, client }: RoutedRequest,
): Promise<boolean> {
  const port = route.otherPorts?.find((one) => one === httpPort) ?? route.port;
  const visitor = { host, scheme: isTls ? 'https' : 'http', client } as const;
  const probe = {
    kind: 'http',
    port,
    path,
    visitor,
    timeoutMs: TIMEOUT_MS,
    status: [[100, 499]],
  } as const;
  const status = await askTask(probe, address, () => openTcpClientInNetns(netns, address));
  return !passesProbe(probe, status);
}
