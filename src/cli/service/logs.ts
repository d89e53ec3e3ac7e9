import { PassThrough, Writable } from 'node:stream';
import { parseDurationMs } from '../../base/duration.ts';
import { printable } from '../../base/printable.ts';
import { RawStreamReader } from '../../model/stream-frames.ts';
import { suggestName } from '../client/advice.ts';
import {
  AgentClient,
  ignoreNotFound,
  isAgentUnreachable,
  isNotFound,
} from '../client/agent-client.ts';
import type { ServiceJson, TaskJson } from '../client/docker-json.ts';
import { SwarmApi } from '../client/swarm-api.ts';
import { CliError, ignoreCliError, partial, usage } from '../error.ts';
import { createAgentClient, type FlagValues } from '../flags.ts';
import { isReaderGone, write } from '../standard-streams.ts';

const FOLLOW_MS = 2 ** 31 - 1;
const READ_MS = 60_000;
const LAST_LINES_MS = 5_000;
const LAST_CHARS_MAX = 4_096;
/** Docker's wording begins each error frame of a log. */
const DOCKER_PREFIX = 'Error grabbing logs: ';

export const LOG_FLAGS = [
  ['-f, --follow', 'follow the log output'],
  ['-n, --tail <lines>', 'number of lines from the end of the logs of each task', 'all'],
  ['--since <when>', 'show lines since a timestamp or a relative time, such as 10m'],
  ['-t, --timestamps', 'show timestamps'],
  ['--raw', 'do not prefix lines with the task name'],
  ['--details', 'show the details that the log driver adds'],
  ['--no-resolve', 'show the ids of services and nodes instead of their names'],
  ['--no-task-ids', 'omit task ids'],
  ['--no-trunc', 'do not truncate task ids'],
] as const;

type LineHandler = (stream: 'stdout' | 'stderr', line: Buffer) => unknown;

/** Passes each frame of Docker's multiplexed stream to a handler. An error frame fails the stream. */
export class LogDemultiplexer extends Writable {
  readonly #reader = new RawStreamReader();
  readonly #onLine: LineHandler;
  /** The text of the error frame. */
  failure: string | undefined;

  /** @param onLine If it returns a promise, the next line waits for it. */
  constructor(onLine: LineHandler) {
    super();
    this.#onLine = onLine;
  }

  override _write(chunk: Buffer, _encoding: unknown, done: (error?: Error) => void): void {
    this.#read(chunk).then(() => done(), done);
  }

  async #read(chunk: Buffer): Promise<void> {
    const frames = this.#reader.push(chunk);
    if (frames === undefined)
      throw new Error('the output stream is malformed, or a line is too long');
    for (const { stream, data } of frames) {
      if (stream === 'engine') {
        this.failure = data.toString();
        throw new Error(this.failure);
      }
      await this.#onLine(stream, data);
    }
  }
}

/** Splits `[TIMESTAMP ]com.docker.swarm.task.id=…,… LINE` into details and line; the timestamp stays with the line. */
export function splitDetails(text: string, timestamps: boolean) {
  const [time = '', ...others] = timestamps ? text.split(' ') : [''];
  const rest = timestamps ? others.join(' ') : text;
  const at = rest.indexOf(' ');
  const details = new Map(new URLSearchParams(rest.slice(0, Math.max(at, 0)).replaceAll(',', '&')));
  const line = rest.slice(at + 1);
  return { details, line: timestamps ? `${time} ${line}` : line };
}

/** Returns the end of a task's log, as far as its node answers in time. */
export async function readLastLines(socketPath: string, { ID, Spec }: TaskJson, count: number) {
  let text = '';
  const add = (bytes: Buffer) => {
    text = (text + bytes).slice(-LAST_CHARS_MAX);
  };
  // The log of a task with a terminal has no frames.
  const sink = Spec.ContainerSpec?.TTY
    ? new PassThrough().on('data', add)
    : new LogDemultiplexer((_stream, bytes) => add(bytes));
  await new AgentClient(socketPath, LAST_LINES_MS)
    .download(`/tasks/${ID}/logs?stdout=1&stderr=1&tail=${count}`, sink)
    .catch(ignoreCliError);
  return text.split(/\r?\n/).filter(Boolean).slice(-count);
}

type LogFlags = FlagValues<typeof LOG_FLAGS>;

export function checkLogFlags({ tail }: LogFlags): void {
  if (tail !== 'all' && !/^\d{1,9}$/.test(tail))
    throw usage(`--tail must be a number of lines or 'all', not '${tail}'`);
}

