/** Prints the bytes of a Node process's heap after a full collection. Runs in the network namespace of that process. */
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';

const INSPECTOR = 'http://127.0.0.1:9229/json';
const ATTEMPTS_MAX = 240;

const { pid } = JSON.parse(process.argv[2] ?? '') as { readonly pid: number };

async function openInspector(): Promise<WebSocket> {
  process.kill(pid, 'SIGUSR1');
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    await delay(250);
    const response = await fetch(INSPECTOR).catch(() => undefined);
    if (response === undefined) continue;
    const [target] = (await response.json()) as [{ readonly webSocketDebuggerUrl: string }];
    return new WebSocket(target.webSocketDebuggerUrl);
  }
  throw new Error(`process ${pid} does not open its inspector`);
}

const socket = await openInspector();
await once(socket, 'open');

async function call(method: string): Promise<{ readonly usedSize?: number }> {
  socket.send(JSON.stringify({ id: 1, method }));
  const [message] = await once(socket, 'message');
  return JSON.parse(message.data).result;
}

await call('HeapProfiler.collectGarbage');
const { usedSize } = await call('Runtime.getHeapUsage');
process.stdout.write(`${usedSize}\n`, () => process.exit());
