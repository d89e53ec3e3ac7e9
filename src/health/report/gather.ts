import { setMaxListeners } from 'node:events';
import { hostname } from 'node:os';
import { errorCode } from '../../base/error.ts';
import { printable, printableJson } from '../../base/printable.ts';
import { AgentClient, isForbidden } from '../../cli/client/agent-client.ts';
import { SWARM_NETWORKS } from '../../cli/client/docker-json.ts';
import { CliError } from '../../cli/error.ts';
import { paint } from '../../cli/terminal/lines.ts';
import { askNodes } from '../../model/io/ask-nodes.ts';
import { fetchNodes, isManager, type SwarmMember } from '../diagnose/cli/nodes.ts';
import type { Overview } from '../problems/index.ts';
import { layOutStatus } from '../status/screen.ts';
import {
  redactHistory,
  redactLog,
  redactObject,
  redactStatus,
  redactText,
  redactTexts,
} from './core/redact.ts';

const REQUEST_MS_MAX = 10_000;
/** With the archive's folder and a file's name, a node's folder must fit the 100 bytes of a tar header. */
const FOLDER_CHARS_MAX = 40;
const SCREEN = { columns: 120, rows: 500, hasColour: false } as const;

export interface ReportLimits {
  readonly timeoutMs: number;
  /** The files together have at most this size before compression, and one has at most a quarter of it. */
  readonly bytesMax: number;
}

export type Gathered = Awaited<ReturnType<typeof gatherReport>>;

type Member = Pick<SwarmMember, 'hostname' | 'isSelf'> & { readonly id: string };
type Part = readonly [file: string, path: string, render: (answer: unknown) => string];

const asJson = (redact: (answer: unknown) => unknown) => (answer: unknown) =>
  `${printableJson(redact(answer))}\n`;
const asObjects = asJson((answer) => redactObject(answer));

/** The status comes first: a node that does not give it is not asked for the rest. */
const NODE_PARTS: readonly Part[] = [
  ['status.json', 'status', asJson(redactStatus)],
  ['versions.json', 'versions', asJson(redactTexts)],
  ['log.jsonl', 'log', (answer) => redactLog(String((answer as { text?: unknown }).text))],
  ['host.json', 'host', asJson(redactTexts)],
  ['usage.json', 'usage', asJson(redactTexts)],
  ['metrics.txt', 'metrics', (answer) => String(answer).split('\n').map(printable).join('\n')],
];

const SWARM_PARTS: readonly Part[] = [
  ['nodes.json', '/nodes', asObjects],
  ['services.json', '/services?status=true', asObjects],
  ['networks.json', SWARM_NETWORKS, asObjects],
  ['history.json', '/shoal/v1/history?limit=2000', asJson(redactHistory)],
  ['tasks.json', '/tasks', asObjects],
  ['secrets.json', '/secrets', asObjects],
  ['configs.json', '/configs', asObjects],
  // `GET /swarm` would send the join tokens too.
  ['swarm.json', '/info', (info) => asObjects((info as { Swarm?: unknown }).Swarm)],
];

/** Asks this node, and on a manager all others. @throws CliError if the local agent does not answer. */
export async function gatherReport(socketPath: string, limits: ReportLimits) {
  const gatherer = new Gatherer(socketPath, limits);
  const members = await fetchNodes(gatherer.client).catch((error) => {
    // A node outside a swarm refuses to list nodes, and still has a status and a log.
    if (errorCode(error) === 'CLI_REFUSED') return [];
    throw error;
  });
  const isWholeSwarm = isManager(members);
  const self = members.find(({ isSelf }) => isSelf);
  const overview = gatherer.addOverview();
  const own = self ?? { id: '', hostname: (await overview)?.node ?? hostname(), isSelf: true };
  await Promise.all([
    overview,
    gatherer.addNode(own),
    ...(isWholeSwarm ? SWARM_PARTS : []).map(([file, path, render]) =>
      gatherer.add([`swarm/${file}`, path, render]),
    ),
  ]);
  const others = members.filter(({ isSelf }) => isWholeSwarm && !isSelf);
  await askNodes(others, (member) => gatherer.addNode(member));
  const { files, missing, unanswered, answered } = gatherer;
  return { files, missing, unanswered, answered, isWholeSwarm };
}