export async function followLogs(ref: string, flags: LogFlags): Promise<void> {
  checkLogFlags(flags);
  const api = new SwarmApi(createAgentClient(flags));
  const service = await api.service(ref).catch(ignoreNotFound);
  const isService = service !== undefined;
  const services = await api.allServices();
  // Docker's route sends the output of a terminal without frames.
  const path = service?.Spec.TaskTemplate.ContainerSpec?.TTY
    ? `/shoal/v1/service-logs?services=${service.ID}&`
    : `/${isService ? 'services' : 'tasks'}/${encodeURIComponent(ref)}/logs?`;
  await printLogs(api, path, services, flags).catch((error) => {
    if (isService || !isNotFound(error)) throw error;
    const remedy = suggestName(
      'service',
      ref,
      services.map(({ Spec }) => Spec.Name),
    );
    throw new CliError(error.detail, `no service or task is named ${ref}: ${remedy}`);
  });
}

/**
 * Prints log lines, each prefixed with the name and node of its task.
 *
 * @param path The route, up to the query parameters that come from the flags.
 */
export async function printLogs(
  api: SwarmApi,
  path: string,
  known: readonly ServiceJson[],
  flags: LogFlags,
): Promise<void> {
  const nodes = await api.nodeNames();
  const services = new Map(known.map(({ ID, Spec }) => [ID, Spec.Name]));
  const taskNames = new Map<string, Promise<string>>();
  const nameTask = async (taskId: string, serviceId: string, nodeId: string) => {
    const [task] = await api.tasks({ id: [taskId] });
    const named = (names: ReadonlyMap<string, string>, id: string) =>
      (flags.resolve !== false && names.get(id)) || id;
    const shownId = flags.trunc === false ? taskId : taskId.slice(0, 12);
    const name = `${named(services, serviceId)}.${task?.Slot || nodeId}${flags.taskIds === false ? '' : `.${shownId}`}`;
    return printable(`${name}@${named(nodes, nodeId)}`);
  };
  const query = new URLSearchParams({
    stdout: '1',
    stderr: '1',
    tail: flags.tail,
    ...(flags.raw && !flags.details ? {} : { details: '1' }),
    ...(flags.follow && { follow: '1' }),
    ...(flags.timestamps && { timestamps: '1' }),
    ...(flags.since !== undefined && { since: sinceOf(flags.since) }),
  });
  const sink = new LogDemultiplexer(async (stream, bytes) => {
    if (flags.raw) return write(process[stream], bytes);
    // Latin-1 maps each byte to one character, so the line keeps its bytes, whatever their encoding.
    const { details, line } = splitDetails(bytes.toString('latin1'), flags.timestamps === true);
    const id = (key: string) => details.get(`com.docker.swarm.${key}`) ?? '';
    const name = await taskNames.getOrInsertComputed(id('task.id'), () =>
      nameTask(id('task.id'), id('service.id'), id('node.id')),
    );
    const others = details
      .entries()
      .filter(([key]) => !/^com\.docker\.swarm\.\w+\.id$/.test(key))
      .toArray();
    const extra = flags.details
      ? `${printable(others.map((pair) => pair.join('=')).join(','))} `
      : '';
    const ended = Buffer.from(line.endsWith('\n') ? line : `${line}\n`, 'latin1');
    return write(process[stream], Buffer.concat([Buffer.from(`${name} | ${extra}`), ended]));
  });
  const reader = createAgentClient(flags, flags.follow ? FOLLOW_MS : READ_MS);
  await reader.download(`${path}${query}`, sink).catch(async (error) => {
    if (isReaderGone(error)) return;
    if (sink.failure !== undefined)
      throw partial([printable(sink.failure.replace(DOCKER_PREFIX, '').trim())]);
    if (isAgentUnreachable(error)) await reader.throwIfRevoked();
    throw error;
  });
}

/** Unix time in seconds. @param text Relative (`10m` ago), in seconds, or a date. */
function sinceOf(text: string): string {
  if (/^\d+(\.\d+)?$/.test(text)) return text;
  const agoMs = parseDurationMs(text.replace(/^(\d+)d$/, (_, days) => `${24 * days}h`));
  const ms = agoMs === undefined ? Date.parse(text) : Date.now() - agoMs;
  if (Number.isNaN(ms))
    throw usage(`--since must be a timestamp or a relative time such as 10m, not '${text}'`);
  return String(ms / 1000);
}
