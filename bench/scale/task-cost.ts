/** Measures the processor time that tasks with a published port cost a swarm, for two builds in turn. */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { Lab } from '../../src/lab/lab.ts';
import { progress } from '../../test/support/command-line.ts';
import { enlargeIngress } from '../../test/support/ingress-network.ts';
import { familyCpuMsOf, processesIn } from '../../test/support/proc.ts';
import { until } from '../../test/support/until.ts';
import { removeService, untilRunning, updateService } from '../services/swarm.ts';
import { type Build, mainOf } from '../support/other-build.ts';
import { type Figures, measureRounds, printFigures, printRatios } from '../support/report.ts';
import { pairRatio } from '../support/statistics.ts';

const UNITS = {
  deployed: 'CPU ms of all nodes for a task',
  alone: 'CPU ms of an uninvolved node for a task',
  sixTogether: 'CPU ms of an uninvolved node for a task',
};
type Round = Partial<Record<keyof typeof UNITS, number>>;

const NODES = { deploy: 6, replace: 4 };
const REPLICAS = 6;
/** For 5 s after a new connection, records travel by gossipsub. */
const SETTLE_MS = 6000;
/** The last withdrawal of a record has reached all nodes by then. */
const AFTERMATH_MS = 2200;
const STOP_MS_MAX = 120_000;

interface TaskCostOptions {
  readonly rounds: number;
  readonly tasks: number;
  readonly other: Build | undefined;
  readonly signal: AbortSignal;
}

interface Side {
  readonly name: string;
  readonly title: string;
  readonly lab: Lab;
}

const createAgentClient = ({ lab }: Side) => new AgentClient(lab.node('node1').socket);

/** Returns a function that gives the processor time of these nodes, and of all that they have started. */
function watchNodes({ lab }: Side, first = 0): () => number {
  const namespaces = lab.nodes.slice(first).map(({ netns }) => netns);
  return () => familyCpuMsOf(processesIn(namespaces));
}

async function createWeb(client: AgentClient, Replicas: number, Constraints: string[] = []) {
  const { ID } = (await client.call('POST', '/services/create', {
    Name: 'web',
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Args: ['busybox', 'httpd', '-f', '-h', '/usr/share/doc'],
      },
      Placement: { Constraints },
    },
    Mode: { Replicated: { Replicas } },
    EndpointSpec: { Ports: [{ PublishedPort: 8080, TargetPort: 80 }] },
  })) as { ID: string };
  await untilRunning(client, ID, Replicas);
  return ID;
}

async function deploy(side: Side, tasks: number): Promise<Round> {
  const readMs = watchNodes(side);
  const countProcesses = () => processesIn(side.lab.nodes.map(({ netns }) => netns)).length;
  const [beforeMs, idleCount] = [readMs(), countProcesses()];
  const id = await createWeb(createAgentClient(side), tasks);
  const deployed = (readMs() - beforeMs) / tasks;
  await removeService(createAgentClient(side), id);
  // A supervisor that ends in the next round would take its time out of that round's sum.
  await until(
    'the tasks exit',
    { timeoutMs: STOP_MS_MAX, pollMs: 500 },
    () => countProcesses() <= idleCount,
  );
  return { deployed };
}

/** The cost includes that at rest, until the last record has arrived. */
async function replace(side: Side, Parallelism: number): Promise<number> {
  const readMs = watchNodes(side, NODES.replace - 1);
  const beforeMs = readMs();
  await updateService(createAgentClient(side), 'web', Parallelism);
  await delay(AFTERMATH_MS);
  return (readMs() - beforeMs) / REPLICAS;
}

async function measureReplacements(sides: readonly Side[], { rounds, signal }: TaskCostOptions) {
  // Both swarms work at the same time, because they mostly wait.
  const samples = new Map<string, Round>();
  const playRound = () =>
    Promise.all(
      sides.map(async (side) =>
        samples.set(side.name, {
          alone: await replace(side, 1),
          sixTogether: await replace(side, REPLICAS),
        }),
      ),
    );
  return measureRounds(sides, rounds, signal, '', async ({ name }) => {
    if (samples.size === 0) await playRound();
    const round = samples.get(name) as Round;
    samples.delete(name);
    return round;
  });
}

export async function measureTaskCost(
  part: keyof typeof NODES,
  dir: string,
  options: TaskCostOptions,
): Promise<ReadonlyMap<string, Figures<Round>>> {
  const { rounds, tasks, other, signal } = options;
  const sides = ['shoal', ...(other ? ['other'] : [])].map((name) => {
    const lab = new Lab({ dir: join(dir, name), prefix: `tc${process.pid % 10_000}${name[0]}` });
    return { name, title: name, lab };
  });
  try {
    progress(`starting ${NODES[part]} nodes of each build`);
    await Promise.all(
      sides.map(async (side) => {
        const command =
          side.name === 'other'
            ? other && [process.execPath, ...MEMORY_FLAGS, mainOf(other)]
            : undefined;
        await side.lab.up({ nodes: NODES[part], command });
        if (part === 'deploy') {
          await enlargeIngress(createAgentClient(side));
          // The first tasks pay for cold code and for the bridge.
          await deploy(side, 2 * NODES.deploy);
        } else
          await createWeb(createAgentClient(side), REPLICAS, [
            'node.role==worker',
            'node.hostname!=node4',
          ]);
      }),
    );
    await delay(SETTLE_MS);
    const figures = await (part === 'deploy'
      ? measureRounds(sides, rounds, signal, '', (side) => deploy(side, tasks))
      : measureReplacements(sides, options));
    printFigures<Round>(sides, UNITS, figures);
    const ratios = (Object.keys(UNITS) as (keyof Round)[]).flatMap((metric) => {
      const ratio = pairRatio(figures.get('shoal')?.[metric], figures.get('other')?.[metric]);
      return ratio ? [[metric, ratio] as const] : [];
    });
    printRatios({ 'shoal / other': Object.fromEntries(ratios) });
    return figures;
  } finally {
    await Promise.all(sides.map(({ lab }) => lab.down()));
  }
}