class Gatherer {
  readonly client: AgentClient;
  readonly files = new Map<string, Buffer>();
  /** The keys are the names of files that are not in the report, and the values say why. */
  readonly missing = new Map<string, string>();
  /** The keys are the names of nodes from which the report has nothing. */
  readonly unanswered = new Map<string, string>();
  readonly answered: string[] = [];
  readonly #folders = new Set<string>();
  readonly #deadline: AbortSignal;
  readonly #fileBytesMax: number;
  #bytesLeft: number;

  constructor(socketPath: string, { timeoutMs, bytesMax }: ReportLimits) {
    this.#deadline = AbortSignal.timeout(timeoutMs);
    setMaxListeners(0, this.#deadline);
    this.client = new AgentClient(socketPath, REQUEST_MS_MAX, this.#deadline);
    this.#fileBytesMax = bytesMax / 4;
    this.#bytesLeft = bytesMax;
  }

  async addOverview(): Promise<Overview | undefined> {
    let kept: Overview | undefined;
    const render = (answer: unknown) => {
      const overview = redactTexts(answer) as Overview;
      const lines = layOutStatus(overview, SCREEN).map((line) => `${paint(line, SCREEN)}\n`);
      this.#store('status.txt', lines.join(''));
      kept = overview;
      return overview.problems;
    };
    await this.add(['problems.json', '/shoal/v1/public-overview', asJson(render)]);
    return kept;
  }

  async addNode({ id, hostname: name, isSelf }: Member): Promise<void> {
    const folder = this.#chooseFolder(name);
    const prefix = isSelf ? '' : `nodes/${encodeURIComponent(id)}/`;
    for (const [at, [file, path, render]] of NODE_PARTS.entries()) {
      const part = [`nodes/${folder}/${file}`, `/shoal/v1/${prefix}${path}`, render] as const;
      const failure = await this.add(part);
      if (at > 0 || failure === undefined) continue;
      this.missing.delete(part[0]);
      this.unanswered.set(this.unanswered.has(name) ? folder : name, failure);
      return;
    }
    this.answered.push(name);
  }

  /** @returns Why no answer came. */
  async add([file, path, render]: Part): Promise<string | undefined> {
    let answer: unknown;
    try {
      answer = await this.client.call('GET', path);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      this.missing.set(file, this.#explain(error));
      return this.missing.get(file);
    }
    try {
      this.#store(file, render(answer));
    } catch {
      this.missing.set(file, 'the response is malformed');
    }
    return undefined;
  }

  #store(file: string, text: string): void {
    const content = Buffer.from(text);
    if (content.length > Math.min(this.#fileBytesMax, this.#bytesLeft)) {
      this.missing.set(file, `its ${content.length} bytes exceed the size limit of the report`);
      return;
    }
    this.#bytesLeft -= content.length;
    this.files.set(file, content);
  }

  #explain(error: CliError): string {
    if (this.#deadline.aborted) return 'the time limit has passed: raise --timeout';
    if (isForbidden(error)) return 'it needs the role admin';
    return redactText(error.message);
  }

  /** Host names are chosen by the nodes: they may repeat, and may hold any character. */
  #chooseFolder(name: string): string {
    const stem = name.replaceAll(/^\.|[^\w.-]/g, '_').slice(0, FOLDER_CHARS_MAX) || '_';
    let folder = stem;
    for (let number = 2; this.#folders.has(folder); number++) folder = `${stem}+${number}`;
    this.#folders.add(folder);
    return folder;
  }
}
