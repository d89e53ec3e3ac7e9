import type { Log } from '../../../agent/host/log.js';
import type { OwnNode } from '../../../agent/swarm/swarm-view.js';
import { GAMEDAY_LEASE_LABEL, GAMEDAY_SERVICE } from '../../../model/fault-names.js';
import { readLabel } from '../../../model/labels.js';

const LEASE_MS = { min: 1_000, max: 86_400_000 };

/** Removes the service of a `shoal gameday` that was killed: a running one updates it every second. */
export function watchGamedayLease(node: OwnNode, log: Log): void {
  let timer: NodeJS.Timeout | undefined;
  node.onManager((manager) => {
    const find = () => manager.services().find(({ spec }) => spec.name === GAMEDAY_SERVICE);
    const renew = () => {
      clearTimeout(timer);
      const service = find();
      const leaseMs = readLabel(GAMEDAY_LEASE_LABEL, service?.spec.labels ?? {});
      if (service === undefined || leaseMs === undefined) return;
      const expire = async () => {
        if (node.active?.manager !== manager) return;
        renew();
        // This manager may have been cut off from the updates.
        if ((await manager.fresh()) !== undefined || find()?.version !== service.version) return;
        await manager.removeService(service.id);
        log.warn({ service: service.id }, 'abandoned game day service removed');
      };
      timer = setTimeout(
        () => void expire().catch(() => {}),
        Math.min(Math.max(leaseMs, LEASE_MS.min), LEASE_MS.max),
      ).unref();
    };
    renew();
    manager.onChange((changes) => {
      if (
        changes.some(
          (change) => change.table === 'service' && change.after?.spec.name === GAMEDAY_SERVICE,
        )
      )
        renew();
    });
  });
}
