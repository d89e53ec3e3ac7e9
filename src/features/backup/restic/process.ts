/** Runs one restic command on this node. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { formatSpan } from '../../../base/duration.ts';
import { onAbort, withTimeLimit } from '../../../base/io/abort-with.ts';
import { readBounded } from '../../../base/io/read-bounded.ts';
import { untilAborted } from '../../../base/io/until-aborted.ts';
import { findProxy } from '../../../base/proxy-variables.ts';
import { parseLocation, type RepositoryAccess } from '../../../model/backup/settings.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { OperationError } from '../../../model/operation-outcome.ts';
import { Subprocess } from '../copy/io/subprocess.ts';
import { ErrorLog } from '../core/error-log.ts';
import { describeProxy, findEndpoint, NO_RESTIC_PROXY } from '../core/restic-proxy.ts';
import {
  classifyResticError,
  describeAccess,
  explainResticError,
  findRetriedError,
  isFutileRetry,
  RESTIC_SCRIPT,
  type ResticErrorKind,
  VIEWS_SCRIPT,
} from '../core/restic-script.ts';
import { withScratch } from '../node/scratch.ts';
import { type Launch, obtainImage, removeAbandonedContainers, runContainer } from './container.ts';
import type { RestrictOrder } from './mount-restrictor.ts';
import { makeFifos, type Producer, readFifo, writeFifo } from './pipe.ts';

/** How long to wait for a cancelled restic. Its wrapper kills it sooner, unless the engine or a mount hangs. */
const EXIT_GRACE_MS = 30_000;
/** The exit code of mount(8). */
const MOUNT_FAILURE = 32;

export interface ResticHost extends Pick<AgentParts, 'engine' | 'imageSource'> {
  readonly config: { readonly dataDir: string };
}

export interface ResticCommand {
  /** `sftp` reaches the repository's server as the host `repository`. */
  readonly program?: 'sftp';
  readonly args: readonly string[];
  readonly timeoutMs: number;
  /** The working directory. */
  readonly directory?: Launch['mounts'][number];
  /** Only restic sees these mounts, so deleting the working directory cannot reach their files. */
  readonly views?: Launch['views'];
  /** Exit code 3 means that a snapshot was saved without some files. It succeeds if this resolves. */
  readonly checkSkipped?: () => Promise<void>;
  /** Writes standard input. If it rejects, so does the command. */
  readonly input?: Producer;
  /** Collects standard output. Without it, the result is empty. */
  readonly outputBytesMax?: number;
  /** Streams standard output instead. */
  readonly onOutput?: (chunk: Buffer) => void;
  readonly onErrorLine?: (line: string) => void;
  /** By default, only those for the repository. */
  readonly privileges?: Launch['privileges'];
  /** For `key add`. */
  readonly newPassword?: string;
  /** For `copy` and `init`: a second repository, in a local directory. */
  readonly other?: {
    readonly role: 'source' | 'target';
    readonly path: string;
    readonly password: string;
  };
}

export class ResticError extends OperationError {
  /** `slow`: restic ran out of time without reporting an error. */
  readonly kind: ResticErrorKind | 'slow';

  constructor(message: string, kind: ResticError['kind']) {
    super(message, `restic_${kind}`);
    this.kind = kind;
  }
}

/** It also recognizes the error of another node. */
export const isResticError = (error: unknown, kind: ResticError['kind']) =>
  error instanceof OperationError && error.code === `restic_${kind}`;

type Launcher = (launch: Launch, signal: AbortSignal) => Promise<unknown>;

