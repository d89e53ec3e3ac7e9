/** Describes a service's settled state in one line, without IDs, times or messages. */
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../../../src/cli/client/agent-client.ts';
import type { ServiceJson, TaskJson } from '../../../src/cli/client/docker-json.ts';
import { SwarmApi } from '../../../src/cli/client/swarm-api.ts';
import { curl } from '../../e2e/support/https.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import type { Netns } from '../../e2e/support/netns.ts';

const POLL_MS = 2000;
/** Consecutive equal samples that count as settled. A recording needs more, because it cannot know what to wait for. */
const SAMPLES = { comparing: 3, recording: 8 };
/** An unfinished update counts as held this long after its command began: a minute more than the readiness timeout. */
const HELD_MS = 180_000;
/** How much longer a slow machine may take to reach the expected state. */
const SETTLE_MS_MAX = 120_000;

export interface Observation {
  readonly lab: TestLab;
  readonly visitor: Netns;
  readonly service: string;
  readonly path: string;
  readonly commandStartedAtMs: number;
  /** `undefined` while recording. */
  readonly expected: string | undefined;
}

/** @throws If a state that is to be recorded keeps changing. */
export async function observeSettled(observation: Observation): Promise<string> {
  const { lab, expected, commandStartedAtMs } = observation;
  const api = new SwarmApi(new AgentClient(lab.lab.node('node1').socket));
  const needed = expected === undefined ? SAMPLES.recording : SAMPLES.comparing;
  let deadlineMs = performance.now() + SETTLE_MS_MAX;
  const samples: string[] = [];
  for (; ; await delay(POLL_MS)) {
    const service = await api.client.find(`/services/${observation.service}`);
    const isUnfinished = ['updating', 'rollback_started'].includes(
      service?.UpdateStatus?.State ?? '',
    );
    // Send no requests yet: their errors would influence the update.
    if (isUnfinished && performance.now() < commandStartedAtMs + HELD_MS) {
      deadlineMs = performance.now() + SETTLE_MS_MAX;
      samples.length = 0;
      continue;
    }
    const sample = service
      ? `${await visit(service, observation)}; ${await describe(service, api)}`
      : 'no service';
    samples.push(sample);
    const isSettled =
      samples.length >= needed && samples.slice(-needed).every((one) => one === sample);
    if (isSettled && sample === (expected ?? sample)) return sample;
    if (performance.now() < deadlineMs) continue;
    if (isSettled) return sample;
    const unsettled = `unsettled: ${[...new Set(samples)].join(' | ')}`;
    if (expected === undefined) throw new Error(unsettled);
    return unsettled;
  }
}

async function visit({ Spec, Endpoint }: ServiceJson, { lab, visitor, path }: Observation) {
  const host = Spec.Labels?.['shoal.http.host'] ?? `node1:${Endpoint?.Ports?.[0]?.PublishedPort}`;
  const { status, body } = await curl(visitor, lab.address('node1'), `http://${host}${path}`);
  if (/^v\d/.test(body)) return `${status} from ${body}`;
  return status === 0 || status >= 500 ? 'down' : `${status} from the proxy`;
}

async function describe({ ID, Spec, UpdateStatus }: ServiceJson, api: SwarmApi) {
  const [tasks, nodes] = await Promise.all([
    api.tasks({ service: [ID] }),
    api.client.get('/nodes'),
  ]);
  const running = tasks
    .filter(({ Status }) => Status.State === 'running')
    .map(
      (task) =>
        `${readVersion(task.Spec)}@${nodes.find((node) => node.ID === task.NodeID)?.Description.Hostname}`,
    );
  return `spec ${readVersion(Spec.TaskTemplate)}; ${UpdateStatus?.State ?? 'no update'}; running ${running.sort().join(' ') || 'none'}`;
}

const readVersion = ({ ContainerSpec }: TaskJson['Spec']) => `v${ContainerSpec?.Args?.at(-2)}`;
