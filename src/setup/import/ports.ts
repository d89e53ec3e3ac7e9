import { errorMessage } from '../../base/error.ts';
import { type AgentClient, isNotFound } from '../../cli/client/agent-client.ts';
import type { NodeJson, PortsJson } from '../../cli/client/docker-json.ts';
import { specError } from '../../cli/error.ts';
import { poll, type WaitOptions } from '../../cli/stack/wait.ts';
import type { PortStats } from '../../dataplane/services/index.ts';
import type { PortFault } from './core/readiness.ts';

type ServicePort = Pick<PortStats, 'key' | 'serviceName'>;

/** `shoal status` reports the published ports in this form. */
interface IngressStatus {
  readonly ports: readonly ServicePort[];
  readonly problems: readonly (ServicePort & PortFault)[];
}

/** `wait`: the problem may pass. */
type Judge = (problem: PortFault, hostname: string) => 'accept' | 'wait' | 'refuse';

export const ingressPorts = (ports: PortsJson) =>
  ports.filter(({ PublishMode }) => PublishMode !== 'host');

/** Waits until each node that is ready has opened the ports of a service. @throws CliError */
export async function waitPorts(
  here: AgentClient,
  name: string,
  ports: PortsJson,
  wait: WaitOptions,
  evaluate: Judge,
): Promise<void> {
  const keys = ingressPorts(ports).map((one) => `${one.Protocol}/${one.PublishedPort}`);
  const isOwn = ({ serviceName }: ServicePort) => serviceName === name;
  const lacking = async ({ ID, Description: { Hostname = ID } }: NodeJson) => {
    const status = await readIngress(here, ID);
    if (status === undefined) return undefined;
    if (typeof status === 'string') return `${Hostname}: ${status}`;
    for (const problem of status.problems.filter(isOwn)) {
      const { message } = problem;
      const verdict = evaluate(problem, Hostname);
      if (verdict === 'refuse') throw specError(Hostname, message);
      if (verdict === 'wait') return `${Hostname}: ${message}`;
    }
    const known = new Set(status.ports.filter(isOwn).map(({ key }) => key));
    const missing = keys.find((key) => !known.has(key));
    return missing && `${Hostname}: port ${missing} is not open yet`;
  };
  const done = new Set<string>();
  // Print nothing: on a shared host it is normal that dockerd holds a port for a moment.
  await poll({ ...wait, print: () => {} }, async () => {
    for (const node of await here.get('/nodes')) {
      if (node.Status.State !== 'ready' || done.has(node.ID)) continue;
      const text = await lacking(node);
      if (text !== undefined) return { text };
      done.add(node.ID);
    }
    return { text: '', result: true };
  });
}

/** Returns the node's ingress status, an error message, or `undefined` if its agent lacks this route. */
function readIngress(here: AgentClient, nodeId: string) {
  return here.call('GET', `/shoal/v1/nodes/${nodeId}/status`).then(
    (status) => (status as { ingress?: IngressStatus }).ingress ?? 'its agent is starting',
    (error) => (isNotFound(error) ? undefined : errorMessage(error)),
  );
}
