import { createSocket } from 'node:dgram';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { boundPort, calls, openUdpInNetns } from '../../src/dataplane/io/index.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import { until } from '../../test/support/until.ts';

const SOL_SOCKET = 1;
const SO_RCVBUFFORCE = 33;
const TICK_MS = 5;
const BURST_MAX = 50;
const PAYLOAD_BYTES = 1000;
/** This counts inner UDP, IPv4 and Ethernet, VXLAN, and outer UDP and IPv4. */
const WIRE_BITS = 8 * (PAYLOAD_BYTES + 78);

export interface StreamEnd {
  readonly netns: string;
  readonly address: string;
}

/** Attaches the namespace of a lab's node to an overlay. */
export async function attachNode(lab: Lab, name: string, network: string): Promise<StreamEnd> {
  const { socket, netns } = lab.node(name);
  const request = { network, target: { kind: 'host' }, name, aliases: [] };
  const { addresses } = await new AgentClient(socket).call(
    'POST',
    '/shoal/v1/attachments',
    request,
  );
  return { netns: netnsPath(netns), address: addresses[0]?.split('/')[0] ?? '' };
}

function openEnd({ netns, address }: StreamEnd) {
  const fd = openUdpInNetns(netns, address, 0);
  calls().setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, Int32Array.of(32 << 20), 4);
  return { port: boundPort(fd), socket: createSocket('udp4').bind({ fd }) };
}

/**
 * Sends numbered datagrams in one direction; ends when none has arrived for `quietMs`. Both ends read the same clock.
 *
 * @param inFlightMax The sender stays at most this far ahead of the receiver, so that a slow path overflows no queue.
 */
export async function measureStream(
  from: StreamEnd,
  to: StreamEnd,
  count: number,
  perSecond: number,
  quietMs = 500,
  inFlightMax = Infinity,
) {
  const [sender, receiver] = [openEnd(from), openEnd(to)];
  const seen = new Set<number>();
  const delaysMs: number[] = [];
  const arrivalsMs: number[] = [];
  let repeated = 0;
  let idleTicks = 0;
  let late = 0;
  let highest = -1;
  receiver.socket.on('message', (data) => {
    const number = data.readUInt32BE();
    if (seen.has(number)) return void repeated++;
    seen.add(number);
    idleTicks = 0;
    if (number < highest) late++;
    highest = Math.max(highest, number);
    arrivalsMs.push(performance.now());
    delaysMs.push(performance.now() - data.readDoubleBE(4));
  });
  const startMs = performance.now();
  for (let sent = 0; sent < count; await delay(1)) {
    if (sent >= highest + inFlightMax) await until(() => sent < highest + inFlightMax);
    const due = Math.min(
      count,
      sent + BURST_MAX,
      highest + inFlightMax,
      ((performance.now() - startMs) * perSecond) / 1000,
    );
    for (; sent < due; sent++) {
      const data = Buffer.alloc(PAYLOAD_BYTES);
      data.writeDoubleBE(performance.now(), data.writeUInt32BE(sent));
      sender.socket.send(data, receiver.port, to.address, () => {});
    }
  }
  // Counted in ticks, which a busy machine stretches.
  for (; idleTicks * TICK_MS < quietMs && seen.size < count; idleTicks++) await delay(TICK_MS);
  sender.socket.close();
  receiver.socket.close();
  return {
    loss: 1 - seen.size / count,
    duplicate: repeated / seen.size,
    reorder: late / seen.size,
    delaysMs: delaysMs.sort((a, b) => a - b),
    bitsPerSecond: (1000 * WIRE_BITS * seen.size) / ((arrivalsMs.at(-1) ?? Infinity) - startMs),
    longestGapMs: arrivalsMs.reduce(
      (longest, atMs, i) => Math.max(longest, atMs - (arrivalsMs[i - 1] ?? atMs)),
      0,
    ),
  };
}
