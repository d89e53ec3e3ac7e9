import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { formatHostPort, parseHostPort } from '../../base/host-port.ts';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { toolFailed, usage } from '../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../cli/flags.ts';

const CONNECTIONS_MAX = 64;
const TIMEOUT_MS = 15_000;

type UiFlags = SocketFlags<never, 'node'> & { readonly listen: string };

/** Passes on only the requests for views, so a browser can change nothing. The HTML is this program's own. */
async function serve(flags: UiFlags): Promise<void> {
  const listen = parseHostPort(flags.listen.replace(/^\d+$/, ':$&'), '127.0.0.1');
  if (listen === undefined)
    throw usage(`--listen must be a port or ADDRESS:PORT, not '${flags.listen}'`);
  const { servePage, VIEW_PATH } = await import('./index.ts');
  const client = createAgentClient(flags, TIMEOUT_MS);
  const path =
    flags.node === undefined
      ? VIEW_PATH
      : VIEW_PATH.replace('/v1/', `/v1/nodes/${encodeURIComponent(flags.node)}/`);
  await client.call('GET', path);

  const view = (query: URLSearchParams) => client.call('GET', `${path}?${query}`);
  // Keeps out other users of this host, and web sites.
  const secret = `/${randomBytes(16).toString('base64url')}`;
  const server = createServer(({ method, url = '' }, response) => {
    if (method === 'GET' && url.startsWith(secret))
      void servePage(url.slice(secret.length) || '/', response, view);
    else response.writeHead(403).end("Open the full URL that 'shoal ui' printed.\n");
  });
  const guard = new AcceptGuard({ total: CONNECTIONS_MAX });
  server.on('connection', (socket) => guard.admit(socket));
  await once(server.listen(listen.port, listen.address), 'listening').catch(({ code }) => {
    throw toolFailed(
      'ui',
      `cannot listen on ${formatHostPort(listen)} (${code}): choose another address with --listen`,
    );
  });
  const stopped = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  const { port } = server.address() as AddressInfo;
  console.log(`http://${formatHostPort({ ...listen, port })}${secret}/`);
  console.error('Open this address in a browser. Press Ctrl-C to stop.');
  await stopped;
}

export function addUiCommand(program: ShoalCommand): void {
  program
    .command('ui')
    .description("Serve the status page to a browser, through the agent's socket")
    .option('--listen <address>', 'PORT or ADDRESS:PORT; port 0 is a free one', '127.0.0.1:0')
    .option('--node <name>', 'show the page of another node; needs the socket of a manager')
    .examples('shoal ui', 'shoal ui --node edge7', 'shoal -H ssh://root@manager1 ui --listen 8000')
    .agentAction(serve);
}
