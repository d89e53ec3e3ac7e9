/** The clients of `npm run chaos -- mixed`: what they ask, and which answers are wrong. */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { netnsPath, runIp } from '../../../src/lab/tools.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { addNetns } from '../../support/netns.ts';
import { programPath } from '../lab-programs.ts';
import type { Answer, Request } from '../programs/name-client.ts';
import { NODES, type NodeName, type Service } from './plan.ts';
import { clientNetns, type Swarm, TASK_PORT } from './swarm.ts';

const OUTSIDE_CIDR = '10.213.255.1/16';
/** The ports and names of this many removed services are still asked. */
const REMOVED_MAX = 2;

type FlowKind = 'port' | 'name' | 'vip' | 'task';
type Question = Request & { readonly way: FlowKind };

/**
 * Whether another service than the one asked for has answered. The VIP of a removed service may be given to another,
 * so a client must not use it for longer than its node resolves the name.
 */
export function isWrong(question: Question, answer: Answer, isRemoved: boolean): boolean {
  if (answer.service === undefined || answer.service === question.service) return false;
  return !(isRemoved && (question.way === 'vip' || answer.isNameGone === true));
}

/** One process in one network namespace. */
class Client {
  readonly name: string;
  /** The addresses at which it asks published ports. */
  readonly hosts: readonly string[];
  /** The node through which it is attached to overlays. */
  readonly node: NodeName | undefined;
  /** By service, as its own resolver gave them: a node that is away knows no newer VIP. */
  readonly vips = new Map<string, string>();
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;

  constructor(name: string, netns: string, hosts: readonly string[], node?: NodeName) {
    this.name = name;
    this.hosts = hosts;
    this.node = node;
    const argv = [`--net=${netnsPath(netns)}`, process.execPath, programPath('name-client')];
    this.#child = spawn('nsenter', argv, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#child.stdin.on('error', () => {});
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  async ask(requests: readonly Request[]): Promise<Answer[]> {
    this.#child.stdin.write(`${JSON.stringify(requests)}\n`);
    const { done, value } = await this.#lines.next();
    if (done) throw new Error(`the client ${this.name} has exited`);
    return JSON.parse(value) as Answer[];
  }

  close(): void {
    this.#child.stdin.end();
  }
}

export class Clients {
  readonly counts = { requests: 0, right: 0, wrong: 0 };
  readonly #swarm: Swarm;
  readonly #clients: readonly Client[];
  readonly #onWrong: (text: string) => void;

  private constructor(swarm: Swarm, clients: Client[], onWrong: (text: string) => void) {
    this.#swarm = swarm;
    this.#clients = clients;
    this.#onWrong = onWrong;
  }

  /** Starts one client outside, and two on each node: one on loopback, which the proxy serves, and one on the overlays. */
  static async start(test: TestLab, swarm: Swarm, onWrong: (text: string) => void) {
    const wire = test.lab.node('node1').netns.replace(/node1$/, 'wire');
    await runIp(wire, [`address add ${OUTSIDE_CIDR} dev br0`]);
    for (const node of NODES) addNetns(clientNetns(test, node), 'down');
    const addresses = NODES.map((node) => test.address(node));
    const clients = NODES.flatMap((node) => [
      new Client(`on ${node}`, test.lab.node(node).netns, ['127.0.0.1']),
      new Client(`attached to ${node}`, clientNetns(test, node), [], node),
    ]);
    return new Clients(swarm, [new Client('outside', wire, addresses), ...clients], onWrong);
  }

  /**
   * Each client asks each service in every way. Rounds must not overlap.
   *
   * @param tasks Addresses by service, which are also asked directly.
   * @returns The requests to services with replicas that got no answer.
   */
  async round(tasks: ReadonlyMap<string, readonly string[]> = new Map()): Promise<string[]> {
    const { services, removed } = this.#swarm;
    const asked = [...services.values(), ...[...removed.values()].slice(-REMOVED_MAX)];
    const unanswered: string[] = [];
    const askAll = async (client: Client) => {
      const questions = asked.flatMap((service) =>
        this.#questions(client, service, tasks.get(service.name) ?? []),
      );
      const answers = await client.ask(questions);
      for (const [i, question] of questions.entries()) {
        const answer = answers[i] ?? {};
        const { service, way, host, port, protocol } = question;
        const text = `the client ${client.name} asked ${service} by ${way} (${answer.address ?? host}:${port}, ${protocol})`;
        if (way === 'name' && answer.address) client.vips.set(service, answer.address);
        this.counts.requests += 1;
        if (answer.service === service) this.counts.right += 1;
        else if (isWrong(question, answer, removed.has(service))) {
          this.counts.wrong += 1;
          this.#onWrong(`${text}, and ${answer.service} answered`);
        } else if (services.get(service)?.replicas) unanswered.push(text);
      }
    };
    await Promise.all(this.#clients.map(askAll));
    return unanswered;
  }

  #questions(client: Client, service: Service, tasks: readonly string[]): Question[] {
    const { name, port, network } = service;
    const ask = (way: FlowKind, host: string, ...protocols: Request['protocol'][]) =>
      protocols.map((protocol) => ({
        service: name,
        way,
        host,
        port: way === 'port' ? port : TASK_PORT,
        protocol,
      }));
    if (client.node === undefined)
      return client.hosts.flatMap((host) => ask('port', host, 'tcp', 'udp', 'udp-flow'));
    if (!this.#swarm.networks.get(network)?.nodes.includes(client.node)) return [];
    const vip = this.#swarm.removed.has(name) ? undefined : client.vips.get(name);
    return [
      ...ask('name', name, 'tcp', 'udp'),
      ...(vip === undefined ? [] : ask('vip', vip, 'tcp', 'udp-flow')),
      ...tasks.flatMap((address) => ask('task', address, 'tcp', 'udp')),
    ];
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }
}
