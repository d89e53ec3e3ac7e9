import { randomUUID } from 'node:crypto';
import type { Host } from './host.ts';

export const SERVER_PORT = 80;
/** Many full segments in each direction, so that a wrong MTU shows. */
const BODY_BYTES = 200_000;
const ANSWER_SECONDS = 3;
/** On a busy machine an open port can look closed for this long, but a closed one never looks open. */
const SILENCE_SECONDS = 0.7;
const STREAM_PAUSE_MS = 20;
const STREAM_MS_MAX = 30 * 60_000;

/** Answers with its name, the client's address and, over HTTP, the size of the request. It prints each datagram. */
const SERVER = `const name = process.argv[1];
process.title = "server-" + name;
const greet = (address) => name + " " + address.replace("::ffff:", "");
http.createServer((request, response) => {
  let bytes = 0;
  request.on("data", (data) => { bytes += data.length; });
  request.on("end", () => response.end(" ".repeat(bytes) + greet(request.socket.remoteAddress) + " " + bytes));
}).listen(${SERVER_PORT});
const socket = dgram.createSocket("udp6").on("error", () => {}).on("message", (data, from) => {
  console.log(String(data));
  socket.send(greet(from.address) + "\\n", from.port, from.address);
}).bind(${SERVER_PORT}, () => console.log("listening"));`;

const STREAM = `const [text, ...addresses] = process.argv.slice(1);
const socket = dgram.createSocket("udp6").on("error", () => {});
setInterval(() => {
  for (const address of addresses) socket.send(text, ${SERVER_PORT}, address.includes(":") ? address : "::ffff:" + address);
}, ${STREAM_PAUSE_MS});
setTimeout(process.exit, ${STREAM_MS_MAX});`;

export const serverCommand = (name: string) => `'${process.execPath}' -e '${SERVER}' ${name}`;

export function startServer(host: Host, name: string): Promise<void> {
  return host.start('server', serverCommand(name), `ss -Hlun sport ${SERVER_PORT} | grep -q .`);
}

/** Sends `text` to the servers at these addresses many times a second, until the host ends. */
export function startStream(host: Host, text: string, addresses: readonly string[]): Promise<void> {
  return host.start(
    'stream',
    `'${process.execPath}' -e '${STREAM}' ${text} ${addresses.join(' ')}`,
  );
}

/** A host, or the network namespace of a task. */
export type Client = Pick<Host, 'sh'>;

/** The task on `host` that runs the server `name`. */
export function taskOn(host: Host, name: string): Client {
  const enter = `nsenter --net --target "$(pgrep -x server-${name})"`;
  return { sh: (script) => host.sh(`${enter} bash -e <<'END'\n${script}\nEND`) };
}

const urlOf = (address: string, port: number) =>
  `http://${address.includes(':') ? `[${address}]` : address}:${port}/`;

const askOverUdp = (address: string, port: number, text: string, seconds: number) =>
  `timeout ${seconds} bash -ec 'exec <>/dev/udp/${address}/${port}; echo ${text} >&0; exec head -n1'`;

export interface Answer {
  readonly server: string;
  /** The server sees this address over TCP. */
  readonly client?: string;
}

/** Makes a request over TCP and one over UDP. Throws unless both get the expected answer. */
export async function reach(from: Client, address: string, port: number, expected: Answer) {
  const output = await from.sh(`
    head -c ${BODY_BYTES} /dev/zero | curl -gsS -m ${ANSWER_SECONDS} --data-binary @- ${urlOf(address, port)} 2>&1 | tr -s ' '
    echo; ${askOverUdp(address, port, 'hello', ANSWER_SECONDS)} 2>&1 || echo 'no answer'`);
  const [tcp = '', udp = ''] = output.split(/\n+/);
  const [server, client, bytes] = tcp.trim().split(' ');
  const isRight = server === expected.server && client === (expected.client ?? client);
  if (!isRight || Number(bytes) !== BODY_BYTES) throw new Error(`TCP to ${address}: ${tcp}`);
  if (!udp.startsWith(`${expected.server} `)) throw new Error(`UDP to ${address}: ${udp}`);
}

/** Throws if a connection opens or a datagram is answered, or if the server on `receiver` gets the datagram. */
export async function expectClosed(from: Client, address: string, port: number, receiver?: Host) {
  const token = randomUUID();
  const output = await from.sh(`exec 2>/dev/null
    timeout ${SILENCE_SECONDS} bash -c ': <>/dev/tcp/${address}/${port}' && echo TCP &
    ${askOverUdp(address, port, token, SILENCE_SECONDS)} >/dev/null && echo UDP
    wait`);
  if (output !== '') throw new Error(`${address} answers: ${output.replace('\n', ' and ')}`);
  if (receiver?.outputOf('server').includes(token)) throw new Error(`${address} gets datagrams`);
}