const runOnHost: Launcher = async ({ argv, cwd, views, onMounted }, signal) => {
  const pairs = views.flatMap(({ source, target }) => [source, target]);
  const prefix = ['unshare', '--mount', 'sh', '-c', VIEWS_SCRIPT, 'shoal-views', ...pairs, '--'];
  const [program = '', ...args] = views.length > 0 ? [...prefix, ...argv] : argv;
  // The agent's environment could redirect restic. A separate session lets the wrapper outlive a killed process group.
  const child = spawn(program, args, {
    cwd,
    env: { PATH: process.env['PATH'] },
    stdio: ['ignore', views.length > 0 ? 'pipe' : 'ignore', 'ignore'],
    detached: true,
  });
  const awaitMounts = async () => {
    if (child.pid && child.stdout && (await readText(child.stdout))) await onMounted(child.pid);
  };
  const [[code]] = await Promise.all([once(child, 'exit', { signal }), awaitMounts()]);
  if (code === MOUNT_FAILURE)
    throw new Error(`cannot mount ${views.map(({ source }) => source).join(', ')} for restic`);
};

async function restrictMounts(order: RestrictOrder, signal: AbortSignal): Promise<void> {
  await using restrictor = new Subprocess<RestrictOrder, object>(
    'mount-restrictor.js',
    (status) => `preparing restic's mounts ended with ${status}: check the host's free memory`,
  );
  await untilAborted(restrictor.ask(order), signal);
}

async function chooseLauncher(
  { engine, imageSource }: ResticHost,
  { image }: RepositoryAccess,
  signal: AbortSignal,
): Promise<Launcher> {
  if (engine?.socketPath === undefined) return runOnHost;
  // Best effort, and in the background: the host's restic must not depend on the engine.
  removeAbandonedContainers(engine).catch(() => {});
  if (isHostImage(image ?? '')) return runOnHost;
  const local = await obtainImage(engine, imageSource, image, signal);
  return (launch, limit) => runContainer(engine, local, launch, limit);
}

/** Decides as for the agent's own requests. */
function chooseProxy({ repository }: RepositoryAccess) {
  const endpoint = findEndpoint(repository);
  const proxy = endpoint && findProxy(endpoint, process.env);
  return proxy ? describeProxy(proxy, process.env) : NO_RESTIC_PROXY;
}

