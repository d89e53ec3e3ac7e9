/**
 * A task of `npm run chaos -- flows`. Port 80 sends the task's slot and closes. Port 81 echoes, and logs each reset.
 */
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
