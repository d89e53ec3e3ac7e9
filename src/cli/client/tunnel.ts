// A tunnel carries all connections of a command in one session of ssh, so that they cost one login and one start of Node.
// After a greeting, each connection is a stream of HTTP/2 with the method CONNECT, which has flow control and half-closes.
import {
  type ClientHttp2Session,
  connect as connectHttp2,
  constants,
  createServer,
  type Http2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { Duplex, type Readable, type Writable } from 'node:stream';
import { joinStreams } from '../../base/io/join-streams.ts';

/** A login script may print other lines before this one. Another protocol needs another number. */
export const GREETING = 'shoal dial-stdio 1\n';

/** OpenSSH's window for a session has the same size. */
const STREAM_WINDOW_BYTES = 2 << 20;
const OPTIONS = { maxSessionMemory: 1024, settings: { initialWindowSize: STREAM_WINDOW_BYTES } };

/** The socket at the far end refused a connection. The message has cause and remedy. */
export class TunnelRefusal extends Error {
  readonly code: string;

  constructor(message: string, code: string) {
    super(message);
    this.code = code;
  }
}

/**
 * Node's HTTP/2 does not read while a write is pending, so two ends that both send would wait for each other. Writes therefore
 * complete at once, and the windows limit what is queued.
 */
function joinPipes(input: Readable, output: Writable): Duplex {
  const wire = new Duplex({
    read: () => input.resume(),
    writev(chunks, done) {
      output.write(Buffer.concat(chunks.map(({ chunk }) => chunk)));
      done();
    },
  });
  input.on('data', (chunk) => wire.push(chunk) || input.pause());
  return wire;
}

const widen = (session: Http2Session) => session.setLocalWindowSize(4 * STREAM_WINDOW_BYTES);

/**
 * Connects each stream of the tunnel to a socket of its own, until `input` ends.
 *
 * @param explain Says why a connection failed.
 */
export function serveTunnel(
  input: Readable,
  output: Writable,
  open: () => Promise<Duplex>,
  explain: (error: NodeJS.ErrnoException) => Promise<string>,
): Promise<void> {
  const server = createServer(OPTIONS).on('session', widen);
  server.on('stream', (stream: ServerHttp2Stream) => {
    const refuse = async (error: NodeJS.ErrnoException) => {
      const reason = encodeURI(await explain(error));
      if (stream.closed || stream.destroyed) return;
      stream.respond({ ':status': 502, reason, code: error.code }, { endStream: true });
    };
    stream.on('error', () => {});
    open().then((socket) => {
      if (stream.closed || stream.destroyed) return void socket.destroy();
      stream.respond({ ':status': 200 });
      // `close` first sends what the socket has answered.
      joinStreams(stream, socket, (side) => (side === socket ? socket.destroy() : stream.close()));
    }, refuse);
  });
  output.write(GREETING);
  server.emit('connection', joinPipes(input, output));
  return new Promise((resolve) => input.on('end', resolve).on('error', () => resolve()));
}

/** The near end of a tunnel. Its input begins after the greeting. */
export class Tunnel {
  readonly #session: ClientHttp2Session;

  constructor(input: Readable, output: Writable) {
    const createConnection = () => joinPipes(input, output);
    this.#session = connectHttp2('http://shoal', { ...OPTIONS, createConnection }, widen);
    // Each open stream gets the error too.
    this.#session.on('error', () => {}).on('close', () => output.end());
  }

  get isOpen(): boolean {
    return !this.#session.closed && !this.#session.destroyed;
  }

  /** The caller may write at once, which saves a round trip. The stream fails with a TunnelRefusal if the socket refuses. */
  connect(): Duplex {
    const stream = this.#session.request({ ':method': 'CONNECT', ':authority': 'shoal' });
    stream.on('response', ({ ':status': status, reason, code }) => {
      if (status !== 200) stream.destroy(new TunnelRefusal(decodeURI(`${reason}`), `${code}`));
    });
    return stream;
  }

  /** Fails the open connections with `error`. */
  destroy(error: Error): void {
    this.#session.destroy(error, constants.NGHTTP2_CANCEL);
  }
}