/** Holds the wrapper's FIFO open until `signal` aborts, and then gives restic time to remove its lock. */
async function supervise(
  fifo: string,
  signal: AbortSignal,
  run: (giveUp: AbortSignal, release: () => Promise<unknown>) => Promise<unknown>,
) {
  await using alive = await open(fifo, 'r+');
  const giveUp = new AbortController();
  onAbort(signal, () => {
    void alive.close();
    setTimeout(() => giveUp.abort(), EXIT_GRACE_MS).unref();
  });
  try {
    await run(giveUp.signal, () => alive.write('\n'));
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

/** Resolves to the standard output if restic exits with 0. */
export async function runRestic(
  host: ResticHost,
  access: RepositoryAccess,
  command: ResticCommand,
  signal: AbortSignal,
): Promise<Buffer> {
  signal.throwIfAborted();
  const launch = await chooseLauncher(host, access, signal);
  const proxy = chooseProxy(access);
  const { args, timeoutMs, directory, outputBytesMax, newPassword, other, views = [] } = command;
  const { privileges = 'repository', input, onOutput, onErrorLine = () => {} } = command;
  const [name = ''] = args;
  /** Its reason is the line with the cause. */
  const futile = new AbortController();
  /** Its reason is the producer's error. */
  const failedInput = new AbortController();
  const run = async (memory: string, disk: string, limited: AbortSignal) => {
    const { files, flags } = describeAccess(access, memory, disk, proxy.variables);
    for (const [file, text] of Object.entries(files))
      await writeFile(join(memory, file), text, { mode: 0o600 });
    if (views.length > 0) await writeFile(join(memory, 'held'), '');
    const newPasswordFile = join(memory, 'new_password');
    const secondPassword = newPassword ?? other?.password;
    if (secondPassword) await writeFile(newPasswordFile, secondPassword, { mode: 0o600 });
    const output = onOutput || outputBytesMax !== undefined ? join(memory, 'output') : '/dev/null';
    const local = parseLocation(access.repository)?.kind === 'directory' ? [access.repository] : [];
    const mounts = [memory, disk, ...local, ...(other ? [other.path] : [])]
      .map((path) => ({ path, isWritable: true }))
      .concat(directory ?? []);
    const argv = [
      'sh',
      '-c',
      RESTIC_SCRIPT,
      'shoal-restic',
      memory,
      output,
      ...(command.program === 'sftp'
        ? ['sftp', '-F', join(memory, 'ssh_config')]
        : ['restic', '--quiet', ...flags]),
      ...args,
      ...(newPassword ? [`--new-password-file=${newPasswordFile}`] : []),
      ...(other?.role === 'source'
        ? [`--from-repo=${other.path}`, `--from-password-file=${newPasswordFile}`]
        : []),
      ...(other?.role === 'target'
        ? [
            `--repo=${other.path}`,
            `--password-file=${newPasswordFile}`,
            `--from-repo=${access.repository}`,
            `--from-password-file=${memory}/password`,
          ]
        : []),
    ];
    const [aliveFifo, errorsFifo] = [join(memory, 'alive'), join(memory, 'errors')];
    const inputFifo = join(memory, 'input');
    await makeFifos(
      aliveFifo,
      errorsFifo,
      ...(onOutput ? [output] : []),
      ...(input ? [inputFifo] : []),
    );
    const log = new ErrorLog((line) => {
      onErrorLine(line);
      if (isFutileRetry(line)) futile.abort(line);
    }, proxy.secrets);
    const start = () =>
      supervise(aliveFifo, limited, (giveUp, release) => {
        const onMounted = async (pid: number) => {
          await restrictMounts({ pid, targets: views.map(({ target }) => target) }, limited);
          await release();
        };
        const cwd = directory?.path ?? '/';
        return launch({ argv, mounts, views, privileges, cwd, onMounted }, giveUp);
      });
    let isInputComplete = true;
    const execute = async () => {
      if (input === undefined) return start();
      const produce: Producer = (write, ended) => input(write, AbortSignal.any([ended, limited]));
      const cancel = (error: unknown) => {
        if (!limited.aborted) failedInput.abort(error);
      };
      isInputComplete = await writeFifo(inputFifo, produce, cancel, start);
    };
    await readFifo(
      errorsFifo,
      (chunk) => log.write(chunk),
      () => (onOutput ? readFifo(output, onOutput, execute) : execute()),
    );
    signal.throwIfAborted();
    failedInput.signal.throwIfAborted();
    const read = (file: string) => readFile(join(memory, file), 'utf8').catch(() => '');
    const exit = await read('exit');
    const sshError = (await read('ssh_log')).trim().split('\n').at(-1);
    const errors = log.end() + (sshError ? `ssh: ${sshError}\n` : '');
    if (futile.signal.aborted) {
      const line = String(futile.signal.reason);
      throw new ResticError(explainResticError(name, 1, line), classifyResticError(line));
    }
    const kind = classifyResticError(errors, Number(exit));
    if (limited.aborted) {
      const cause = findRetriedError(errors);
      const late = `restic ${name} did not finish within ${formatSpan(timeoutMs)}`;
      if (cause !== undefined) throw new ResticError(`${cause} (${late})`, kind);
      throw new ResticError(`${late}: check the repository's address`, 'slow');
    }
    if (exit === '') throw new Error(`restic ${name} was interrupted`);
    if (exit === '3\n' && command.checkSkipped) await command.checkSkipped();
    else if (exit !== '0\n')
      throw new ResticError(explainResticError(name, Number(exit), errors), kind);
    if (!isInputComplete) throw new Error(`restic ${name} did not read all of its input`);
    if (outputBytesMax === undefined) return Buffer.alloc(0);
    const tooLarge = () => new Error(`the output of restic ${name} is too large`);
    return readBounded(createReadStream(output), outputBytesMax, tooLarge);
  };
  const { dataDir } = host.config;
  return withScratch(dataDir, 'memory', (memory) =>
    withScratch(dataDir, 'disk', (disk) =>
      withTimeLimit(timeoutMs, [signal, futile.signal, failedInput.signal], (limited) =>
        run(memory, disk, limited),
      ),
    ),
  );
}
