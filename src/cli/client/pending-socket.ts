export { PendingSocket } from '../../base/io/pending-socket.ts';
