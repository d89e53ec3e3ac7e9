import type { DoctorReport } from '../../../src/health/diagnose/cli/doctor.ts';
import type { Finished } from './process.ts';

/** The findings of `shoal doctor --json`, one line each: `SEVERITY CAUSE NODE [<FROM|>TO]: TEXT => REMEDY`. */
export function findingsOf({ stdout, stderr }: Finished): string[] {
  if (stdout === '') throw new Error(stderr);
  return (JSON.parse(stdout) as DoctorReport).findings.map(
    ({ severity, cause, node, from, to, text, remedy }) =>
      `${severity} ${cause} ${node}${from ? ` <${from}` : ''}${to ? ` >${to}` : ''}: ${text} => ${remedy}`,
  );
}

/** Unexpected findings and missing ones. The disk of a busy test machine may really be slow. */
export function differences(findings: readonly string[], expected: readonly RegExp[]): string[] {
  const allowed = [...expected, /^warning disk_/];
  return [
    ...findings.filter((line) => !allowed.some((pattern) => pattern.test(line))),
    ...expected
      .filter((pattern) => !findings.some((line) => pattern.test(line)))
      .map((pattern) => `missing: ${pattern}`),
  ];
}

/**
 * A network card that ignores checksum offload in tunnels: copies the kernel path's datagrams from the link in its first
 * argument to that in its second, with checksums as unfinished as it gets them. The originals must be dropped.
 */
export const BROKEN_CARD = `
import socket, sys
source, sink = (socket.socket(socket.AF_PACKET, socket.SOCK_RAW) for _ in 'ab')
source.setsockopt(socket.SOL_SOCKET, 33, 8 << 20)
source.bind((sys.argv[1], 3))
sink.bind((sys.argv[2], 0))
print('ready', flush=True)
while True:
    frame, address = source.recvfrom(65536)
    is_tunnel = frame[23:24] == b'\\x11' and frame[36:38] == (4789).to_bytes(2, 'big') and frame[40:42] == bytes(2)
    if is_tunnel and address[2] != socket.PACKET_OUTGOING and len(frame) <= 1514: sink.send(frame)
`;

/** The shell commands that a remedy tells the operator to run. */
export function commandsOf(remedy: string): string {
  const commands = /run '([^']+)'/.exec(remedy)?.[1];
  if (commands === undefined) throw new Error(`no command in: ${remedy}`);
  return commands;
}
