import { onAbort } from '../../../base/io/abort-with.ts';
import type { ClassicCommands } from '../../core/backend.ts';
import { read } from '../../wire/fields.ts';
import { discoveryBody, manageBody } from '../../wire/shoal-requests.ts';
import { json, plainRoute, type Route } from '../call.ts';

/** Interval of status lines to the client of `shoal swarm manage`. */
const STATUS_INTERVAL_MS = 10_000;

/** Routes of `shoal swarm create`, `join token://…`, `list` and `manage`. */
export function classicRoutes(commands: ClassicCommands): Route[] {
  return [
    plainRoute('POST', '/shoal/v1/discovery/list', async (call) =>
      json(commands.listGroup(read(discoveryBody, await call.body()).discovery)),
    ),
    plainRoute('POST', '/shoal/v1/discovery/join', async (call) => {
      const { discovery, address } = read(discoveryBody, await call.body());
      return json({ address: commands.joinGroup(discovery, address) }, 201);
    }),
    plainRoute('POST', '/shoal/v1/discovery/leave', async (call) => {
      commands.leaveGroup(read(discoveryBody, await call.body()).discovery);
      return json({});
    }),
    // The endpoint closes when the client disconnects.
    plainRoute('POST', '/shoal/v1/manage', async (call) => {
      const { port, close } = await commands.manage(read(manageBody, await call.body()));
      return {
        kind: 'stream',
        open(response, ended) {
          response.writeHead(200, { 'Content-Type': 'application/json' });
          const sendStatus = () => response.write(`${JSON.stringify({ port })}\n`);
          sendStatus();
          const timer = setInterval(sendStatus, STATUS_INTERVAL_MS);
          onAbort(ended, () => {
            clearInterval(timer);
            response.end();
            void close();
          });
        },
      };
    }),
  ];
}
