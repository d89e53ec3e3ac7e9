/**
 * A task of `npm run chaos -- flows` and `restart`. Port 80 sends the task's slot and closes; port 81 echoes, and a reset is written to the
 * task's log. UDP port 81 echoes with the slot appended.
 */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';

createServer((socket) => {
  socket.on('error', () => undefined);
  socket.end(`${process.env['SLOT']}\n`);
}).listen({ port: 80, backlog: 4096 });

createServer({ allowHalfOpen: false }, (socket) => {
  socket.on('error', ({ code }: NodeJS.ErrnoException) =>
    process.stdout.write(`${code} ${Date.now()}\n`),
  );
  socket.pipe(socket);
}).listen(81);

const datagrams = createSocket(
  { type: 'udp4', recvBufferSize: 1 << 20 },
  (payload, { address, port }) =>
    datagrams.send(`${payload} ${process.env['SLOT']}`, port, address, () => undefined),
);
datagrams.bind(81);
