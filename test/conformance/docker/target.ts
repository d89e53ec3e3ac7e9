import { rmSync } from 'node:fs';
import { Lab } from '../../../src/lab/lab.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { keepLabLogs } from '../../support/logs.ts';
import { execute, type Finished } from '../../support/run.ts';

interface TargetNode {
  /** `DOCKER_HOST` of the node. */
  readonly host: string;
  readonly address: string;
  /** Network namespace; undefined for the own one. */
  readonly namespace: string | undefined;
}

/** Images and commands of tasks with the same behaviour on every runtime. */
interface Workload {
  readonly sleep: readonly string[];
  /** An HTTP server on port 80 that responds with its hostname. */
  readonly server: readonly string[];
  readonly job: readonly string[];
  readonly failing: readonly string[];
  /** An image, and another one to update to. */
  readonly images: readonly [string, string];
}

/** A swarm of three nodes under test, used through the docker CLI. */
export class SwarmTarget {
  readonly name: string;
  readonly nodes: readonly TargetNode[];
  readonly workload: Workload;
  readonly #close: () => Promise<void>;
  readonly #config = makeTempDir('shoal-conformance-');

  constructor(
    name: string,
    nodes: readonly TargetNode[],
    workload: Workload,
    close: () => Promise<void>,
  ) {
    this.name = name;
    this.nodes = nodes;
    this.workload = workload;
    this.#close = close;
  }

  /** @param number From 1. */
  node(number: number): TargetNode {
    const node = this.nodes[number - 1];
    if (node === undefined) throw new Error(`unknown node ${number}`);
    return node;
  }

  /** Runs the docker CLI for a node. */
  docker(node: number, args: readonly string[], input = ''): Promise<Finished> {
    const env = {
      DOCKER_HOST: this.node(node).host,
      DOCKER_CONFIG: this.#config,
      DOCKER_CLI_HINTS: 'false',
    };
    return execute(['docker', ...args], { env, input });
  }

  /** Requests a URL on a new connection, from the network of a node. */
  curl(node: number, url: string): Promise<Finished> {
    const { namespace } = this.node(node);
    const inside = namespace ? ['nsenter', `--net=/run/netns/${namespace}`, '--'] : [];
    return execute([...inside, 'curl', '-sS', '-m', '5', url]);
  }

  async end(): Promise<void> {
    rmSync(this.#config, { recursive: true, force: true });
    await this.#close();
  }
}

const HOST_SERVER =
  "const h=require('os').hostname();require('http').createServer((q,s)=>s.end(h+'\\n')).listen(80,()=>console.log('listening on',h))";
const IMAGE_SERVER =
  'mkdir -p /tmp/w && hostname >/tmp/w/index.html && echo listening on $(hostname) && exec httpd -f -p 80 -h /tmp/w';

/** A lab, by default of three agents that are in no swarm yet. */
export async function labTarget(shape = { nodes: 3, swarm: false }): Promise<SwarmTarget> {
  const dir = makeTempDir('shoal-conformance-lab-');
  const lab = new Lab({ dir, prefix: `sc${process.pid % 10_000}` });
  const close = async () => {
    keepLabLogs(lab.dir);
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    const { nodes } = await lab.up(shape);
    return new SwarmTarget(
      'shoal',
      nodes.map(({ socket, address, namespace }) => ({
        host: `unix://${socket}`,
        address,
        namespace,
      })),
      {
        sleep: ['host', 'sleep', '100000'],
        server: ['host', process.execPath, '-e', HOST_SERVER],
        job: ['host', 'true'],
        failing: ['host', 'false'],
        images: ['host', 'host:2'],
      },
      close,
    );
  } catch (error) {
    await close();
    throw error;
  }
}

export interface EngineOptions {
  readonly hosts: readonly string[];
  readonly addresses: readonly string[];
  readonly namespaces: readonly string[];
  readonly images: readonly [string, string];
}

/** Three Docker engines that are in no swarm yet. */
export function engineTarget({ hosts, addresses, namespaces, images }: EngineOptions): SwarmTarget {
  const [image] = images;
  return new SwarmTarget(
    'docker',
    hosts.map((host, i) => ({ host, address: addresses[i] ?? '', namespace: namespaces[i] })),
    {
      sleep: [image, 'sleep', '100000'],
      server: [image, 'sh', '-c', IMAGE_SERVER],
      job: [image, 'true'],
      failing: [image, 'false'],
      images,
    },
    async () => undefined,
  );
}
