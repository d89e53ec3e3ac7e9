/** The HTTP server of the examples. It reads no files and repeats nothing of a request, so it is safe on a public port. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { hostname } from 'node:os';
import { toolFailed, usage } from '../error.ts';

/** This port needs no privileges. */
export const HELLO_PORT = 8080;
const CONNECTIONS_MAX = 512;
const CONNECTION_MS_MAX = 10_000;

/**
 * Answers each request with one line, until SIGTERM or SIGINT.
 *
 * @param args The port, if any.
 * @throws CliError
 */
export async function serveHello(args: readonly string[]): Promise<void> {
  const [text = `${HELLO_PORT}`] = args;
  const port = Number(text);
  if (args.length > 1 || !/^\d{1,5}$/.test(text) || port < 1 || port > 65_535)
    throw usage(`the only argument of hello is a port from 1 to 65535, not '${args.join(' ')}'`);
  // The agent sets the first two for a task.
  const { SHOAL_TASK: task, SHOAL_NODE: node, GREETING: greeting = 'Hello' } = process.env;
  const sender = task === undefined ? hostname() : `task ${task} on ${node}`;
  const server = createServer(({ socket }, response) => {
    const client = socket.remoteAddress?.replace(/^::ffff:/, '');
    // Without keep-alive, each reload in a browser is a new flow and may reach another task.
    response.writeHead(200, { 'Content-Type': 'text/plain; charset=utf-8', Connection: 'close' });
    response.end(`${greeting} from ${sender}. Your address is ${client}.\n`);
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.on('connection', (socket) => {
    const timer = setTimeout(() => socket.destroy(), CONNECTION_MS_MAX);
    socket.once('close', () => clearTimeout(timer));
  });
  const stopped = Promise.race([once(process, 'SIGTERM'), once(process, 'SIGINT')]);
  await once(server.listen(port), 'listening').catch(({ code }: NodeJS.ErrnoException) => {
    throw toolFailed('hello', `port ${port} cannot be opened (${code}): choose another port`);
  });
  console.log(`listening on port ${port}`);
  await stopped;
  server.close();
  server.closeAllConnections();
}
