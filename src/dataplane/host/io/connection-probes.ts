/**
 * Makes a task's TCP sockets send a segment, so that the host can reset those that a switch of uplinks has broken. A task
 * that only receives would otherwise wait forever. To an intact connection, the probe is a keepalive.
 *
 * The sockets are read from the task's namespace, because conntrack forgets a flow together with its uplink's address.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { decodeAddress, egressMacOf, listTcpSockets, RawSocket } from '../../io/index.ts';
import { parseMac } from '../../wire/ethernet.ts';
import { encodeProbe } from '../../wire/tcp-reset.ts';
import type { BridgePort } from '../core/reach-items.ts';

/** A burst must fit into the kernel's backlog of 1000 packets. */
const BURST_MAX = 200;
const PAUSE_MS = 10;
/** The sender's MAC does not matter, and a bridge does not learn from frames that leave through a port. */
const SOURCE_MAC = 0x02_00_00_00_00_01;
/** A classic BPF program that accepts nothing: `ret #0`. */
const SEND_ONLY = [[0x06, 0, 0, 0]] as const;

/** @throws SysError if the namespace or its port is gone, or the kernel lacks `tcp_diag`. */
export async function probeConnections(netns: string, port: BridgePort): Promise<void> {
  const own = [...port.addresses, port.address6];
  const sockets = listTcpSockets(netns, 'receiving').filter(({ local }) =>
    own.includes(decodeAddress(local.address)),
  );
  if (sockets.length === 0) return;
  const mac = parseMac(egressMacOf(port.addresses[0] ?? '')) ?? 0;
  // Frames from a packet socket bypass conntrack, which would take a probe for the start of a flow.
  using link = RawSocket.onLink({ link: port.name, header: 'ethernet', filter: SEND_ONLY });
  for (const [index, { local, remote }] of sockets.entries()) {
    if (index % BURST_MAX === 0) await delay(PAUSE_MS);
    link.send(encodeProbe({ ...remote, mac: SOURCE_MAC }, { ...local, mac }));
  }
}
