import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { findSandbox, startSandbox } from '../../../src/runtime/engine/io/sandbox.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';

t.test('identifies the process of a sandbox by its command line', async (t) => {
  const dir = makeTempDir('shoal-sandbox-');
  const child = spawn('sleep', ['1000']);
  t.teardown(() => {
    child.kill();
    rmSync(dir, { recursive: true });
  });
  await once(child, 'spawn');
  const pid = child.pid ?? 0;
  const started = new Set<string>();
  const server = createServer((request, response) => {
    const [, , , ref = '', operation = ''] = (request.url ?? '').split('/');
    if (request.url === '/_ping') response.setHeader('api-version', '1.41');
    else if (ref === 'missing') response.statusCode = 404;
    else if (operation === 'start') started.add(ref);
    else {
      const isRunning = started.has(ref);
      const State = { Status: isRunning ? 'running' : 'created', Pid: isRunning ? pid : 0 };
      response.write(JSON.stringify({ Id: ref, State, Config: { Hostname: 'web' } }));
    }
    response.end();
  });
  server.listen(join(dir, 'sock'));
  await once(server, 'listening');
  const client = new EngineClient(join(dir, 'sock'));
  t.teardown(() => {
    client.close();
    server.close();
  });

  const sandbox = { pid, netns: `/proc/${pid}/ns/net`, hostname: 'web' };
  t.equal(await findSandbox(client, 'a', '1000'), undefined, 'not started');
  t.strictSame(await startSandbox(client, 'a', '1000'), sandbox);
  t.strictSame(await findSandbox(client, 'a', '1000'), sandbox);
  t.equal(await findSandbox(client, 'missing', '1000'), undefined);
  await t.rejects(startSandbox(client, 'missing', '1000'), { name: 'EngineError', message: /404/ });
  await t.rejects(startSandbox(client, 'b', 'other token'), { message: /same PID namespace/ });
});
