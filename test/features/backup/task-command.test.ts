import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { type Duplex, Readable } from 'node:stream';
import t, { type Test } from 'tap';
import type { AgentConfig } from '../../../src/agent/host/config.ts';
import { runInTask } from '../../../src/features/backup/node/task-command.ts';
import { temporaryFolder } from '../../api/harness.ts';

const COMMAND = { containerId: 'c', command: 'load' };

/** Serves a command that exits with 137 at the second request for `lastPath`, as on an engine that lags behind. */
async function serve(t: Test, lastPath: string, onStart?: (stream: Duplex) => void) {
  let count = 0;
  let stream: Duplex | undefined;
  const server = createServer(({ url }, response) => {
    if (url === lastPath && ++count === 2) stream?.end();
    response.end(JSON.stringify({ Id: 'e', Running: count < 2, ExitCode: count < 2 ? null : 137 }));
  }).on('upgrade', (_request, socket) => {
    stream = socket.on('error', () => {}).resume();
    socket.write('HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n');
    onStart?.(socket);
  });
  const config = { socket: join(temporaryFolder(t), 'api') } as AgentConfig;
  await once(server.listen(config.socket), 'listening');
  t.teardown(() => {
    stream?.destroy();
    server.close();
  });
  return { config, hasExited: () => count >= 2 };
}

t.test('an exit code that arrives after the output is reported', async (t) => {
  const agent = await serve(t, '/exec/e/json', (stream) => stream.end());
  await t.rejects(runInTask(agent, COMMAND, new AbortController().signal), /exited with code 137/);
});

t.test('a cancelled command is killed, even if it misses the first signal', async (t) => {
  const own = new AbortController();
  const frame = Buffer.concat([Buffer.of(1, 0, 0, 0, 0, 0, 0, 99), Buffer.alloc(99)]);
  const agent = await serve(t, '/shoal/v1/exec/e/signal', (stream) => stream.write(frame));
  const output = async () => own.abort(new Error('cancelled'));
  await t.rejects(runInTask(agent, { ...COMMAND, output }, own.signal), /cancelled/);
  t.ok(agent.hasExited());
});

t.test('a failed input is reported as the cause, not the kill that follows it', async (t) => {
  const agent = await serve(t, '/shoal/v1/exec/e/signal');
  const input: Readable = new Readable({ read: () => input.destroy(new Error('bad pack')) });
  await t.rejects(
    runInTask(agent, { ...COMMAND, input }, new AbortController().signal),
    /bad pack/,
  );
  t.ok(agent.hasExited());
});
