import type { ClassicCommands } from '../../core/backend.js';
import { ApiError } from '../../wire/errors.js';
import { readDiscovery, readManage } from '../../wire/shoal-requests.js';
import { json, plainRoute, type Route } from '../call.js';

/** Interval of status lines to the client of `shoal swarm manage`. */
const STATUS_INTERVAL_MS = 10_000;

/** Routes of `shoal swarm create`, `join token://…`, `list` and `manage`. */
export function classicRoutes(commands: ClassicCommands | undefined): Route[] {
  const requireCommands = (): ClassicCommands => {
    if (commands !== undefined) return commands;
    throw new ApiError(
      { code: 'API_UNSUPPORTED' },
      'this agent does not support the classic Swarm API',
    );
  };
  return [
    plainRoute('POST', '/shoal/v1/discovery/list', async (call) =>
      json(requireCommands().listGroup(readDiscovery(await call.body()).discovery)),
    ),
    plainRoute('POST', '/shoal/v1/discovery/join', async (call) => {
      const { discovery, address } = readDiscovery(await call.body());
      return json({ address: requireCommands().joinGroup(discovery, address) }, 201);
    }),
    plainRoute('POST', '/shoal/v1/discovery/leave', async (call) => {
      requireCommands().leaveGroup(readDiscovery(await call.body()).discovery);
      return json({});
    }),
    // The endpoint closes when the client disconnects.
    plainRoute('POST', '/shoal/v1/manage', async (call) => {
      const { port, close } = await requireCommands().manage(readManage(await call.body()));
      return {
        kind: 'stream',
        open(response, closing) {
          response.writeHead(200, { 'Content-Type': 'application/json' });
          const sendStatus = () => response.write(`${JSON.stringify({ port })}\n`);
          sendStatus();
          const timer = setInterval(sendStatus, STATUS_INTERVAL_MS);
          const end = () => response.end();
          closing.addEventListener('abort', end, { once: true });
          response.once('close', () => {
            clearInterval(timer);
            closing.removeEventListener('abort', end);
            void close();
          });
          if (response.destroyed) void close();
        },
      };
    }),
  ];
}
