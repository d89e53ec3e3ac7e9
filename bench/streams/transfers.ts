/** Each transfer moves new random bytes between the manager `node1` and the worker `node2` of a lab. */
import { randomBytes } from 'node:crypto';
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { outputOf } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import { type Build, mainOf } from '../support/other-build.ts';

const STEP_MS_MAX = 600_000;
const LINE_BYTES = 200;
/** The default limit of a host task's log is 60 MiB. */
const LOG_BYTES = 20e6;
const PORT = 7000;
const ON_WORKER = ['--constraint', 'node.hostname==node2', '--stop-grace-period', '0s'];

export interface Swarm {
  readonly lab: Lab;
  readonly build: Build;
  readonly dir: string;
  readonly signal: AbortSignal;
}

/** Prepares a round, and returns the step that is measured. That resolves to the number of bytes it has moved. */
export type Round = (round: number) => Promise<() => Promise<number>>;
type Transfer = (swarm: Swarm, bytes: number) => Promise<Round>;

const clientOf = ({ lab, signal }: Swarm) =>
  new AgentClient(lab.node('node1').socket, STEP_MS_MAX, signal);

function shoal({ lab, build }: Swarm, args: readonly string[], env: readonly string[] = []) {
  const socket = `SHOAL_SOCKET=${lab.node('node1').socket}`;
  return outputOf(['env', socket, ...env, process.execPath, mainOf(build), ...args], {
    timeoutMs: STEP_MS_MAX,
  });
}

/** Starts a service on the worker. @returns The id of its task. */
async function startTask(swarm: Swarm, name: string, ...args: string[]): Promise<string> {
  await shoal(swarm, ['service', 'create', '--detach', '--name', name, ...ON_WORKER, ...args]);
  const path = `/tasks?filters=${encodeURIComponent(JSON.stringify({ service: [name] }))}`;
  let id: string | undefined;
  await until(`${name} runs`, { timeoutMs: STEP_MS_MAX, signal: swarm.signal }, async () => {
    const tasks = (await clientOf(swarm).call('GET', path)) as {
      ID: string;
      Status: { State: string };
    }[];
    id = tasks.find(({ Status }) => Status.State === 'running')?.ID;
    return id !== undefined;
  });
  return id ?? '';
}

function fillVolume({ lab }: Swarm, node: string, volume: string, bytes: number): void {
  const dir = join(lab.node(node).dataDir, 'host/volumes', volume, '_data');
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'blob'), randomBytes(bytes));
}

/** Discards what `receive` writes, and fails if that is less than `bytesMin`. */
async function countBytes(bytesMin: number, receive: (sink: Writable) => Promise<void>) {
  let bytes = 0;
  await receive(
    new Writable({
      write(chunk: Buffer, _, done) {
        bytes += chunk.length;
        done();
      },
    }),
  );
  if (bytes < bytesMin) throw new Error(`only ${bytes} of ${bytesMin} bytes arrived`);
  return bytes;
}

const image: Transfer = async (swarm, bytes) => async (round) => {
  const [root, name] = [join(swarm.dir, 'rootfs'), `image${round}`];
  const engine = `unix://${swarm.lab.engine('node1').socket}`;
  mkdirSync(join(root, 'bin'), { recursive: true });
  copyFileSync('/bin/busybox', join(root, 'bin/sleep'));
  writeFileSync(join(root, 'blob'), randomBytes(bytes));
  const script = 'tar -C "$0" -c . | docker -H "$1" import - "$2"';
  await outputOf(['sh', '-c', script, root, engine, name], { timeoutMs: STEP_MS_MAX });
  rmSync(root, { recursive: true });
  return async () => {
    const pushed = await shoal(swarm, ['image', 'push', '-q', name], [`SHOAL_BUILDER=${engine}`]);
    await startTask(swarm, name, pushed.trim(), '/bin/sleep', '9999');
    return bytes;
  };
};

const volume: Transfer = async (swarm, bytes) => async (round) => {
  fillVolume(swarm, 'node1', `moved${round}`, bytes);
  return async () => {
    await shoal(swarm, ['volume', 'move', `moved${round}`, 'node2']);
    return bytes;
  };
};

const logs: Transfer = async (swarm) => {
  const script = `head -c ${LOG_BYTES} /dev/urandom | base64 -w ${LINE_BYTES - 1} | head -c ${LOG_BYTES}; echo end; exec sleep 9999`;
  await startTask(swarm, 'talker', '--user=root', 'host', 'sh', '-c', script);
  await until('the log is written', { timeoutMs: STEP_MS_MAX, signal: swarm.signal }, async () =>
    (await shoal(swarm, ['service', 'logs', '--tail', '1', 'talker'])).includes('| end'),
  );
  const path = '/services/talker/logs?stdout=true';
  return async () => () => countBytes(LOG_BYTES, (sink) => clientOf(swarm).download(path, sink));
};

const port: Transfer = async (swarm, bytes) => {
  const script = `const data = crypto.randomBytes(${bytes});
    net.createServer((socket) => socket.end(data)).listen(${PORT});`;
  await shoal(swarm, ['network', 'create', '--driver', 'overlay', 'ports']);
  const command = [
    '--user=root',
    'host',
    process.execPath,
    '-e',
    `const crypto = require('crypto'); ${script}`,
  ];
  const task = await startTask(swarm, 'sender', '--network', 'ports', ...command);
  const receive = () =>
    countBytes(bytes, async (sink) => {
      const path = `/shoal/v1/nodes/node2/tasks/${task}/ports/${PORT}`;
      const connection = await clientOf(swarm).upgrade(path);
      await pipeline(connection, sink).finally(() => connection.destroy());
    });
  await until('the task listens', { timeoutMs: 60_000, signal: swarm.signal }, () =>
    receive().then(Boolean, () => false),
  );
  return async () => receive;
};

const backup: Transfer = async (swarm, bytes) => {
  await shoal(swarm, ['node', 'update', '--label-add', 'shoal.untrusted=true', 'node2']);
  const pinned = ['--mount', 'src=saved,dst=/mnt', '--label', 'shoal.volumes=pinned'];
  await startTask(swarm, 'saver', ...pinned, 'host', 'sleep', '9999');
  const password = join(swarm.dir, 'password');
  writeFileSync(password, randomBytes(16).toString('hex'), { mode: 0o600 });
  await shoal(swarm, [
    ...['backup', 'setup', join(swarm.dir, 'repository'), '--password-file', password],
    ...['--image', 'host', '--schedule', 'never', '--verify', 'sample'],
  ]);
  return async () => {
    fillVolume(swarm, 'node2', 'saved', bytes);
    return async () => {
      await shoal(swarm, ['backup', 'run']);
      return bytes;
    };
  };
};

/** `backup` is last, because it makes the worker untrusted. */
export const TRANSFERS = { image, volume, logs, port, backup } as const;
