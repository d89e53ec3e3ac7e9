import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { FreePorts } from '../../src/runtime/io/free-ports.ts';

/** The range lies below those of the swarm's dynamic ports and of the kernel's ephemeral ports, which any socket may get. */
const PORT_FIRST = 21_000;
const PORT_LAST = 29_999;
const TRIES_MAX = 100;

/**
 * Returns a port that is free for TCP and UDP on all addresses. No other call in this network namespace returns the port
 * until this process ends, so a test may bind it late, or close it and bind it again.
 */
export async function freePort(): Promise<number> {
  for (let tries = 1; ; tries += 1) {
    const port = randomInt(PORT_FIRST, PORT_LAST + 1);
    try {
      // The name of an abstract socket belongs to one process of the namespace (unix(7)).
      await once(createServer().listen(`\0shoal-test-port-${port}`).unref(), 'listening');
      for (const protocol of ['tcp', 'udp'] as const)
        await new FreePorts().take(protocol, new Set(), port, port);
      return port;
    } catch (error) {
      if (tries === TRIES_MAX) throw error;
    }
  }
}
