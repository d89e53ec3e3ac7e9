import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { TestLab } from '../../test/e2e/support/lab.ts';
import type { Teardown } from '../../test/e2e/support/process.ts';
import { importImage } from '../../test/support/image.ts';
import { createService, untilRunning, updateService, WEB_TASK } from '../services/swarm.ts';
import { type Observation, observeUpdate } from './client.ts';

const TASK = { image: WEB_TASK.image, args: ['httpd', '-f', '-h', '/'] };
const portOf = (replicas: number) => 8000 + replicas;

/** A manager, and two workers with a service of each size behind a published port. All have the image. */
export class Lan {
  static readonly REPLICAS = [1, 6] as const;
  readonly #lab: TestLab;
  readonly #client: AgentClient;

  private constructor(lab: TestLab) {
    this.#lab = lab;
    this.#client = new AgentClient(lab.lab.node('node1').socket);
  }

  static async open(t: Teardown, command: readonly string[]): Promise<Lan> {
    // Without it, each task first asks an unreachable registry for the image.
    process.env['DOCKER_SERVICE_PREFER_OFFLINE_IMAGE'] = '1';
    const lab = await TestLab.up(t, { nodes: 3, engine: 'docker', machineEngine: 'none', command });
    importImage(
      ['node2', 'node3'].map((node) => lab.lab.engine(node).socket),
      TASK.image,
    );
    const lan = new Lan(lab);
    const swarm = { client: lan.#client, task: TASK };
    for (const replicas of Lan.REPLICAS) {
      const [name, port] = [`web${replicas}`, portOf(replicas)];
      const id = await createService(swarm, name, replicas, ['node.role==worker'], [], {}, port);
      await untilRunning(lan.#client, id, replicas);
    }
    return lan;
  }

  update(replicas: (typeof Lan.REPLICAS)[number]): Promise<Observation> {
    return observeUpdate(this.#lab, 'node1', portOf(replicas), () =>
      updateService(this.#client, `web${replicas}`),
    );
  }
}
