import type { Metrics } from '../../../base/io/metrics.js';
import type { AddressStatus } from '../index.js';

/** Declares the metric of floating addresses. */
export function addAddressMetrics(metrics: Metrics, read: () => readonly AddressStatus[]): void {
  metrics.add({
    name: 'shoal_address_held',
    help: 'Whether this node holds a floating address.',
    kind: 'gauge',
    labelNames: ['address'],
    read: () =>
      read().map(({ address, state }) => ({
        labels: { address },
        value: Number(state === 'holder'),
      })),
  });
}
